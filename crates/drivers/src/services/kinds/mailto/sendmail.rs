//! Submits a mail through the local `sendmail` program.

use super::MailError;
use super::message::MailMessage;
use crate::process::ProgramCall;
use std::path::Path;
use std::time::Duration;

/// Submits the mail. An error includes the mailer's output, because the exit code alone does not
/// give the cause. The caller applies its timeout by dropping the future.
pub async fn send(
    message: &MailMessage,
    program: &Path,
    recipients: &[String],
) -> Result<(), MailError> {
    let mut call = ProgramCall::plain(program.to_owned(), ["-i", "--"], Duration::MAX);
    call.arguments.extend(recipients.iter().map(Into::into));

    // sendmail expects Unix line endings.
    let text = message.text.replace("\r\n", "\n");
    match call.run_attached(&text).await {
        Ok(finished) if finished.status.success() => Ok(()),
        Ok(finished) => Err(MailError::Sendmail(finished.failure(program.display()))),
        Err(error) => Err(MailError::RunSendmail {
            program: program.to_owned(),
            error,
        }),
    }
}
