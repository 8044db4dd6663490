//! A request to a monitored service, on a connection that the caller has opened.
//!
//! Only the status line is parsed. Health pages are often shell scripts that send nothing else, or
//! malformed headers. An HTTP library rejects those, which would fail a healthy service.

use reqwest::Method;
use std::io;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};

/// The longest status line that is read.
const LINE_MAX: u64 = 1024;

/// The first line of a response.
#[derive(Debug)]
pub struct StatusLine {
    pub code: u16,
    /// The code with its reason, such as `200 OK`.
    pub text: String,
}

/// A request that has been sent.
#[derive(Debug)]
pub struct Probe<S>(BufReader<S>);

impl<S: AsyncRead + AsyncWrite + Unpin> Probe<S> {
    /// Sends the request as HTTP/1.0, so that the response is not chunked.
    pub async fn send(mut stream: S, method: Method, host: &str, path: &str) -> io::Result<Self> {
        // Without brackets, a strict server reads the end of an IPv6 address as a port.
        let host = if host.contains(':') {
            format!("[{host}]")
        } else {
            host.to_owned()
        };
        let head = format!(
            "{method} {path} HTTP/1.0\r\nHost: {host}\r\nUser-Agent: systole\r\nConnection: close\r\n\r\n"
        );

        stream.write_all(head.as_bytes()).await?;
        stream.flush().await?;
        Ok(Probe(BufReader::new(stream)))
    }

    /// Waits until the server has sent at least one byte.
    pub async fn wait_for_data(&mut self) -> io::Result<()> {
        if self.0.fill_buf().await?.is_empty() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(())
    }

    /// Reads the first line. Returns `None` if it is not HTTP.
    pub async fn status(&mut self) -> io::Result<Option<StatusLine>> {
        self.wait_for_data().await?;

        let mut line = Vec::new();
        match (&mut self.0)
            .take(LINE_MAX)
            .read_until(b'\n', &mut line)
            .await
        {
            Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => Err(error),
            _ => Ok(StatusLine::parse(&String::from_utf8_lossy(&line))),
        }
    }

    /// Reads up to `limit` bytes of the headers and the body.
    pub async fn rest(self, limit: u64) -> io::Result<String> {
        let mut rest = Vec::new();
        self.0.take(limit).read_to_end(&mut rest).await?;
        Ok(String::from_utf8_lossy(&rest).into_owned())
    }
}

impl StatusLine {
    fn parse(line: &str) -> Option<StatusLine> {
        let (_version, text) = line.strip_prefix("HTTP/")?.split_once(' ')?;
        Some(StatusLine {
            code: text.split_ascii_whitespace().next()?.parse().ok()?,
            text: text.trim().to_owned(),
        })
    }
}
