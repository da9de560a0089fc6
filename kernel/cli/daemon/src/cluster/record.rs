//! The files of a user's clusters. A record is written before anything else of its cluster exists, and is removed last.
//!
//! ```text
//! NAME.json                     the record
//! NAME/config, NAME/kubeconfig  only this cluster's context, for sampan and for kubectl
//! NAME/supervisor.log
//! NAME/MACHINE.log
//! NAME/machines/MACHINE/        a data directory
//! ```
use crate::cluster::args::{SUPERVISE, Spec};
use anyhow::{Context, Result};
use sampan_atomic_file::Fsync;
use serde::{Deserialize, Serialize};
use std::{
    fs::{self, File},
    io::ErrorKind,
    path::{Path, PathBuf},
};

/// The beginning of the names of this machine's interfaces to clusters.
pub const LINK_PREFIX: &str = "sampanc";

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Record {
    #[serde(skip)]
    pub dir: PathBuf,
    pub name: String,
    /// A random number, which tells the cluster from an earlier one of its name, and from that of another user.
    pub id: u32,
    pub created: String,
    pub spec: Spec,
    /// The user's files for sampan and for kubectl. `None` for a cluster that ends with its command.
    pub context_files: Option<[ContextFile; 2]>,
    pub ca_pem: String,
    /// The addresses at which this machine reaches the cluster, once it is ready.
    pub urls: Option<Urls>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct ContextFile {
    pub path: PathBuf,
    /// The URL in the cluster's context.
    pub server: String,
    /// The contexts that were current before, the latest first.
    pub previous: Vec<String>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Urls {
    pub api: String,
    pub ingress: String,
}

/// Returns the directory of this user's clusters, and creates it.
pub fn root() -> Result<PathBuf> {
    let root = match std::env::var_os("SAMPAN_CLUSTERS").filter(|dir| !dir.is_empty()) {
        Some(dir) => PathBuf::from(dir),
        None => crate::up::data_dir(None)?.with_file_name("sampan-clusters"),
    };
    let made = sampan_atomic_file::private_dir(&root);
    // Processes are found by this path, so it must have one spelling.
    made.and_then(|()| root.canonicalize()).with_context(|| {
        format!(
            "cannot create {}: choose another directory with SAMPAN_CLUSTERS",
            root.display()
        )
    })
}

/// Returns the names of the clusters.
pub fn names(root: &Path) -> Result<Vec<String>> {
    let entries = fs::read_dir(root).with_context(|| format!("cannot read {}", root.display()))?;
    let name = |entry: fs::DirEntry| Some(entry.file_name().to_str()?.strip_suffix(".json")?.to_owned());
    let mut names = Vec::from_iter(entries.flatten().filter_map(name));
    names.sort();
    Ok(names)
}

impl Record {
    /// Reads the record of a cluster's directory, if there is one.
    pub fn load(dir: &Path) -> Result<Option<Self>> {
        let path = dir.with_extension("json");
        let what = || format!("cannot read {} as the record of a cluster", path.display());
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read.with_context(what)?,
        };
        let record = serde_json::from_slice(&bytes).with_context(what)?;
        Ok(Some(Record {
            dir: dir.to_owned(),
            ..record
        }))
    }

    /// Reads the record again, unless its cluster was deleted.
    pub fn reload(&self) -> Result<Option<Self>> {
        Ok(Self::load(&self.dir)?.filter(|stored| stored.id == self.id))
    }

    /// Writes the record. The caller holds the lock.
    pub fn save(&self) -> Result<()> {
        let path = self.dir.with_extension("json");
        let temporary = self.dir.with_file_name(".record");
        sampan_atomic_file::write(&path, &temporary, &serde_json::to_vec(self)?, Fsync::FileAndDirectory)
            .with_context(|| format!("cannot write {}", path.display()))
    }

    /// Locks the records of all clusters until the file is closed.
    pub fn lock(&self) -> Result<File> {
        let root = self.dir.with_file_name("");
        let locked = File::open(&root).and_then(|dir| dir.lock().map(|()| dir));
        locked.with_context(|| format!("cannot lock {}", root.display()))
    }

    /// Returns the name of the cluster's interface, of its table of nf_tables, and of its cgroup.
    pub fn unique_name(&self) -> String {
        format!("{LINK_PREFIX}{:08x}", self.id)
    }

    /// Returns the cluster's own files for sampan and for kubectl.
    pub fn configs(&self) -> [PathBuf; 2] {
        ["config", "kubeconfig"].map(|name| self.dir.join(name))
    }

    /// Returns the names of the machines, servers first.
    pub fn machines(&self) -> Vec<String> {
        let servers = (1..=self.spec.servers).map(|number| format!("server-{number}"));
        servers
            .chain((1..=self.spec.nodes).map(|number| format!("node-{number}")))
            .collect()
    }

    pub fn data_dir(&self, machine: &str) -> PathBuf {
        self.dir.join("machines").join(machine)
    }

    pub fn log(&self, process: &str) -> PathBuf {
        self.dir.join(format!("{process}.log"))
    }

    /// Checks the command line of a process.
    pub fn is_supervisor(&self, line: &str) -> bool {
        line == format!("sampan\0cluster\0{SUPERVISE}\0{}\0", self.dir.display())
    }
}
