//! Hands a mail to this machine's `sendmail`.
//! Not here: how long that may take (mailto.rs).

use super::letter::Letter;
use crate::hands::agent::capture::Capture;
use crate::hands::agent::environment::PATH;
use crate::hands::agent::process::exit_words;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{ChildStderr, Command};

/// A mailer that has failed may have left a child behind, which keeps its output open.
const LAST_WORDS: Duration = Duration::from_secs(1);

/// The error has the mailer's own words: its exit code alone does not say what to mend.
pub async fn send(letter: &Letter, program: &Path, recipients: &[String]) -> Result<(), String> {
    let refused = |error: std::io::Error| format!("{}: {error}", program.display());
    let mut command = Command::new(program);
    command.args(["-i", "--"]).args(recipients).env_clear().env("PATH", PATH);
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).current_dir("/");
    let mut child = command.process_group(0).kill_on_drop(true).spawn().map_err(refused)?;
    // A task of its own: a child that delivers in the background must not meet a closed pipe.
    let complaints = tokio::spawn(drain(child.stderr.take()));
    if let Some(mut input) = child.stdin.take() {
        // A program gets the line ends of Unix and adds the CR itself.
        let text = letter.text.replace("\r\n", "\n");
        // A mailer that refuses without reading breaks the pipe; its exit code tells more than that error.
        let _ = input.write_all(text.as_bytes()).await;
    }
    let status = child.wait().await.map_err(refused)?;
    if status.success() {
        return Ok(());
    }
    let complaints = tokio::time::timeout(LAST_WORDS, complaints).await.ok().and_then(Result::ok).unwrap_or_default();
    Err(format!("{} gave {}{}", program.display(), exit_words(status), complaints.said()))
}

async fn drain(mut pipe: Option<ChildStderr>) -> Capture {
    let (mut capture, mut bytes) = (Capture::default(), [0; 1024]);
    while let Some(pipe) = &mut pipe
        && let Ok(count @ 1..) = pipe.read(&mut bytes).await
    {
        capture.push(bytes.get(..count).unwrap_or_default());
    }
    capture
}
