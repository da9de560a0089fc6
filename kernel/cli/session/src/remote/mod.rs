//! The client of `exec`, `attach` and `cp`: connects local streams and the terminal to a process in a container.
//!
//! Threads read and write the streams. These may be files, and other processes share them, so they stay blocking.
mod input;
pub mod pods;
pub mod unpack;

pub use input::DetachKeys;

use crate::Session;
use anyhow::{Context, Result, bail};
use futures::future::select_all;
use sampan_api::rpc::{self, exec_request::Input, exec_response::Output, exec_start::Process};
use sampan_manifests::doc::Doc;
use sampan_output::terminal;
use sampan_system::{Signal, process::Listener, terminal as tty};
use std::{
    io::{self, IsTerminal, Read, Write},
    process::ExitCode,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Streaming;

/// Messages of output that may wait for their stream.
const QUEUE_LENGTH: usize = 4;

type Requests = mpsc::UnboundedSender<rpc::ExecRequest>;

/// The local end of a session. Error output always goes to stderr.
pub struct Streams {
    pub stdin: Option<Box<dyn Read + Send>>,
    pub stdout: Box<dyn Write + Send>,
    /// Pass every key and the window's size to the remote terminal.
    pub tty: bool,
    pub detach_keys: DetachKeys,
}

impl Streams {
    /// Returns streams without a terminal.
    pub fn new(stdin: Option<Box<dyn Read + Send>>, stdout: impl Write + Send + 'static) -> Self {
        Streams {
            stdin,
            stdout: Box::new(stdout),
            tty: false,
            detach_keys: DetachKeys::default(),
        }
    }

    /// Returns the streams of this process. As in kubectl, `tty` needs `stdin`, and a terminal there.
    ///
    /// # Errors
    /// If they are closed.
    pub fn standard(stdin: bool, tty: bool, quiet: bool) -> Result<Self> {
        let is_terminal = io::stdin().is_terminal();
        if stdin && tty && !is_terminal && !quiet {
            terminal::note("Unable to use a TTY - input is not a terminal or the right kind of file");
        }
        let input = stdin.then(tty::input).transpose();
        let output = tty::output(io::stdout()).context("cannot write to stdout")?;
        Ok(Streams {
            tty: stdin && tty && is_terminal,
            ..Streams::new(input.context("cannot read stdin")?, output)
        })
    }
}

/// How a session ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The process ended with this exit code.
    Exited(i32),
    /// The user left the container running.
    Detached,
    /// This process got the signal with this number.
    Interrupted(i32),
}

impl From<End> for ExitCode {
    fn from(end: End) -> Self {
        let code = match end {
            End::Exited(code) => code,
            End::Detached => 0,
            End::Interrupted(signal) => 128 + signal,
        };
        u8::try_from(code).map_or(ExitCode::FAILURE, ExitCode::from)
    }
}

/// The signals that ask this process to end. Once this has been created, they no longer end it by themselves.
pub struct Interrupts(Vec<Listener>);

impl Interrupts {
    const SIGNALS: [Signal; 3] = [Signal::Interrupt, Signal::Quit, Signal::Terminate];

    /// # Errors
    /// If a handler cannot be installed.
    pub fn catch() -> io::Result<Self> {
        let signals = Self::SIGNALS.into_iter().map(Listener::new);
        signals.collect::<Result<_, _>>().map(Interrupts)
    }

    /// Waits for a signal, and returns its number.
    pub async fn next(&mut self) -> i32 {
        let (_, at, _) = select_all(self.0.iter_mut().map(|signal| Box::pin(signal.recv()))).await;
        Self::SIGNALS[at] as i32
    }
}

/// An open session.
pub struct Connection {
    streams: Streams,
    requests: Requests,
    responses: Streaming<rpc::ExecResponse>,
    forwards_signal: bool,
}

impl Connection {
    /// Starts a command in a container, or attaches to it.
    pub async fn open(
        pod: &Doc,
        container: &str,
        process: Process,
        streams: Streams,
        session: &Session,
    ) -> Result<Self> {
        let forwards_signal = matches!(process, Process::Command(_)) && !streams.tty;
        let start = rpc::ExecStart {
            namespace: pod.namespace().to_owned(),
            pod: pod.name().to_owned(),
            container: container.to_owned(),
            process: Some(process),
            stdin: streams.stdin.is_some(),
            size: streams.tty.then(terminal_size),
        };
        let (requests, queued) = mpsc::unbounded_channel();
        requests.send(Input::Start(start).into())?;
        let call = sampan_relay::exec(session.channel(), UnboundedReceiverStream::new(queued));
        let responses = session.once(call).await?;
        Ok(Connection {
            streams,
            requests,
            responses,
            forwards_signal,
        })
    }

    /// Copies the streams until the session ends. A command without a terminal gets the first of the [`Interrupts`]; any other
    /// ends the session.
    ///
    /// # Errors
    /// If the connection is lost, or a local stream fails.
    pub async fn run(mut self, session: &Session) -> Result<End> {
        let Streams {
            stdin,
            stdout,
            tty,
            detach_keys,
        } = self.streams;

        let mut interrupts = Interrupts::catch()?;
        let mut resized = tty::Resizes::watch()?;
        let _raw = tty
            .then(tty::RawMode::enter)
            .transpose()
            .context("cannot set up the terminal")?;

        let (acknowledge, acknowledged) = std::sync::mpsc::channel();
        let keys = tty.then_some(detach_keys);
        let input = input::send(stdin, keys, self.requests.clone(), acknowledged);
        let output = receive(self.responses, stdout, acknowledge, session);
        tokio::pin!(input, output);

        loop {
            let request = tokio::select! {
                end = &mut output => return end,
                end = &mut input => return end,
                _ = resized.recv(), if tty => Input::Resize(terminal_size()),
                number = interrupts.next() => {
                    if !std::mem::take(&mut self.forwards_signal) {
                        return Ok(End::Interrupted(number));
                    }
                    Input::Signal(number)
                }
            };
            // The responses report a lost connection.
            let _ = self.requests.send(request.into());
        }
    }
}

/// Returns zeros if the size is unknown.
fn terminal_size() -> rpc::TerminalSize {
    let (width, height) = tty::size().unwrap_or_default();
    rpc::TerminalSize {
        width: width.into(),
        height: height.into(),
    }
}

/// Runs a command in a container to its end.
///
/// # Errors
/// As [`Connection::open`] and [`Connection::run`].
pub async fn exec(pod: &Doc, container: &str, args: Vec<String>, streams: Streams, session: &Session) -> Result<End> {
    let process = Process::Command(rpc::ExecCommand { args, tty: streams.tty });
    let connection = Connection::open(pod, container, process, streams, session).await?;
    connection.run(session).await
}

/// Writes all output, and returns the end of the session.
async fn receive(
    mut responses: Streaming<rpc::ExecResponse>,
    mut stdout: Box<dyn Write + Send>,
    acknowledge: std::sync::mpsc::Sender<u64>,
    session: &Session,
) -> Result<End> {
    let mut stderr = tty::output(io::stderr()).context("cannot write to stderr")?;
    let (queue, mut queued) = mpsc::channel(QUEUE_LENGTH);
    let write = tokio::task::spawn_blocking(move || {
        std::iter::from_fn(|| queued.blocking_recv()).try_for_each(|output| match output {
            Output::Stdout(data) => stdout.write_all(&data).context("cannot write to stdout"),
            Output::Stderr(data) => stderr.write_all(&data).context("cannot write to stderr"),
            _ => Ok(()),
        })
    });

    let read = async move {
        let lost = |status| session.error(status).context("the session has ended early");
        while let Some(response) = responses.message().await.map_err(lost)? {
            match response.output {
                Some(Output::ExitCode(code)) => return Ok(End::Exited(code)),
                Some(Output::Detached(_)) => return Ok(End::Detached),
                // The input may have ended.
                Some(Output::StdinWritten(length)) => acknowledge.send(length).unwrap_or_default(),
                Some(output) => queue.send(output).await?,
                None => {}
            }
        }
        bail!("the server has shut down and ended the session")
    };

    // Output that came before an error is still written.
    let (end, ()) = tokio::try_join!(async { anyhow::Ok(read.await) }, async { write.await? })?;
    end
}
