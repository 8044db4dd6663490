//! Refuses every way to log in except SCRAM, like libpq's `require_auth`. Any other either sends
//! the password to any listener, or lets a server that does not know it pass as the peer.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::tls::{ChannelBinding, TlsConnect, TlsStream};

/// The bytes of an authentication request up to its method: a type, a length and a code.
const HEADER: usize = 9;
const SASL: u32 = 10;

/// The server has asked for another method.
#[derive(Debug, thiserror::Error)]
#[error(
    "the server does not ask for scram-sha-256, so it was given no password. Check which program listens there, and its pg_hba.conf"
)]
pub struct WeakLogin;

#[derive(Debug)]
enum Expecting {
    /// The one byte that accepts or declines TLS.
    TlsAnswer,
    FirstMessage(Vec<u8>),
    Anything,
}

/// A stream that fails if the server's first message asks for another method. The library enforces
/// the rest of the exchange.
#[derive(Debug)]
pub struct ScramOnly<S> {
    stream: S,
    expecting: Expecting,
}

impl<S> ScramOnly<S> {
    /// Guards a new connection, until the server accepts TLS. [`ScramOnlyTls`] continues from there.
    pub fn new(stream: S) -> ScramOnly<S> {
        ScramOnly {
            stream,
            expecting: Expecting::TlsAnswer,
        }
    }

    fn inspect(&mut self, bytes: &[u8]) -> Result<(), WeakLogin> {
        for &byte in bytes {
            match &mut self.expecting {
                Expecting::Anything => break,
                Expecting::TlsAnswer if byte == b'S' => self.expecting = Expecting::Anything,
                Expecting::TlsAnswer => self.expecting = Expecting::FirstMessage(Vec::new()),
                Expecting::FirstMessage(header) => {
                    header.push(byte);
                    if header.len() < HEADER {
                        continue;
                    }
                    if header.starts_with(b"R") && !header.ends_with(&SASL.to_be_bytes()) {
                        return Err(WeakLogin);
                    }
                    self.expecting = Expecting::Anything;
                }
            }
        }
        Ok(())
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ScramOnly<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let known = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        let verdict = self.inspect(&buffer.filled()[known..]);
        Poll::Ready(verdict.map_err(|weak| io::Error::new(io::ErrorKind::InvalidData, weak)))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ScramOnly<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

impl<S: TlsStream + Unpin> TlsStream for ScramOnly<S> {
    fn channel_binding(&self) -> ChannelBinding {
        self.stream.channel_binding()
    }
}

/// A TLS client that guards the decrypted stream.
pub struct ScramOnlyTls<T>(pub T);

impl<S, T: TlsConnect<S, Future: 'static>> TlsConnect<S> for ScramOnlyTls<T> {
    type Stream = ScramOnly<T::Stream>;
    type Error = T::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Stream, T::Error>>>>;

    fn connect(self, stream: S) -> Self::Future {
        let handshake = self.0.connect(stream);
        Box::pin(async move {
            Ok(ScramOnly {
                stream: handshake.await?,
                expecting: Expecting::FirstMessage(Vec::new()),
            })
        })
    }
}
