//! The direction from the process to the client: earlier output from the log, stdout and stderr.
use super::Client;
use crate::runtime::SessionEvents;
use bytes::Bytes;
use futures::FutureExt;
use rustix::{buffer::spare_capacity, io::Errno};
use sampan_api::rpc::exec_response::Output;
use sampan_relay::CHUNK_BYTES;
use sampan_shim::Descriptor;
use std::{collections::HashMap, io, os::fd::OwnedFd, pin::pin, time::Duration};
use tokio::{
    fs::File,
    io::{AsyncBufReadExt, AsyncReadExt, BufReader},
    net::unix::pipe,
    sync::oneshot,
};

/// The capacity with which Linux creates a pipe, in bytes.
const FIRST_PIPE_SIZE: usize = 64 << 10;

/// Time for which processes that a command has left in the background can keep its output open.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// Most bytes that are read after that time, since such a process may write forever. No pipe holds more.
const MAX_FINAL_OUTPUT: usize = 4 << 20;

/// Sends all output of a session, and returns the exit code of its process.
pub async fn send(
    mut streams: HashMap<Descriptor, OwnedFd>,
    logged: u64,
    mut events: SessionEvents,
    client: &Client,
) -> io::Result<i32> {
    if let Some(log) = streams.remove(&Descriptor::Log) {
        replay(log, logged, client).await?;
    }
    let (running, ended) = oneshot::channel::<()>();
    let overdue = ended.then(|_| tokio::time::sleep(DRAIN_TIMEOUT)).shared();
    let (code, (), ()) = tokio::try_join!(
        events.exit_code().inspect(|_| drop(running)),
        copy(
            streams.remove(&Descriptor::Stdout),
            Output::Stdout,
            overdue.clone(),
            client
        ),
        copy(streams.remove(&Descriptor::Stderr), Output::Stderr, overdue, client),
    )?;
    Ok(code)
}

/// Sends the output in the first bytes of a log, whose lines are `TIME STREAM F|P TEXT`.
async fn replay(log: OwnedFd, length: u64, client: &Client) -> io::Result<()> {
    let log = File::from_std(log.into()).take(length);
    let mut lines = BufReader::with_capacity(CHUNK_BYTES, log).split(b'\n');
    while let Some(line) = lines.next_segment().await? {
        let fields: Vec<_> = line.splitn(4, |byte| *byte == b' ').collect();
        let [_, stream, tag, text] = fields[..] else { continue };
        let end: &[u8] = if tag == b"F" { b"\n" } else { b"" };
        let data = [text, end].concat().into();
        let output = if stream == b"stderr" {
            Output::Stderr
        } else {
            Output::Stdout
        };
        client.send(output(data)).await;
    }
    Ok(())
}

/// Sends a stream until it ends, or until it is overdue and empty.
async fn copy(
    stream: Option<OwnedFd>,
    output: fn(Bytes) -> Output,
    overdue: impl Future<Output = ()>,
    client: &Client,
) -> io::Result<()> {
    let Some(stream) = stream else { return Ok(()) };
    // A terminal is read like a pipe.
    let stream = pipe::Receiver::from_owned_fd_unchecked(stream)?;
    let mut overdue = pin!(overdue);

    loop {
        tokio::select! {
            ready = stream.readable() => match ready.and_then(|()| stream.try_io(|| read(&stream))) {
                Ok(Some(data)) => client.send(output(data)).await,
                Ok(None) => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => tokio::task::yield_now().await,
                Err(error) => return Err(error),
            },
            () = &mut overdue => break,
        }
    }

    let mut sent = 0;
    while sent < MAX_FINAL_OUTPUT
        && let Ok(Some(data)) = read(&stream)
    {
        sent += data.len();
        client.send(output(data)).await;
    }
    Ok(())
}

/// Reads without waiting. Returns `None` at the end, which a terminal reports as `EIO`.
fn read(stream: &pipe::Receiver) -> io::Result<Option<Bytes>> {
    let mut data = Vec::with_capacity(CHUNK_BYTES);
    match rustix::io::read(stream, spare_capacity(&mut data)) {
        Ok(0) | Err(Errno::IO) => Ok(None),
        Ok(length) => {
            if length == FIRST_PIPE_SIZE {
                // The pipe was full. It stays as it is beyond the user's limit of pipe memory.
                let _ = rustix::pipe::fcntl_setpipe_size(stream, CHUNK_BYTES);
            }
            Ok(Some(data.into()))
        }
        Err(error) => Err(error.into()),
    }
}
