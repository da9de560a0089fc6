//! The TCP socket below a TLS connection. It reads ahead while data streams in, because rustls asks for 4 KiB at a time.
use socket2::SockRef;
use std::{
    io::{self, IoSlice},
    ops::Deref,
    pin::Pin,
    task::{Context, Poll, ready},
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
    sync::oneshot,
    task::JoinSet,
};
use tonic::transport::server::{Connected, TcpConnectInfo};

/// Most bytes that are read ahead.
const READ_AHEAD: usize = 128 << 10;

/// Most bytes that TLS encrypts before it writes them. With rustls' 64 KiB, a large frame would need several system calls.
pub(crate) const WRITE_LIMIT: usize = 272 << 10;

/// A TCP stream with a read buffer that exists only while more data arrives than its reader asks for.
#[derive(Debug)]
pub struct Socket {
    stream: TcpStream,
    ahead: Vec<u8>,
    /// Number of bytes of `ahead` that the reader has consumed; at most its length.
    taken: usize,
    /// The last read filled the reader's buffer.
    is_streaming: bool,
    /// The task that closes the socket of an anonymous client. It ends with the socket.
    pub(crate) _idle_timer: Option<JoinSet<()>>,
    /// None once it has ended.
    abort: Option<oneshot::Receiver<()>>,
    is_aborted: bool,
}

impl Socket {
    pub fn new(stream: TcpStream) -> Self {
        Socket {
            stream,
            ahead: Vec::new(),
            taken: 0,
            is_streaming: false,
            _idle_timer: None,
            abort: None,
            is_aborted: false,
        }
    }

    /// Moves the socket to the current runtime, so that its events no longer depend on the threads of the former one.
    ///
    /// # Errors
    /// If the process has no file descriptors left.
    pub fn register_here(&mut self) -> io::Result<()> {
        self.stream = TcpStream::from_std(SockRef::from(&self.stream).try_clone()?.into())?;
        Ok(())
    }

    /// Returns a sender whose message makes all further reads and writes fail.
    pub(crate) fn abort_handle(&mut self) -> oneshot::Sender<()> {
        let (sender, receiver) = oneshot::channel();
        self.abort = Some(receiver);
        sender
    }

    fn check_aborted(&self) -> io::Result<()> {
        if self.is_aborted || self.abort.as_ref().is_some_and(|abort| !abort.is_empty()) {
            let why = "the peer's certificate is no longer accepted";
            return Err(io::Error::new(io::ErrorKind::ConnectionAborted, why));
        }
        Ok(())
    }

    /// Replaces the buffer's content by the data that has arrived, or frees the buffer.
    fn read_ahead(&mut self) -> io::Result<()> {
        self.taken = 0;
        self.ahead.clear();
        self.ahead.reserve_exact(READ_AHEAD);
        let read = self.stream.try_read_buf(&mut self.ahead);
        if self.ahead.is_empty() {
            self.ahead = Vec::new();
        }
        match read {
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error),
            _ => Ok(()),
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if let Some(Poll::Ready(sent)) = this.abort.as_mut().map(|abort| Pin::new(abort).poll(context)) {
            (this.abort, this.is_aborted) = (None, sent.is_ok());
        }
        this.check_aborted()?;
        if this.is_streaming && this.taken == this.ahead.len() {
            // Unlike `poll_read`, `try_read_buf` never makes a busy task yield.
            let budget = ready!(tokio::task::coop::poll_proceed(context));
            this.read_ahead()?;
            budget.made_progress();
        }
        let ahead = &this.ahead[this.taken..];
        if ahead.is_empty() {
            let read = Pin::new(&mut this.stream).poll_read(context, buffer);
            this.is_streaming = buffer.remaining() == 0;
            return read;
        }
        let length = ahead.len().min(buffer.remaining());
        buffer.put_slice(&ahead[..length]);
        this.taken += length;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        self.check_aborted()?;
        Pin::new(&mut self.stream).poll_write(context, data)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        data: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check_aborted()?;
        Pin::new(&mut self.stream).poll_write_vectored(context, data)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

impl Deref for Socket {
    type Target = TcpStream;

    fn deref(&self) -> &TcpStream {
        &self.stream
    }
}

impl Connected for Socket {
    type ConnectInfo = TcpConnectInfo;

    fn connect_info(&self) -> TcpConnectInfo {
        self.stream.connect_info()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    #[tokio::test]
    async fn a_stream_arrives_whole_and_leaves_no_buffer() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut writer = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let mut socket = Socket::new(listener.accept().await.unwrap().0);
        let sent: Vec<u8> = (0..3_000_001_u32).map(|at| (at % 251) as u8).collect();
        let write = async {
            writer.write_all(&sent).await.unwrap();
            writer.shutdown().await.unwrap();
        };
        let read = async {
            let (mut received, mut piece, mut most) = (Vec::new(), [0; 4096], 0);
            while let length @ 1.. = socket.read(&mut piece).await.unwrap() {
                received.extend_from_slice(&piece[..length]);
                most = most.max(socket.ahead.len());
            }
            (received, most)
        };
        let ((), (received, most)) = tokio::join!(write, read);
        assert!(received == sent);
        assert!((4097..=READ_AHEAD).contains(&most), "{most}");
        assert_eq!(socket.ahead.capacity(), 0);
    }
}
