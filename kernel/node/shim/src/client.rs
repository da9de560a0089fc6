//! The agent's side: starts shims and calls them. Blocking; an async client needs only [`connect`] and the framing.
use crate::{
    files,
    protocol::{Call, Event, MAX_LINE, Message, Outcome, PodSpec, Reply, Request, ShimError, ShimInfo},
};
use std::{
    collections::VecDeque,
    fs::{File, OpenOptions},
    io::{self, BufRead, BufReader, Read, Write},
    os::{
        fd::AsRawFd,
        unix::{fs::OpenOptionsExt, net::UnixStream},
    },
    path::Path,
    process::{Child, Command, Stdio},
    time::Duration,
};

/// Timeout of a call.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Why a call or a start failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// The shim answered with an error.
    #[error(transparent)]
    Refused(#[from] ShimError),
    /// The shim does not run: see `shim.json` and `shim.log` in the pod's directory.
    #[error("cannot talk to the pod's shim: {0}")]
    Io(#[from] io::Error),
    /// The shim sent an invalid message.
    #[error("the pod's shim sent an invalid message: {0}")]
    Unexpected(String),
    /// The shim could not start.
    #[error("cannot start the pod's shim or keeper: {0}")]
    Launch(String),
}

/// A started shim.
#[derive(Debug)]
pub struct Launched {
    /// The shim keeps running when this is dropped. Its parent must eventually wait for it.
    pub child: Child,
    /// Identity of the shim's process.
    pub info: ShimInfo,
}

/// Returns the command that starts the shim of the pod in `dir`, with its errors in `dir/shim.log`. It prints one line
/// on stdout, for [`parse_ready`], and closes stdout.
///
/// # Errors
/// If `shim.log` cannot be opened.
pub fn command(shim: &Path, dir: &Path) -> io::Result<Command> {
    let log = open_log(dir)?;
    let mut command = Command::new(shim);
    command
        .args(["run", "--pod"])
        .arg(dir)
        .env_clear()
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(log);
    Ok(command)
}

/// Opens `dir/shim.log`.
///
/// # Errors
/// Those of `open`.
pub fn open_log(dir: &Path) -> io::Result<File> {
    OpenOptions::new()
        .create(true)
        .append(true)
        .mode(0o600)
        .open(dir.join("shim.log"))
}

/// Parses the line that a shim prints once it accepts connections, or when it cannot start.
///
/// # Errors
/// [`ClientError::Launch`] with the shim's reason.
pub fn parse_ready(line: &str) -> Result<ShimInfo, ClientError> {
    serde_json::from_str(line).map_err(|_| {
        let printed: Option<serde_json::Value> = serde_json::from_str(line).ok();
        let why = printed.as_ref().and_then(|printed| printed["error"].as_str());
        ClientError::Launch(
            why.unwrap_or("it exited immediately; see shim.log in its directory")
                .to_owned(),
        )
    })
}

/// Writes `pod.json`, starts a shim, and waits until it can be connected to.
///
/// # Errors
/// If the files cannot be written, the program cannot be run, or the shim fails to start.
pub fn launch(shim: &Path, dir: &Path, pod: &PodSpec) -> Result<Launched, ClientError> {
    files::write_json(&dir.join("pod.json"), pod, true)?;
    let mut child = command(shim, dir)?
        .spawn()
        .map_err(|e| ClientError::Launch(format!("{}: {e}", shim.display())))?;
    let mut line = String::new();
    if let Some(stdout) = child.stdout.take() {
        // This cannot block for long: before it is ready the shim does nothing that could hang, and its death closes
        // the pipe.
        BufReader::new(stdout.take(64 << 10)).read_line(&mut line)?;
    }
    match parse_ready(&line) {
        Ok(info) => Ok(Launched { child, info }),
        Err(error) => {
            let _ = child.kill();
            let _ = child.wait();
            Err(error)
        }
    }
}

/// Connects to the shim of the pod in `dir`, whose path may be longer than a socket address allows.
///
/// # Errors
/// If no shim listens.
pub fn connect(dir: &Path) -> io::Result<UnixStream> {
    let dir = File::open(dir)?;
    UnixStream::connect(format!("/proc/self/fd/{}/shim.sock", dir.as_raw_fd()))
}

/// A connection to a shim, for one thread.
#[derive(Debug)]
pub struct Client {
    stream: BufReader<UnixStream>,
    last: u64,
    /// Events received while waiting for a reply.
    events: VecDeque<Event>,
    /// The incomplete last line.
    begun: Vec<u8>,
}

impl Client {
    /// Connects to the shim of the pod in `dir`.
    ///
    /// # Errors
    /// If no shim listens.
    pub fn connect(dir: &Path) -> Result<Client, ClientError> {
        let stream = BufReader::new(connect(dir)?);
        Ok(Client {
            stream,
            last: 0,
            events: VecDeque::new(),
            begun: Vec::new(),
        })
    }

    /// Sends a request and waits for its reply, for at most a minute.
    ///
    /// # Errors
    /// [`ClientError::Refused`] if the shim answers with an error, other errors if it is gone.
    pub fn request(&mut self, request: Request) -> Result<Reply, ClientError> {
        self.last += 1;
        let mut line = serde_json::to_vec(&Call { id: self.last, request }).map_err(io::Error::from)?;
        line.push(b'\n');
        self.stream.get_mut().write_all(&line)?;
        loop {
            match self.receive(CALL_TIMEOUT)? {
                Some(Message::Event(event)) => self.events.push_back(event),
                Some(Message::Reply { id, result }) if id == self.last => {
                    return match result {
                        Outcome::Ok(reply) => Ok(reply),
                        Outcome::Error(error) => Err(error.into()),
                    };
                }
                // The reply to an earlier call that timed out.
                Some(Message::Reply { .. }) => {}
                None => return Err(io::Error::from(io::ErrorKind::TimedOut).into()),
            }
        }
    }

    /// Returns the next event after a `watch` request, or `Ok(None)` after the timeout.
    ///
    /// # Errors
    /// If the shim is gone.
    pub fn next_event(&mut self, timeout: Duration) -> Result<Option<Event>, ClientError> {
        if let Some(event) = self.events.pop_front() {
            return Ok(Some(event));
        }
        loop {
            match self.receive(timeout)? {
                Some(Message::Event(event)) => return Ok(Some(event)),
                Some(Message::Reply { .. }) => {}
                None => return Ok(None),
            }
        }
    }

    fn receive(&mut self, timeout: Duration) -> Result<Option<Message>, ClientError> {
        self.stream
            .get_ref()
            .set_read_timeout(Some(timeout.max(Duration::from_millis(1))))?;
        let room = (MAX_LINE - self.begun.len().min(MAX_LINE)) as u64;
        match (&mut self.stream).take(room).read_until(b'\n', &mut self.begun) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(None),
            read => read?,
        };
        if !self.begun.ends_with(b"\n") {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "it closed the connection").into());
        }
        let line = std::mem::take(&mut self.begun);
        serde_json::from_slice(&line)
            .map(Some)
            .map_err(|error| ClientError::Unexpected(error.to_string()))
    }
}
