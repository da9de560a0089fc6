//! A directory of the node that a workload can open.
use crate::error::WorkloadError;
use rustix::fs::{Mode, OFlags, ResolveFlags, open, openat2};
use serde::{Deserialize, Serialize};
use std::{
    os::fd::{AsRawFd, OwnedFd},
    path::PathBuf,
};
use wasmtime_wasi::{FsPerms, WasiCtxBuilder};

/// A directory that a workload can access.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Mount {
    /// Path on the node.
    pub host: PathBuf,
    /// The volume of which `host` is a part. Workloads may replace directories in it by links at any time.
    pub volume: Option<PathBuf>,
    /// Path in the workload.
    pub guest: String,
    #[serde(default)]
    pub readonly: bool,
}

impl Mount {
    /// Opens the directory. A part of a volume is resolved within the volume.
    pub(crate) fn open(&self) -> wasmtime::Result<OwnedFd> {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let Some(volume) = &self.volume else {
            return Ok(open(&self.host, flags, Mode::empty())?);
        };
        let root = open(volume, flags, Mode::empty())?;
        let part = self.host.strip_prefix(volume)?.join(".");
        let within = ResolveFlags::BENEATH | ResolveFlags::NO_MAGICLINKS;
        Ok(openat2(root, part, flags, Mode::empty(), within)?)
    }

    pub(crate) fn error(&self, cause: &wasmtime::Error) -> WorkloadError {
        WorkloadError::Mount {
            host: self.host.clone(),
            guest: self.guest.clone(),
            reason: format!("{cause:#}"),
        }
    }

    /// Gives an instance the directory.
    pub(crate) fn preopen(&self, wasi: &mut WasiCtxBuilder) -> wasmtime::Result<()> {
        let permissions = if self.readonly {
            FsPerms::ReadOnly
        } else {
            FsPerms::ReadWrite
        };
        if self.volume.is_none() {
            return wasi.preopened_dir(&self.host, &self.guest, permissions).map(drop);
        }
        // Wasmtime takes only paths.
        let directory = self.open()?;
        let path = format!("/proc/self/fd/{}", directory.as_raw_fd());
        wasi.preopened_dir(path, &self.guest, permissions).map(drop)
    }
}
