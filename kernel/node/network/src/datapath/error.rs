//! Errors of the datapath.
use super::nft::{Refusal, SendError};
use sampan_node_plugins::network::EntryKey;
use std::io;

/// An error that prevented a change of the datapath. The previous state remains.
#[derive(Debug, thiserror::Error)]
pub enum DatapathError {
    #[error(
        "the kernel has no nf_tables ({0}): load its module (`modprobe nf_tables`), or boot a kernel that was built with \
         CONFIG_NF_TABLES and CONFIG_NF_TABLES_INET"
    )]
    Missing(io::Error),
    #[error("the datapath needs CAP_NET_ADMIN: run the node as root ({0})")]
    NotAllowed(io::Error),
    #[error("invalid datapath settings: {0}")]
    Settings(String),
    #[error("invalid {what}: {why}")]
    InvalidRules { what: String, why: String },
    #[error("{}the kernel refused {what}: {source}{words}{}", from(.origin), hint(.source))]
    Refused {
        /// The entry that caused it, if known.
        origin: Option<EntryKey>,
        what: String,
        source: io::Error,
        words: String,
    },
    #[error("a change of {0} bytes exceeds what the kernel accepts at once: change fewer entries in one plan")]
    TooLarge(usize),
    #[error("other programs keep changing the firewall, so the change could not be applied: see `nft monitor`")]
    Raced,
    #[error("cannot {step}: {source}")]
    Step { step: String, source: io::Error },
}

fn from(origin: &Option<EntryKey>) -> String {
    origin.as_ref().map(|key| format!("{key}: ")).unwrap_or_default()
}

/// Returns the likely cause of an error, if known.
fn hint(source: &io::Error) -> &'static str {
    match source.raw_os_error() {
        Some(libc::ENOENT) => {
            ". Either the kernel lacks a part of nf_tables (CONFIG_NFT_NAT, _MASQ, _NUMGEN, _FIB_INET, _REJECT_INET, \
             _CT), or another program has removed something"
        }
        Some(libc::EPERM) => ". Another program owns the table, or CAP_NET_ADMIN is missing",
        Some(libc::ENOMEM | libc::ENOBUFS) => ". The machine is out of memory",
        _ => "",
    }
}

impl DatapathError {
    pub(super) fn step(step: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        let step = step.into();
        move |source| DatapathError::Step { step, source }
    }

    /// Interprets an error of the nf_tables socket.
    pub(super) fn of_nftables(source: io::Error) -> Self {
        match source.raw_os_error() {
            Some(libc::EPERM | libc::EACCES) => DatapathError::NotAllowed(source),
            Some(libc::EINVAL | libc::EOPNOTSUPP | libc::EPROTONOSUPPORT | libc::EAFNOSUPPORT | libc::ENOENT) => {
                DatapathError::Missing(source)
            }
            _ => DatapathError::Step {
                step: "access nf_tables".to_owned(),
                source,
            },
        }
    }

    /// `origins` are the entries' keys, by origin number.
    pub(super) fn of_batch(error: SendError, origins: &[EntryKey]) -> Self {
        match error {
            SendError::Refused(Refusal {
                origin,
                what,
                code,
                words,
            }) => DatapathError::Refused {
                origin: origin
                    .and_then(|number| origins.get(usize::try_from(number).ok()?))
                    .cloned(),
                what,
                source: io::Error::from_raw_os_error(code),
                words: if words.is_empty() { words } else { format!(" ({words})") },
            },
            SendError::Raced | SendError::Unknown => DatapathError::Raced,
            SendError::TooLarge(bytes) => DatapathError::TooLarge(bytes),
            SendError::Io(source) => DatapathError::of_nftables(source),
        }
    }
}
