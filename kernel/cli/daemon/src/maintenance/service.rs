//! Finds out whether this process is the installed service. No other node may act on its machine: that of a throwaway cluster, a
//! container or a terminal would reboot or upgrade a host that it does not own.
use crate::systemd::Unit;
use sampan_api::views::MaintenanceFile;
use std::{
    fs,
    path::{Path, PathBuf},
};

/// The list of the files of the installed package.
const PACKAGE_FILES: &str = "/var/lib/dpkg/info/sampan.list";

/// The service of `sampan install`.
#[derive(Clone, Debug)]
pub struct Service {
    pub(super) program: PathBuf,
    pub(super) config_file: PathBuf,
    pub(super) data: PathBuf,
    is_package: bool,
}

impl Service {
    /// Returns the service, if this process is its main one.
    pub fn of_this_process(config_file: Option<&Path>, data: &Path) -> Option<Self> {
        // systemd sets the variable for the process that it starts. Children inherit it, but have other ids.
        let is_main = std::env::var("SYSTEMD_EXEC_PID").ok()? == std::process::id().to_string();
        let Unit::Installed { config_file: named, .. } = Unit::read().ok()? else {
            return None;
        };
        if !is_main || config_file != Some(&named) || !rustix::process::geteuid().is_root() {
            return None;
        }

        let program = std::env::current_exe().ok()?;
        let packaged = fs::read_to_string(PACKAGE_FILES).unwrap_or_default();
        Some(Service {
            is_package: packaged.lines().any(|path| Path::new(path) == program),
            program,
            config_file: named,
            data: data.to_owned(),
        })
    }

    /// Returns the format of the files that can upgrade it.
    pub fn format(&self) -> &'static str {
        if self.is_package {
            MaintenanceFile::FORMAT_PACKAGE
        } else {
            MaintenanceFile::FORMAT_BINARY
        }
    }
}
