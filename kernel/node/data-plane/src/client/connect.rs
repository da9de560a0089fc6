//! Finds the running data plane of a node, starts a new one, or stops it.
use crate::{
    frame::{self, Frame, FrameReader},
    process::Process,
    rows::Rows,
    supervisor::{COMMAND, SOCKET, short_path},
    worker,
};
use std::{
    fs::File,
    io::{self, Read},
    os::{
        fd::OwnedFd,
        unix::{net::UnixStream, process::CommandExt},
    },
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::Arc,
    thread::{self, JoinHandle},
    time::Duration,
};

/// A supervisor that does not read or answer for this long is replaced.
pub const TIMEOUT: Duration = Duration::from_secs(10);

/// The binary that has the data plane's subcommand.
#[derive(Clone)]
pub struct Program {
    pub binary: PathBuf,
    /// Gets the pid of a new supervisor before that forks, to move it to its cgroup.
    pub on_start: Arc<dyn Fn(u32) + Send + Sync>,
}

/// The agent's end of a connection.
pub struct Connection {
    pub socket: Arc<UnixStream>,
    pub reader: FrameReader,
    /// None: an earlier agent has started the data plane.
    pub started: Option<Started>,
}

pub enum Started {
    Process(Child),
    Thread(JoinHandle<()>),
}

impl Connection {
    fn new(socket: UnixStream, started: Option<Started>) -> io::Result<Self> {
        socket.set_read_timeout(Some(TIMEOUT))?;
        socket.set_write_timeout(Some(TIMEOUT))?;
        Ok(Connection {
            socket: Arc::new(socket),
            reader: FrameReader::default(),
            started,
        })
    }
}

fn connect(data: &Path) -> io::Result<UnixStream> {
    let directory = File::open(data)?;
    UnixStream::connect(short_path(&directory, SOCKET))
}

/// Returns whether a node's directory has a running data plane, which then has the node's ports.
pub fn is_running(data: &Path) -> bool {
    connect(data).is_ok()
}

pub fn process(data: &Path) -> Option<Process> {
    Process::of_peer(&connect(data).ok()?)
}

/// Connects to the running data plane, and returns its rows. One that does not answer is killed.
pub fn attach(data: &Path) -> Option<(Connection, Rows)> {
    let mut connection = Connection::new(connect(data).ok()?, None).ok()?;
    let mut ask = |frame: &Frame| {
        frame::write(&connection.socket, frame).and_then(|()| connection.reader.read(&connection.socket))
    };
    let answer = match ask(&Frame::Attach) {
        Ok(held @ Frame::Hold(_)) => ask(&held),
        answer => answer,
    };
    let Ok(Frame::Changes(all)) = answer else {
        tracing::warn!("the data plane does not answer: replacing it");
        Process::of_peer(&connection.socket)?.end(Duration::ZERO);
        return None;
    };
    let mut rows = Rows::new();
    all.apply(&mut rows);
    Some((connection, rows))
}

/// Starts a data plane, which waits for its rows. Without a program it is a thread of this process.
pub fn launch(program: Option<&Program>, data: &Path, log_filter: &str) -> io::Result<Connection> {
    let (ours, theirs) = UnixStream::pair()?;
    let Some(program) = program else {
        let serve = || {
            if let Err(error) = worker::run(theirs, None) {
                tracing::error!(%error, "the data plane cannot serve");
            }
        };
        let thread = thread::Builder::new().name("data-plane".to_owned()).spawn(serve)?;
        return Connection::new(ours, Some(Started::Thread(thread)));
    };
    let mut command = Command::new(&program.binary);
    command.arg0("sampan").arg(COMMAND).arg(data);
    // The agent's variables may hold the passwords of proxies. Its output may be a pipe, which must close with it.
    command.env_clear().env("RUST_LOG", log_filter);
    command.envs(std::env::vars_os().filter(|(name, _)| name == "RUST_BACKTRACE"));
    command.stdout(Stdio::null()).stderr(Stdio::null());
    let child = command.stdin(OwnedFd::from(theirs)).spawn()?;
    (program.on_start)(child.id());
    Connection::new(ours, Some(Started::Process(child)))
}

/// Ends the data plane of a node's directory, if one runs, and waits for that.
pub fn stop(data: &Path) {
    let Ok(mut socket) = connect(data) else { return };
    let process = Process::of_peer(&socket);
    let _ = frame::write(&socket, &Frame::Stop);
    match process {
        Some(process) => process.end(TIMEOUT),
        None => drop(
            socket
                .set_read_timeout(Some(TIMEOUT))
                .and_then(|()| socket.read(&mut [0])),
        ),
    }
}
