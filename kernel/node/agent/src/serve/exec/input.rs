//! The direction from the client to the process: stdin, window sizes and signals.
//!
//! Requests are read even while the process reads no input, so that a signal or the loss of the client is noticed at once.
//! [`rpc::STDIN_WINDOW`] bounds the input that waits.
use super::{Client, window_size};
use crate::runtime::SessionControl;
use bytes::Bytes;
use rustix::termios::{SpecialCodeIndex, tcgetattr};
use sampan_api::{
    ApiError,
    rpc::{self, exec_request::Input, exec_response::Output},
};
use sampan_shim::SessionRequest;
use std::{
    future::pending,
    io,
    os::fd::OwnedFd,
    sync::atomic::{AtomicUsize, Ordering},
};
use tokio::{io::Interest, net::unix::pipe, sync::mpsc};
use tonic::Streaming;

/// Capacity of the pipe to stdin, in bytes: a large message takes one write.
const PIPE_SIZE: usize = 512 << 10;

/// Written input is acknowledged in steps of at least this many bytes.
const ACKNOWLEDGE_STEP: usize = rpc::STDIN_WINDOW / 4;

/// The process of a session, as the receiver of requests.
pub struct Process {
    pub control: SessionControl,
    pub terminal: Option<OwnedFd>,
    /// The input stays open for later sessions.
    pub keeps_stdin: bool,
    pub takes_signals: bool,
}

impl Process {
    /// Carries out requests until the client detaches.
    pub async fn serve(
        &self,
        requests: Streaming<rpc::ExecRequest>,
        stdin: Option<OwnedFd>,
        client: &Client,
    ) -> Result<(), ApiError> {
        let unacknowledged = AtomicUsize::new(0);
        let Some(stdin) = stdin else {
            return self.read(requests, None, &unacknowledged).await;
        };

        // This fails for a terminal, and beyond the user's limit of pipe memory.
        let _ = rustix::pipe::fcntl_setpipe_size(&stdin, PIPE_SIZE);
        // A terminal is written like a pipe.
        let stdin = pipe::Sender::from_owned_fd_unchecked(stdin);
        let stdin = stdin.map_err(|error| ApiError::internal(format!("cannot write to stdin: {error}")))?;

        let (queue, queued) = mpsc::unbounded_channel();
        let write = async {
            // If the process has closed its input, the client gets no more acknowledgements and stops sending.
            let written = self.write(stdin, queued, &unacknowledged, client).await;
            if written.is_err() || !self.keeps_stdin {
                pending::<()>().await;
            }
        };

        tokio::select! {
            // The loss of the client also closes the queue. `read` comes first, so that the loss is not taken for the
            // input's end.
            biased;
            ended = self.read(requests, Some(queue), &unacknowledged) => ended,
            () = write => Ok(()),
        }
    }

    async fn read(
        &self,
        mut requests: Streaming<rpc::ExecRequest>,
        mut queue: Option<mpsc::UnboundedSender<Bytes>>,
        unacknowledged: &AtomicUsize,
    ) -> Result<(), ApiError> {
        while let Some(request) = requests.message().await? {
            match request.input {
                Some(Input::Stdin(data)) if data.is_empty() => {}
                Some(Input::Stdin(data)) => {
                    let queue = queue
                        .as_ref()
                        .ok_or_else(|| ApiError::bad_request("stdin is not open"))?;
                    if unacknowledged.fetch_add(data.len(), Ordering::Relaxed) + data.len() > rpc::STDIN_WINDOW {
                        let message = format!(
                            "more than {} bytes of stdin are unacknowledged: wait for `stdin_written`",
                            rpc::STDIN_WINDOW
                        );
                        return Err(ApiError::bad_request(message));
                    }
                    let _ = queue.send(data);
                }
                Some(Input::CloseStdin(_)) => queue = None,
                Some(Input::Resize(size)) => self.resize(size),
                Some(Input::Signal(signal @ 1..=64)) if self.takes_signals => {
                    self.control.send(SessionRequest::Signal(signal)).await
                }
                Some(Input::Signal(_)) => {
                    return Err(ApiError::bad_request("only commands take signals, from 1 to 64"));
                }
                Some(Input::Start(_)) | None => {
                    return Err(ApiError::bad_request(
                        "expected `stdin`, `close_stdin`, `resize` or `signal`",
                    ));
                }
            }
        }
        Ok(())
    }

    /// Writes the queued input, and then its end.
    async fn write(
        &self,
        stdin: pipe::Sender,
        mut queued: mpsc::UnboundedReceiver<Bytes>,
        unacknowledged: &AtomicUsize,
        client: &Client,
    ) -> io::Result<()> {
        let mut written = 0;
        let mut line_is_open = false;

        while let Some(data) = queued.recv().await {
            write_all(&stdin, &data).await?;
            line_is_open = !matches!(data.last(), Some(b'\n' | b'\r'));
            written += data.len();
            if written >= ACKNOWLEDGE_STEP {
                unacknowledged.fetch_sub(written, Ordering::Relaxed);
                client
                    .send(Output::StdinWritten(std::mem::take(&mut written) as u64))
                    .await;
            }
        }

        match &self.terminal {
            _ if self.keeps_stdin => {}
            // The input of a terminal ends with Ctrl-D at the start of a line. Within a line, it only ends the line.
            Some(terminal) => {
                let end = [tcgetattr(terminal)?.special_codes[SpecialCodeIndex::VEOF]; 2];
                write_all(&stdin, &end[..=usize::from(line_is_open)]).await?;
            }
            None => self.control.send(SessionRequest::CloseStdin).await,
        }
        Ok(())
    }

    pub fn resize(&self, size: rpc::TerminalSize) {
        if let Some(terminal) = &self.terminal {
            // The master of a terminal takes every size.
            let _ = window_size(size).apply(terminal);
        }
    }
}

async fn write_all(stream: &pipe::Sender, mut data: &[u8]) -> io::Result<()> {
    while !data.is_empty() {
        // A full terminal that its processes have closed stays writable but accepts no bytes.
        if stream.ready(Interest::WRITABLE).await?.is_write_closed() {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        match stream.try_write(data) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            written => data = &data[written?..],
        }
    }
    Ok(())
}
