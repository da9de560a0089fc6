//! The flags of `up` that the agent reads. A field is the whole declaration of its flag: see "Add a setting" in
//! `docs/internals/extending.md`.
use crate::pod::sysctls::SysctlPattern;
use sampan_images::{Auth, Mirror, PullOptions, Verification};
use sampan_shim::IDS_PER_POD;
use std::{fmt, num::ParseIntError, path::PathBuf, str::FromStr};

// What each pod of the node may use.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct PodSettings {
    /// Most processes and threads of each new pod on this node [default: no limit]
    #[arg(long = "pod-max-pids", value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=4_194_304))]
    #[arg(conflicts_with_all = ["no_agent", "rootless"])]
    pub max_pids: Option<u32>,
    /// Users and groups of each new pod with hostUsers: false; a multiple of 65536
    #[arg(long, value_name = "COUNT", default_value_t)]
    pub ids_per_pod: IdCount,
    /// Sysctls that pods on this node may set besides the safe ones, as in 'net.core.somaxconn,kernel.msg*'
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub allowed_unsafe_sysctls: Vec<SysctlPattern>,
}

// How images are pulled.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct RegistrySettings {
    /// Image registry to access without TLS, as HOST:PORT
    #[arg(long = "insecure-registry", value_name = "REGISTRY", value_delimiter = ',')]
    pub insecure: Vec<String>,
    /// Mirror to ask before an image registry, or before all with `*`; repeat it for several, which are asked in order
    #[arg(long = "registry-mirror", value_name = "REGISTRY=HOST[:PORT][/PREFIX]")]
    pub mirrors: Vec<Mirror>,
    /// File with CA certificates of image registries, in PEM
    #[arg(long = "registry-ca", value_name = "FILE")]
    pub ca_files: Vec<PathBuf>,
    /// The machine's own credentials, which the daemon reads from the files of several flags.
    #[arg(skip)]
    pub auth: Auth,
    /// The images for which a pod needs credentials, which the daemon makes of two flags.
    #[arg(skip)]
    pub verification: Verification,
}

impl RegistrySettings {
    /// Returns the options of a pull with the machine's own credentials.
    pub fn pull_options(&self) -> PullOptions {
        PullOptions {
            mirrors: self.mirrors.clone(),
            mirror_auth: self.auth.clone(),
            auth: self.auth.clone(),
            extra_ca: self.ca_files.clone(),
            plain_http: self.insecure.clone(),
            ..PullOptions::default()
        }
    }
}

/// The number of users and of groups in a user namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IdCount(pub u32);

/// Why a text is no [`IdCount`].
#[derive(Debug, thiserror::Error)]
pub enum InvalidIdCount {
    #[error(transparent)]
    NoNumber(#[from] ParseIntError),
    #[error("expected a positive multiple of {}", IDS_PER_POD)]
    NoMultiple,
}

impl Default for IdCount {
    fn default() -> Self {
        IdCount(IDS_PER_POD)
    }
}

impl fmt::Display for IdCount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for IdCount {
    type Err = InvalidIdCount;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let count = text.parse::<u32>()?;
        let is_valid = count > 0 && count.is_multiple_of(IDS_PER_POD);
        is_valid.then_some(IdCount(count)).ok_or(InvalidIdCount::NoMultiple)
    }
}
