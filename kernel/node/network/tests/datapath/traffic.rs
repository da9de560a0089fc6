//! Servers that return their name and the client's address, and clients.
use crate::datapath::lab::Namespace;
use std::{
    io::{self, Read, Write},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, UdpSocket},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::Duration,
};
use tokio::net::TcpSocket;

/// Timeout for answers that are expected.
pub const TIMEOUT: Duration = Duration::from_secs(10);
/// Time to wait for answers that must not arrive.
pub const NO_RESPONSE_TIMEOUT: Duration = Duration::from_millis(700);

const RETRY_DELAY: Duration = Duration::from_millis(20);

/// Test servers. They stop when this is dropped.
#[derive(Default)]
pub struct Servers {
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl Servers {
    /// Serves at a port of all addresses in a namespace, by TCP and UDP.
    pub fn start(&mut self, namespace: &Namespace, name: &str, port: u16) {
        let (tcp, udp) = namespace.within(|| {
            let at = SocketAddr::from((Ipv6Addr::UNSPECIFIED, port));
            (TcpListener::bind(at).unwrap(), UdpSocket::bind(at).unwrap())
        });
        tcp.set_nonblocking(true).unwrap();
        udp.set_read_timeout(Some(RETRY_DELAY)).unwrap();
        let (name_tcp, name_udp) = (name.to_owned(), name.to_owned());
        let (stop_tcp, stop_udp) = (self.stop.clone(), self.stop.clone());
        self.threads
            .push(thread::spawn(move || serve_tcp(&tcp, &name_tcp, &stop_tcp)));
        self.threads
            .push(thread::spawn(move || serve_udp(&udp, &name_udp, &stop_udp)));
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::SeqCst);
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}

fn canonical(address: SocketAddr) -> IpAddr {
    address.ip().to_canonical()
}

fn serve_tcp(listener: &TcpListener, name: &str, stop: &Arc<AtomicBool>) {
    let mut sessions = Vec::new();
    while !stop.load(Ordering::SeqCst) {
        match listener.accept() {
            Ok((stream, from)) => {
                let (name, stop) = (name.to_owned(), stop.clone());
                sessions.push(thread::spawn(move || drop(session(stream, &name, from, &stop))));
            }
            Err(_) => thread::sleep(Duration::from_millis(2)),
        }
    }
    sessions.into_iter().for_each(|session| drop(session.join()));
}

/// Sends the server's name and the client's address, then echoes what it receives.
fn session(mut stream: TcpStream, name: &str, from: SocketAddr, stop: &AtomicBool) -> io::Result<()> {
    stream.set_nonblocking(false)?;
    stream.set_read_timeout(Some(RETRY_DELAY))?;
    stream.write_all(format!("{name} {}\n", canonical(from)).as_bytes())?;
    let mut buffer = [0; 256];
    while !stop.load(Ordering::SeqCst) {
        match stream.read(&mut buffer) {
            Ok(0) => return Ok(()),
            Ok(length) => stream.write_all(&buffer[..length])?,
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

fn serve_udp(socket: &UdpSocket, name: &str, stop: &AtomicBool) {
    let mut buffer = [0; 256];
    while !stop.load(Ordering::SeqCst) {
        if let Ok((_, from)) = socket.recv_from(&mut buffer) {
            let _ = socket.send_to(format!("{name} {}\n", canonical(from)).as_bytes(), from);
        }
    }
}

/// The server's name, and the client's address as the server has seen it.
pub type ServerReply = (String, IpAddr);

fn read_seen(text: &[u8]) -> io::Result<ServerReply> {
    let text = String::from_utf8_lossy(text);
    let read = || {
        let (name, from) = text.trim_end().split_once(' ')?;
        Some((name.to_owned(), from.parse().ok()?))
    };
    read().ok_or_else(|| io::Error::other(format!("it sent {text:?}")))
}

/// A connection on which the server has sent its name.
pub struct Connection {
    stream: TcpStream,
    pub seen: ServerReply,
}

impl Connection {
    pub fn open(from: &Namespace, to: SocketAddr, timeout: Duration) -> io::Result<Self> {
        Self::greeted(from.within(|| TcpStream::connect_timeout(&to, timeout))?, timeout)
    }

    /// Connects from a fixed port, by IPv4.
    pub fn open_from(from: &Namespace, port: u16, to: SocketAddr, timeout: Duration) -> io::Result<Self> {
        let connect = async {
            let socket = TcpSocket::new_v4()?;
            socket.bind(SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)))?;
            tokio::time::timeout(timeout, socket.connect(to)).await?
        };
        let stream = from.within(|| {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(connect)?.into_std()
        })?;
        stream.set_nonblocking(false)?;
        Self::greeted(stream, timeout)
    }

    pub fn greeted(mut stream: TcpStream, timeout: Duration) -> io::Result<Self> {
        stream.set_read_timeout(Some(timeout))?;
        let mut line = Vec::new();
        let mut byte = [0];
        while line.last() != Some(&b'\n') {
            stream.read_exact(&mut byte)?;
            line.push(byte[0]);
        }
        let seen = read_seen(&line)?;
        Ok(Connection { stream, seen })
    }

    /// Returns whether the server still echoes.
    pub fn is_alive(&mut self) -> bool {
        self.echo().is_ok_and(|echoed| &echoed == b"ping")
    }

    pub fn echo(&mut self) -> io::Result<[u8; 4]> {
        let mut echoed = [0; 4];
        self.stream.write_all(b"ping")?;
        self.stream.read_exact(&mut echoed)?;
        Ok(echoed)
    }
}

fn to(address: impl ToString, port: u16) -> SocketAddr {
    SocketAddr::new(address.to_string().parse().unwrap(), port)
}

/// Returns the answer of a server by TCP.
pub fn ask(from: &Namespace, address: impl ToString, port: u16) -> ServerReply {
    let to = to(address, port);
    let connection = Connection::open(from, to, TIMEOUT);
    connection
        .unwrap_or_else(|error| panic!("{} to {to}: {error}", from.0))
        .seen
}

/// Returns the error of a connection that must fail.
pub fn refusal(from: &Namespace, address: impl ToString, port: u16) -> io::ErrorKind {
    match Connection::open(from, to(address, port), NO_RESPONSE_TIMEOUT) {
        Ok(connection) => panic!("{:?} answered", connection.seen),
        Err(error) => error.kind(),
    }
}

fn is_silence(kind: io::ErrorKind) -> bool {
    matches!(kind, io::ErrorKind::TimedOut | io::ErrorKind::WouldBlock)
}

/// Checks that there is no answer by TCP.
pub fn assert_silent(from: &Namespace, address: impl ToString, port: u16) {
    let kind = refusal(from, address, port);
    assert!(is_silence(kind), "{kind:?}");
}

pub fn assert_refused(from: &Namespace, address: impl ToString, port: u16) {
    let kind = refusal(from, address, port);
    assert_eq!(kind, io::ErrorKind::ConnectionRefused);
}

/// A UDP socket, which keeps its port.
pub struct UdpClient(UdpSocket);

impl UdpClient {
    pub fn of(from: &Namespace, address: impl ToString, port: u16) -> io::Result<Self> {
        let to = to(address, port);
        let any: SocketAddr = if to.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }.parse().unwrap();
        from.within(|| {
            let socket = UdpSocket::bind(any)?;
            socket.connect(to)?;
            Ok(UdpClient(socket))
        })
    }

    pub fn ask(&self, timeout: Duration) -> io::Result<ServerReply> {
        self.0.set_read_timeout(Some(timeout))?;
        self.0.send(b"?")?;
        let mut buffer = [0; 256];
        loop {
            match self.0.recv(&mut buffer) {
                // The process was stopped for a moment.
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                length => return read_seen(&buffer[..length?]),
            }
        }
    }
}

/// Sends a request by UDP, from a new port.
pub fn try_udp(from: &Namespace, address: impl ToString, port: u16, timeout: Duration) -> io::Result<ServerReply> {
    UdpClient::of(from, address, port)?.ask(timeout)
}

pub fn ask_udp(from: &Namespace, address: impl ToString, port: u16) -> ServerReply {
    try_udp(from, address, port, TIMEOUT).unwrap()
}

pub fn assert_silent_udp(from: &Namespace, address: impl ToString, port: u16) {
    let kind = try_udp(from, address, port, NO_RESPONSE_TIMEOUT).map_err(|error| error.kind());
    assert!(kind.as_ref().is_err_and(|kind| is_silence(*kind)), "{kind:?}");
}
