//! A minimal SMTP client for a local relay, without encryption or authentication.

use super::message::MailMessage;
use std::io::{Error, ErrorKind, Result};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, Take};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::time::timeout;

/// The timeout for each SMTP command or reply.
const STEP: Duration = Duration::from_secs(5);
/// The limit on the bytes that are read from the server.
const REPLY_BYTES_MAX: u64 = 65_536;

struct SmtpSession {
    from: BufReader<Take<OwnedReadHalf>>,
    to: OwnedWriteHalf,
}

/// Gives the mail to the server, for all its recipients or for none.
pub async fn send(message: &MailMessage, host: &str, port: u16) -> Result<()> {
    let stream = step(TcpStream::connect((host, port))).await?;
    let (from, to) = stream.into_split();
    let mut session = SmtpSession {
        from: BufReader::new(from.take(REPLY_BYTES_MAX)),
        to,
    };
    session.read_reply("the connection", '2').await?;
    let abilities = session.command("EHLO localhost", '2').await?;
    let needs_utf8 =
        !message.from.as_str().is_ascii() || message.to.iter().any(|to| !to.as_str().is_ascii());
    let form = match (
        needs_utf8,
        abilities.to_ascii_uppercase().contains("SMTPUTF8"),
    ) {
        (false, _) => "",
        (true, true) => " SMTPUTF8",
        (true, false) => return Err(Error::other("the SMTP server accepts only ASCII addresses")),
    };
    session
        .command(&format!("MAIL FROM:<{}>{form}", message.from.as_str()), '2')
        .await?;
    for to in &message.to {
        session
            .command(&format!("RCPT TO:<{}>", to.as_str()), '2')
            .await?;
    }
    session.command("DATA", '3').await?;
    // A line that begins with a dot would end the mail.
    let text = message.text.replace("\r\n.", "\r\n..");
    session.command(&format!("{text}."), '2').await?;
    // The mail is accepted, so the reply to QUIT does not matter.
    let _ = session.to.write_all(b"QUIT\r\n").await;
    Ok(())
}

impl SmtpSession {
    async fn command(&mut self, words: &str, wanted: char) -> Result<String> {
        step(self.to.write_all(format!("{words}\r\n").as_bytes())).await?;
        self.read_reply(words.lines().next().unwrap_or_default(), wanted)
            .await
    }

    /// Reads a possibly multi-line reply, whose code must start with the digit `wanted`.
    async fn read_reply(&mut self, asked: &str, wanted: char) -> Result<String> {
        let mut all = String::new();
        loop {
            let mut line = String::new();
            if step(self.from.read_line(&mut line)).await? == 0 {
                return Err(Error::new(
                    ErrorKind::UnexpectedEof,
                    "the SMTP server closed the connection",
                ));
            }
            all.push_str(&line);
            // A dash after the reply code, as in "250-more", means that more lines follow.
            if line.as_bytes().get(3) != Some(&b'-') {
                break;
            }
        }
        if all.starts_with(wanted) {
            Ok(all)
        } else {
            Err(Error::other(format!(
                "the SMTP server rejected {asked}: {}",
                all.trim()
            )))
        }
    }
}

async fn step<T>(doing: impl Future<Output = Result<T>>) -> Result<T> {
    let late = |_| {
        Error::new(
            ErrorKind::TimedOut,
            format!("the SMTP server did not answer within {STEP:?}"),
        )
    };
    timeout(STEP, doing).await.map_err(late)?
}
