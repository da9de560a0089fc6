//! Moves a large body from a backend's socket through a pipe to a client's, so that the proxy copies none of it (splice(2)).
//!
//! hyper still frames the response and keeps the state of the connection. For the bytes in the pipe it gets a *placeholder*: a
//! slice of the same length, which it only queues. The client's stream knows that slice by its address, and sends from the pipe.
use bytes::Bytes;
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use rustix::pipe::{PipeFlags, SpliceFlags, fcntl_setpipe_size, pipe_with, splice};
use std::{
    io,
    os::fd::OwnedFd,
    sync::{
        Arc, LazyLock, Weak,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
};
use tokio::{
    io::Interest,
    net::TcpStream,
    sync::{OwnedSemaphorePermit, Semaphore},
};

/// A shorter body is copied in less time than a pipe takes to open and close.
pub const MIN_LENGTH: u64 = 128 << 10;

/// The bytes that a pipe holds.
const PIPE_SIZE: usize = 256 << 10;

/// Each placeholder is a part of this.
static PLACEHOLDERS: LazyLock<Vec<u8>> = LazyLock::new(|| vec![0; PIPE_SIZE]);

pub fn is_placeholder(bytes: &[u8]) -> bool {
    LazyLock::get(&PLACEHOLDERS).is_some_and(|all| all.as_ptr_range().contains(&bytes.as_ptr()))
}

/// The pipe of one response. It is closed with the body and its last placeholder.
#[derive(Debug)]
pub struct Pipe {
    reader: OwnedFd,
    writer: OwnedFd,
    /// The bytes in it. Only the task of the client's connection uses a pipe.
    filled: AtomicUsize,
    emptied: AtomicWaker,
    _permit: OwnedSemaphorePermit,
}

struct Placeholder {
    length: usize,
    _pipe: Arc<Pipe>,
}

impl AsRef<[u8]> for Placeholder {
    fn as_ref(&self) -> &[u8] {
        &PLACEHOLDERS[..self.length]
    }
}

impl Pipe {
    /// Takes at most `limit` bytes from a backend, and returns their placeholder. It is empty at the end of the connection.
    pub fn poll_fill(
        self: &Arc<Self>,
        backend: &TcpStream,
        limit: u64,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<Bytes>> {
        // A full pipe would cause the same error as an empty socket.
        if self.filled.load(Relaxed) > 0 {
            self.emptied.register(context.waker());
            return Poll::Pending;
        }

        let limit = limit.min(PIPE_SIZE as u64) as usize;
        let fill = || Ok(splice(backend, None, &self.writer, None, limit, SpliceFlags::NONBLOCK)?);
        let length = ready!(poll_io(backend, Interest::READABLE, context, fill))?;

        self.filled.store(length, Relaxed);
        let _pipe = self.clone();
        Poll::Ready(Ok(Bytes::from_owner(Placeholder { length, _pipe })))
    }
}

/// Connects the responses to a client of plain HTTP/1 with its stream.
#[derive(Debug, Default)]
pub struct CurrentPipe(Mutex<Weak<Pipe>>);

impl CurrentPipe {
    /// Opens a pipe for the next response. None: there are too many, and the body is copied.
    pub fn open(&self, permits: &Arc<Semaphore>) -> Option<Arc<Pipe>> {
        let mut current = self.0.lock();
        if current.strong_count() > 0 {
            return None;
        }

        let permit = permits.clone().try_acquire_owned().ok()?;
        let (reader, writer) = pipe_with(PipeFlags::CLOEXEC).ok()?;
        fcntl_setpipe_size(&writer, PIPE_SIZE).ok()?;

        let pipe = Arc::new(Pipe {
            reader,
            writer,
            filled: AtomicUsize::new(0),
            emptied: AtomicWaker::new(),
            _permit: permit,
        });
        *current = Arc::downgrade(&pipe);
        Some(pipe)
    }

    /// Sends the bytes of a placeholder of this length, or the first of them.
    pub fn poll_send(&self, client: &TcpStream, length: usize, context: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let pipe = self.0.lock().upgrade().ok_or(io::ErrorKind::BrokenPipe)?;
        let send = || Ok(splice(&pipe.reader, None, client, None, length, SpliceFlags::NONBLOCK)?);
        let sent = ready!(poll_io(client, Interest::WRITABLE, context, send))?;

        if pipe.filled.fetch_sub(sent, Relaxed) == sent {
            pipe.emptied.wake();
        }
        Poll::Ready(Ok(sent))
    }
}

/// Repeats a system call until the socket is ready for it.
fn poll_io(
    socket: &TcpStream,
    interest: Interest,
    context: &mut Context<'_>,
    call: impl Fn() -> io::Result<usize>,
) -> Poll<io::Result<usize>> {
    loop {
        if interest.is_readable() {
            ready!(socket.poll_read_ready(context))?;
        } else {
            ready!(socket.poll_write_ready(context))?;
        }
        match socket.try_io(interest, &call) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            result => return Poll::Ready(result),
        }
    }
}
