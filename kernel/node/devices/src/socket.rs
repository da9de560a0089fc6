//! Serves gRPC at a `kubelet.sock`, which only root can open.
use crate::authority;
use std::{
    fs::{self, File},
    io,
    os::{
        fd::AsRawFd,
        unix::fs::{DirBuilderExt, FileTypeExt, PermissionsExt},
    },
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::{
    io::DuplexStream,
    net::{UnixListener, UnixStream},
    sync::mpsc,
    task::JoinSet,
    time::sleep,
};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{service::Routes, transport::Server};

pub(crate) const SOCKET: &str = "kubelet.sock";
const RETRY_DELAY: Duration = Duration::from_secs(1);
const PIPE_BYTES: usize = 32 << 10;

/// Serves the socket in `dir`, and logs `warning` if it cannot. The connections end when the future is dropped.
pub(crate) async fn serve(dir: &Path, routes: Routes, warning: &'static str) {
    let listener = listen(dir, warning).await;
    let (accepted, incoming) = mpsc::unbounded_channel::<io::Result<DuplexStream>>();
    let mut tasks = JoinSet::new();
    tasks.spawn(async move {
        let serving = Server::builder().serve_with_incoming(routes.prepare(), UnboundedReceiverStream::new(incoming));
        if let Err(error) = serving.await {
            tracing::warn!(%error, "{warning}");
        }
    });
    loop {
        let Ok((client, _)) = listener.accept().await else {
            sleep(RETRY_DELAY).await;
            continue;
        };
        while tasks.try_join_next().is_some() {}
        let (near, far) = tokio::io::duplex(PIPE_BYTES);
        tasks.spawn(relay(client, near));
        let _ = accepted.send(Ok(far));
    }
}

async fn relay(client: UnixStream, server: DuplexStream) {
    let ((requests, mut to_client), (mut answers, to_server)) = (client.into_split(), tokio::io::split(server));
    tokio::select! {
        _ = authority::copy(requests, to_server) => {}
        _ = tokio::io::copy(&mut answers, &mut to_client) => {}
    }
}

/// Returns a path of a socket in an open directory, whose own path may be too long for the address of a socket.
pub(crate) fn short_path(dir: &File, name: &str) -> PathBuf {
    format!("/proc/self/fd/{}/{name}", dir.as_raw_fd()).into()
}

/// Listens at `kubelet.sock` in a directory, as soon as that is possible. Logs `warning` at the first failure.
async fn listen(dir: &Path, warning: &str) -> UnixListener {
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
