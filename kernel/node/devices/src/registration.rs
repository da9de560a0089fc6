//! The socket `kubelet.sock`, at which plugins register.
//!
//! Plugins in Go send the socket's path as `:authority`, for which the crate `h2` resets the stream. The service has one
//! unary method, so this module reads the frames of HTTP/2 (RFC 9113) itself and ignores all headers.
#[cfg(any(test, fuzzing))]
pub mod fuzz;
#[cfg(test)]
mod tests;

use crate::{Devices, rpc::RegisterRequest, write_json};
use prost::Message;
use sampan_supervision::supervised;
use std::{
    collections::HashMap,
    fs::{self, File},
    io,
    os::{
        fd::AsRawFd,
        unix::fs::{DirBuilderExt, FileTypeExt, PermissionsExt},
    },
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::{UnixListener, UnixStream},
    task::JoinSet,
    time::{sleep, timeout},
};

const SOCKET: &str = "kubelet.sock";
pub(crate) const RETRY_DELAY: Duration = Duration::from_secs(1);
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(30);

/// Most bytes of frames on a connection. It is less than the first window of HTTP/2, which so needs no updates.
const MAX_BYTES: usize = 32 << 10;
const MAX_RESOURCES: usize = 256;

pub(crate) const PREFACE: [u8; 24] = *b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const DATA: u8 = 0;
pub(crate) const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const ACK: u8 = 1;
pub(crate) const END_STREAM: u8 = 1;
pub(crate) const END_HEADERS: u8 = 4;
const PADDED: u8 = 8;
const RESERVED_BIT: u32 = 1 << 31;

/// Returns a path of a socket in an open directory, whose own path may be too long for the address of a socket.
pub(crate) fn short_path(dir: &File, name: &str) -> PathBuf {
    format!("/proc/self/fd/{}/{name}", dir.as_raw_fd()).into()
}

/// Listens at `kubelet.sock` in a directory, as soon as that is possible. Logs `warning` at the first failure.
pub(crate) async fn listen(dir: &Path, warning: &str) -> UnixListener {
    let mut has_warned = false;
    loop {
        match try_listen(dir).await {
            Ok(listener) => return listener,
            Err(error) if !std::mem::replace(&mut has_warned, true) => {
                tracing::warn!(dir = %dir.display(), %error, "{warning}")
            }
            Err(_) => {}
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Removes all sockets, by which running plugins know that they must register again, and listens.
async fn try_listen(path: &Path) -> io::Result<UnixListener> {
    fs::DirBuilder::new().recursive(true).mode(0o750).create(path)?;
    let dir = File::open(path)?;
    let socket = short_path(&dir, SOCKET);
    if UnixStream::connect(&socket).await.is_ok() {
        return Err(io::Error::other(
            "another program listens there: choose another --kubelet-dir",
        ));
    }
    for entry in fs::read_dir(path)?.flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_socket()) {
            // Its plugin may have removed it meanwhile.
            let _ = fs::remove_file(entry.path());
        }
    }
    let listener = UnixListener::bind(&socket)?;
    fs::set_permissions(&socket, fs::Permissions::from_mode(0o600))?;
    Ok(listener)
}

impl Devices {
    /// Accepts plugins and follows their devices, until the future is dropped.
    pub async fn serve(self: Arc<Self>) {
        let listener = listen(&self.config.sockets, "device plugins cannot register").await;
        let mut connections = JoinSet::new();
        let mut plugins = JoinSet::new();
        let (accepted, mut registrations) = tokio::sync::mpsc::unbounded_channel();
        loop {
            tokio::select! {
                connection = listener.accept() => match connection {
                    Ok((stream, _)) => {
                        let answering = self.clone().answer(stream, accepted.clone());
                        connections.spawn(timeout(CONNECTION_TIMEOUT, answering));
                    }
                    Err(_) => sleep(RETRY_DELAY).await,
                },
                Some(request) = registrations.recv() => {
                    plugins.spawn(supervised(self.clone().follow(request)));
                }
                Some(_) = connections.join_next() => {}
                Some(_) = plugins.join_next() => {}
            }
        }
    }

    /// Answers the calls of a connection until it ends.
    async fn answer(
        self: Arc<Self>,
        mut stream: impl AsyncRead + AsyncWrite + Unpin,
        accepted: tokio::sync::mpsc::UnboundedSender<RegisterRequest>,
    ) -> io::Result<()> {
        stream.write_all(&frame(SETTINGS, 0, 0, &[])).await?;
        let malformed = || io::Error::from(io::ErrorKind::InvalidData);
        let mut preface = [0; PREFACE.len()];
        stream.read_exact(&mut preface).await?;
        if preface != PREFACE {
            return Err(malformed());
        }
        let mut bodies: HashMap<u32, Vec<u8>> = HashMap::new();
        let mut total = 0;
        loop {
            let head = stream.read_u32().await?;
            let (length, kind) = ((head >> 8) as usize, head.to_be_bytes()[3]);
            let flags = stream.read_u8().await?;
            let id = stream.read_u32().await? & !RESERVED_BIT;
            let is_of_call = matches!(kind, DATA | HEADERS);
            total += length + 9;
            if total > MAX_BYTES || (is_of_call && id == 0) || (kind == PING && length != 8) {
                return Err(malformed());
            }
            let mut payload = vec![0; length];
            stream.read_exact(&mut payload).await?;
            match kind {
                SETTINGS if flags & ACK == 0 => stream.write_all(&frame(SETTINGS, ACK, 0, &[])).await?,
                PING if flags & ACK == 0 => stream.write_all(&frame(PING, ACK, 0, &payload)).await?,
                DATA => {
                    let data = without_padding(&payload, flags).ok_or_else(malformed)?;
                    bodies.entry(id).or_default().extend(data);
                }
                _ => {}
            }
            if is_of_call && flags & END_STREAM != 0 {
                let checked = self.check(&bodies.remove(&id).unwrap_or_default()).await;
                let refusal = checked.as_ref().err().copied();
                if let Ok(request) = checked {
                    let _ = accepted.send(request);
                }
                stream.write_all(&response(id, refusal)).await?;
            }
        }
    }

    /// Checks a registration, and records its resource. Reasons are ASCII, and shorter than 127 bytes.
    async fn check(self: &Arc<Self>, body: &[u8]) -> Result<RegisterRequest, &'static str> {
        let request = message(body).and_then(|message| RegisterRequest::decode(message).ok());
        let request = request.ok_or("expected a RegisterRequest")?;
        if request.version != "v1beta1" {
            return Err("unsupported version: expected v1beta1");
        }
        if !is_extended_resource(&request.resource_name) {
            return Err("invalid resource name: expected DOMAIN/NAME outside of kubernetes.io");
        }
        if matches!(request.endpoint.as_str(), "" | SOCKET) || request.endpoint.contains('/') {
            return Err("invalid endpoint: expected the name of a socket beside kubelet.sock");
        }
        let name = request.resource_name.clone();
        match self.blocking(move |devices| Ok(devices.add_resource(name)?)).await {
            Ok(true) => Ok(request),
            Ok(false) => Err("the node has too many resources of device plugins"),
            Err(error) => {
                tracing::warn!(resource = request.resource_name, %error, "cannot register a device plugin");
                Err("the node cannot write to its data directory")
            }
        }
    }

    /// Returns false if there are too many. A known resource needs no write, so its plugin registers on a full disk. Blocks.
    fn add_resource(&self, name: String) -> io::Result<bool> {
        let _writing = self.writing.lock();
        let mut names: Vec<String> = self.resources.lock().keys().cloned().collect();
        if names.contains(&name) {
            return Ok(true);
        }
        if names.len() >= MAX_RESOURCES {
            return Ok(false);
        }
        names.push(name.clone());
        write_json(&self.config.resources, &names)?;
        self.resources.lock().entry(name).or_default();
        Ok(true)
    }
}

/// Returns the data of a frame; `None` if its padding is longer than the frame.
fn without_padding(payload: &[u8], flags: u8) -> Option<&[u8]> {
    if flags & PADDED == 0 {
        return Some(payload);
    }
    let (padding, rest) = payload.split_first()?;
    rest.get(..rest.len().checked_sub(usize::from(*padding))?)
}

/// Returns the one message of a gRPC call. It follows a zero, which says that it is not compressed, and its length.
fn message(body: &[u8]) -> Option<&[u8]> {
    let (length, message) = body.strip_prefix(&[0])?.split_first_chunk()?;
    (u32::from_be_bytes(*length) as usize == message.len()).then_some(message)
}

fn is_extended_resource(resource: &str) -> bool {
    let is_word = |word: &str, longest: usize, others: &str| {
        let is_plain = |letter: char| letter.is_ascii_alphanumeric();
        let has_letters = word.chars().all(|letter| is_plain(letter) || others.contains(letter));
        word.len() <= longest && has_letters && word.starts_with(is_plain) && word.ends_with(is_plain)
    };
    resource.split_once('/').is_some_and(|(domain, name)| {
        let is_reserved = domain.ends_with("kubernetes.io") || domain.starts_with("requests.");
        !is_reserved && domain == domain.to_ascii_lowercase() && is_word(domain, 244, "-.") && is_word(name, 63, "-._")
    })
}

pub(crate) fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let head = ((payload.len() as u32) << 8) | u32::from(kind);
    let mut frame = head.to_be_bytes().to_vec();
    frame.push(flags);
    frame.extend(stream.to_be_bytes());
    frame.extend(payload);
    frame
}

/// Encodes headers as literals of HPACK. Names and values are shorter than 127 bytes.
fn headers(fields: &[(&str, &str)]) -> Vec<u8> {
    let mut block = Vec::new();
    for (name, value) in fields {
        block.push(0);
        for text in [name, value] {
            block.push(text.len() as u8);
            block.extend(text.bytes());
        }
    }
    block
}

/// Returns the frames of an empty answer, or of the status `InvalidArgument`.
fn response(stream: u32, refusal: Option<&str>) -> Vec<u8> {
    let start = headers(&[(":status", "200"), ("content-type", "application/grpc")]);
    let mut frames = frame(HEADERS, END_HEADERS, stream, &start);
    let end = match refusal {
        Some(why) => headers(&[("grpc-status", "3"), ("grpc-message", why)]),
        None => {
            frames.extend(frame(DATA, 0, stream, &[0; 5]));
            headers(&[("grpc-status", "0")])
        }
    };
    frames.extend(frame(HEADERS, END_HEADERS | END_STREAM, stream, &end));
    frames
}
