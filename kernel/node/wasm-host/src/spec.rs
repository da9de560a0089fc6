//! Specification of a workload, which the agent passes to the process that runs it.
use crate::{
    allowlist::Allowlist,
    egress::{proxy::Proxies, shared::Dormant},
    error::WorkloadError,
    host::{Settings, Stdio},
    key_value::{Backend, Buckets},
    mount::Mount,
    sqlite::{Databases, Directory, SqliteSpec},
    subscription::Subscription,
};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, Read},
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
    time::Duration,
};

/// Limit of a specification's file in bytes.
const MAX_FILE: u64 = 4 << 20;

/// Time limit of a request, unless the workload sets one.
const DEFAULT_REQUEST_TIMEOUT: Duration = Duration::from_secs(300);

/// Default and limit of a server's concurrent requests.
const DEFAULT_CONCURRENCY: u32 = 128;
const MAX_CONCURRENCY: u32 = 1000;

/// A workload. It needs only `module` or `routes`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct WorkloadSpec {
    /// Path of the component.
    pub module: PathBuf,
    /// Verified `sha256:` digest of the file. With it, a component that is in the cache is not read at all.
    pub digest: Option<String>,
    /// Directory of compiled components. None: the component is compiled at each start.
    pub cache: Option<PathBuf>,
    /// The program's name, `argv[0]`. None: that of the component's file.
    pub program: Option<String>,
    /// Arguments after the program's name.
    pub args: Vec<String>,
    /// All environment variables, as `NAME=value`.
    pub env: Vec<String>,
    /// Directories that the workload can access. It has no other files. A route has only its own.
    pub mounts: Vec<Mount>,
    /// Limit in bytes of an instance's linear memories and its heap of managed objects together. None: 4 GiB each.
    pub memory_limit: Option<u64>,
    /// Time limit in milliseconds of a command (none: unlimited) or of a server's request (none: 300 s). 0 is no limit.
    pub deadline_ms: Option<u64>,
    /// Listen addresses of a server. Default: port 8080 on all addresses.
    pub listen: Vec<SocketAddr>,
    /// Concurrent requests of a server, at most 1000; more wait. 0 stands for 128.
    pub concurrency: u32,
    /// Requests that an instance of a server handles, one after the other. None: 1 for WASI 0.2, and 128 for 0.3.
    pub requests_per_instance: Option<u32>,
    /// Patterns of the hosts that it may reach, as `sampan_api::allowed_hosts` has them. None: all.
    pub allowed_hosts: Option<Vec<String>>,
    /// None: requests go straight to their hosts.
    pub proxies: Option<Proxies>,
    /// None: opening a bucket fails.
    pub key_value: Option<KeyValueSpec>,
    /// None: opening a database fails.
    pub sqlite: Option<SqliteSpec>,
    /// Spin's variables. `wasi:config` offers these and `env`.
    pub config: BTreeMap<String, String>,
    /// If there are any, the workload is a Spin application, and `module` is not used.
    pub routes: Vec<Route>,
    /// The initial working directory of a component.
    pub working_dir: Option<String>,
    /// The user that the process becomes before it runs any Wasm. None: it stays what it is.
    pub user: Option<u32>,
    /// The file to which a server writes the counts of its requests, each second in which they change.
    pub counts: Option<PathBuf>,
    /// Set for a server that a keeper runs.
    pub dormant: Option<Dormant>,
}

/// The database behind `wasi:keyvalue` and Spin's key-value stores.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum KeyValueSpec {
    /// The directory of an embedded store, which is created if it is missing. It must not be a link.
    Directory(PathBuf),
    /// The URL of Redis or Valkey.
    Redis(String),
}

/// A component of a Spin application, with one of its triggers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Route {
    /// The component's name. Several routes may have the same.
    pub id: String,
    /// `/cart`, `/users/:id` or `/api/...`. Empty: only other components reach it, as `ID.spin.internal`.
    pub path: String,
    /// A Redis trigger. Such a route has no path, and gets no requests.
    pub subscription: Option<Subscription>,
    pub module: PathBuf,
    pub digest: Option<String>,
    /// Added to the workload's. Of two variables with one name the workload's wins, as a container's does over its image's.
    pub env: Vec<String>,
    /// All directories that the component can access.
    pub mounts: Vec<Mount>,
    /// Added to the workload's, and wins over them.
    pub config: BTreeMap<String, String>,
    /// Spin's `allowed_outbound_hosts`. The workload's list applies too.
    pub allowed_hosts: Vec<String>,
    /// The buckets that it may open.
    pub key_value_stores: Vec<String>,
    /// The SQLite databases that it may open.
    pub databases: Vec<String>,
}

/// The file of a component.
#[derive(Clone, Debug)]
pub(crate) struct ComponentFile {
    /// Its name in a Spin application.
    pub id: Option<String>,
    pub module: PathBuf,
    pub digest: Option<String>,
}

impl ComponentFile {
    pub fn named_in(&self, error: WorkloadError) -> WorkloadError {
        match self.id.clone() {
            Some(id) => WorkloadError::Component {
                id,
                source: Box::new(error),
            },
            None => error,
        }
    }
}

fn variables(env: &[String]) -> impl Iterator<Item = (String, String)> {
    let pairs = env.iter().map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned()))
}

impl WorkloadSpec {
    /// Reads a file of JSON.
    ///
    /// # Errors
    /// If it cannot be read, or is invalid.
    pub fn read(path: &Path) -> io::Result<Self> {
        let mut text = Vec::with_capacity(8 << 10);
        File::open(path)?.take(MAX_FILE).read_to_end(&mut text)?;
        Ok(serde_json::from_slice(&text)?)
    }

    /// Returns the component of each route, or the only one.
    pub(crate) fn sources(&self) -> Vec<ComponentFile> {
        let source = |id: Option<&String>, module: &PathBuf, digest: &Option<String>| ComponentFile {
            id: id.cloned(),
            module: module.clone(),
            digest: digest.clone(),
        };
        if self.routes.is_empty() {
            return vec![source(None, &self.module, &self.digest)];
        }
        let routes = self.routes.iter();
        routes
            .map(|route| source(Some(&route.id), &route.module, &route.digest))
            .collect()
    }

    pub(crate) fn request_timeout(&self) -> Option<Duration> {
        let timeout = self.deadline_ms.map_or(DEFAULT_REQUEST_TIMEOUT, Duration::from_millis);
        Some(timeout).filter(|timeout| !timeout.is_zero())
    }

    pub(crate) fn concurrent_requests(&self) -> u32 {
        match self.concurrency {
            0 => DEFAULT_CONCURRENCY,
            set => set.min(MAX_CONCURRENCY),
        }
    }

    /// Returns the settings of each source. It applies the migrations, so the process must have its final user.
    ///
    /// # Errors
    /// If a pattern or a URL is invalid, or a migration fails.
    pub(crate) fn settings(&self) -> Result<Vec<Arc<Settings>>, WorkloadError> {
        let backend = self.key_value.as_ref().map(|store| match store {
            KeyValueSpec::Directory(directory) => Ok(Backend::in_directory(directory)),
            KeyValueSpec::Redis(url) => Backend::in_redis(url),
        });
        let backend = backend
            .transpose()
            .map_err(|error| WorkloadError::Setting(error.to_string()))?;
        let sqlite = self
            .sqlite
            .as_ref()
            .map(|spec| Directory::prepare(spec, self.memory_limit));
        let sqlite = sqlite.transpose()?;
        let of = |route| self.settings_of(route, backend.clone(), sqlite.clone()).map(Arc::new);
        if self.routes.is_empty() {
            return Ok(vec![of(None)?]);
        }
        self.routes.iter().map(Some).map(of).collect()
    }

    fn settings_of(
        &self,
        route: Option<&Route>,
        backend: Option<Backend>,
        directory: Option<Arc<Directory>>,
    ) -> Result<Settings, WorkloadError> {
        let file = self.module.file_stem().unwrap_or_default().to_string_lossy();
        let name = route.map(|route| route.id.clone()).or_else(|| self.program.clone());
        let hosts = route.map(|route| &route.allowed_hosts[..]);

        let mut settings = Settings {
            args: std::iter::once(name.unwrap_or_else(|| file.into_owned()))
                .chain(self.args.iter().cloned())
                .collect(),
            env: variables(&self.env).collect(),
            mounts: route.map_or(&self.mounts, |route| &route.mounts).clone(),
            opened: OnceLock::new(),
            working_dir: self.working_dir.clone(),
            memory: self
                .memory_limit
                .map_or(usize::MAX, |bytes| usize::try_from(bytes).unwrap_or(usize::MAX)),
            deadline: self.deadline_ms.filter(|ms| *ms > 0).map(Duration::from_millis),
            stdio: Stdio::Inherited,
            alone: false,
            config: self.config.clone(),
            allowlist: Allowlist::parse(self.allowed_hosts.as_deref(), hosts)?,
            proxies: self.proxies.clone().map(Arc::new),
            buckets: Buckets {
                backend,
                names: route.map(|route| route.key_value_stores.clone()),
            },
            databases: Databases {
                directory,
                names: route.map(|route| route.databases.clone()),
            },
        };

        if let Some(route) = route {
            for pair in variables(&route.env) {
                if settings.env.iter().all(|known| known.0 != pair.0) {
                    settings.env.push(pair);
                }
            }
            settings.config.extend(route.config.clone());
        }

        Ok(settings)
    }
}
