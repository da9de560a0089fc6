//! Registers the drivers whose sockets are in `plugins_registry`, each in a task of its own.
use crate::csi::{
    Csi, CsiError,
    driver::{Connection, Driver, call_at, shortened},
    mounts,
    protocol::registration::{Empty, RegistrationStatus, registration_client::RegistrationClient},
};
use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use sampan_api::is_name;
use sampan_client::{Backoff, NodeEvent, ObjectReference};
use sampan_tasks::supervision::supervised;
use std::{
    collections::HashMap,
    fs, io,
    os::{
        fd::OwnedFd,
        unix::fs::{FileTypeExt, MetadataExt},
    },
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::{
    io::unix::AsyncFd,
    task::{AbortHandle, JoinSet},
};

/// Interval at which the directory is read on a machine that has no inotify watches left.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Limit of a driver's name, in bytes.
const MAX_NAME: usize = 63;

/// A socket's inode and time, which tell it from an earlier one of the same name.
type Version = (u64, i64, i64);

impl Csi {
    pub(crate) async fn follow_sockets(self: Arc<Self>) {
        let dir = self.registry_dir();
        // The manifests of drivers demand that these exist.
        for name in ["plugins", "pods"] {
            if let Err(error) = mounts::create_dir(&self.config.kubelet_dir.join(name)) {
                tracing::warn!(%error, "CSI drivers may not start: check --kubelet-dir");
            }
        }

        let mut known: HashMap<PathBuf, (Version, AbortHandle)> = HashMap::new();
        let mut tasks = JoinSet::new();
        let events = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok();
        #[allow(unsafe_code)] // tokio cannot check who owns a descriptor.
        // SAFETY: an `OwnedFd` neither closes nor replaces its descriptor before it is dropped.
        let events = events.and_then(|events| unsafe { AsyncFd::register(events) }.ok());

        loop {
            let watched = events.as_ref().filter(|events| watch(events, &dir).is_ok());
            let found = sockets(&dir);
            known.retain(|path, (version, task)| {
                let stays = found.get(path) == Some(&*version);
                if !stays {
                    task.abort();
                }
                stays
            });

            self.drivers.send_if_modified(|drivers| {
                let before = drivers.len();
                drivers.retain(|driver| known.contains_key(&driver.registration));
                drivers.len() != before
            });

            for (path, version) in found {
                let entry = known.entry(path.clone());
                entry.or_insert_with(|| (version, tasks.spawn(supervised(self.clone().keep_registering(path)))));
            }
            while tasks.try_join_next().is_some() {}

            match watched {
                Some(events) => next_event(events).await,
                None => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    }

    async fn keep_registering(self: Arc<Self>, socket: PathBuf) {
        let mut backoff = Backoff::default();
        let mut last = String::new();
        while let Err(error) = self.register(&socket).await {
            let message = error.to_string();
            // A killed driver leaves its socket behind, and a new one binds before it listens.
            if !matches!(error, CsiError::Io(_)) && message != last {
                tracing::warn!(socket = %socket.display(), %error, "cannot register a CSI driver");
                let about = ObjectReference::node(&self.config.node);
                self.writer
                    .event(NodeEvent::warning(about, "FailedDriverRegistration", message.clone()));
            }
            last = message;
            backoff.wait().await;
        }
        let driver = self
            .drivers
            .borrow()
            .iter()
            .find(|one| one.registration == socket)
            .cloned();
        if let Some(driver) = driver {
            self.follow_limit(&driver).await;
        }
    }

    async fn register(&self, socket: &Path) -> Result<(), CsiError> {
        let ask = |channel: Connection| async move { RegistrationClient::new(channel).get_info(Empty {}).await };
        let plugin = call_at(socket, ask).await?.map_err(io::Error::other)?;
        if plugin.kind != "CSIPlugin" {
            return Ok(());
        }

        let endpoint = plugin.endpoint.trim_start_matches("unix://");
        let mut driver = Driver {
            name: shortened(&plugin.name),
            registration: socket.to_owned(),
            endpoint: if endpoint.is_empty() {
                socket
            } else {
                Path::new(endpoint)
            }
            .to_owned(),
            ..Driver::default()
        };

        let result = self.admit(&mut driver, &plugin.supported_versions).await;
        match &result {
            Ok(()) => self.drivers.send_modify(|drivers| drivers.push(Arc::new(driver))),
            // A registrar ends when it is refused, and the driver is not at fault.
            Err(CsiError::Api(_)) => return result,
            Err(_) => {}
        }

        let status = RegistrationStatus {
            plugin_registered: result.is_ok(),
            error: result.as_ref().err().map(CsiError::to_string).unwrap_or_default(),
        };
        let tell = |channel: Connection| async move {
            RegistrationClient::new(channel)
                .notify_registration_status(status)
                .await
        };
        let _ = call_at(socket, tell).await;
        result
    }

    async fn admit(&self, driver: &mut Driver, versions: &[String]) -> Result<(), CsiError> {
        if driver.name.len() > MAX_NAME || !is_name(&driver.name.to_ascii_lowercase()) {
            return Err(driver.fault(format!(
                "needs a name that is a domain of at most {MAX_NAME} characters"
            )));
        }
        let is_first = |version: &String| version.trim_start_matches('v').split('.').next() == Some("1");
        if !versions.iter().any(is_first) {
            return Err(driver.fault("does not support version 1 of CSI"));
        }
        driver.inquire().await?;
        self.label_node(driver).await
    }
}

fn sockets(dir: &Path) -> HashMap<PathBuf, Version> {
    let socket = |entry: fs::DirEntry| {
        let file = entry.metadata().ok()?;
        let counts = file.file_type().is_socket() && !entry.file_name().to_string_lossy().starts_with('.');
        counts.then(|| (entry.path(), (file.ino(), file.mtime(), file.mtime_nsec())))
    };
    let _ = mounts::create_dir(dir);
    fs::read_dir(dir)
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(socket)
        .collect()
}

/// Watches a directory. It can be repeated, and must be after the directory was replaced.
fn watch(events: &AsyncFd<OwnedFd>, dir: &Path) -> io::Result<()> {
    let changes = WatchFlags::CREATE | WatchFlags::DELETE | WatchFlags::MOVE | WatchFlags::DELETE_SELF;
    inotify::add_watch(events.get_ref(), dir, changes)?;
    Ok(())
}

async fn next_event(events: &AsyncFd<OwnedFd>) {
    let Ok(mut ready) = events.readable().await else {
        return tokio::time::sleep(POLL_INTERVAL).await;
    };
    let mut buffer = [0_u8; 4096];
    while rustix::io::read(events.get_ref(), &mut buffer[..]).is_ok() {}
    ready.clear_ready();
}
