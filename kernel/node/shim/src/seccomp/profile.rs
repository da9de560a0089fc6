//! Reads seccomp profiles: the object `linux.seccomp` of OCI's runtime specification, with the fields that Docker adds.
use crate::protocol::SeccompProgram;
use rustix::{
    fs::{Mode, OFlags, ResolveFlags, openat2},
    io::Errno,
};
use serde::Deserialize;
use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};

const MAX_BYTES: u64 = 1 << 20;

/// The names of this node's architecture in Docker's conditions and in libseccomp, and the latter of its 32-bit programs.
const ARCH_NAMES: (&str, &str, &str) = if cfg!(target_arch = "x86_64") {
    ("amd64", "SCMP_ARCH_X86_64", "SCMP_ARCH_X86")
} else {
    ("arm64", "SCMP_ARCH_AARCH64", "SCMP_ARCH_ARM")
};

/// Why a seccomp profile cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ProfileError {
    #[error("{0}: put the file on each node that may run the pod")]
    Unreadable(#[from] io::Error),
    #[error("its path or a link in it is absolute, or leaves the directory of profiles")]
    Outside,
    #[error("it is not a regular file of at most 1 MiB")]
    NoFile,
    #[error(transparent)]
    Malformed(#[from] serde_json::Error),
    #[error("{0} {1} is not supported")]
    Unsupported(&'static str, String),
    #[error("it restricts the unknown system call \"{0}\": correct or remove the name")]
    UnknownCall(String),
    #[error("it must allow {0}, which the start of a container needs")]
    Denies(&'static str),
    #[error("it has too many rules for the 4096 instructions of a filter")]
    TooLong,
}

/// Go writes an empty list as `null`.
type List<T> = Option<Vec<T>>;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Profile {
    pub default_action: String,
    pub default_errno_ret: Option<u16>,
    /// Podman writes the name of the error beside its number.
    default_errno: Option<String>,
    architectures: List<String>,
    arch_map: List<ArchFamily>,
    flags: List<String>,
    pub syscalls: List<Calls>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct ArchFamily {
    architecture: String,
    sub_architectures: List<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Calls {
    pub name: Option<String>,
    pub names: List<String>,
    pub action: String,
    pub errno_ret: Option<u16>,
    errno: Option<String>,
    pub args: List<Comparison>,
    includes: Option<Conditions>,
    excludes: Option<Conditions>,
    #[serde(rename = "comment")]
    _comment: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Comparison {
    pub index: u8,
    #[serde(default)]
    pub value: u64,
    #[serde(default)]
    pub value_two: u64,
    pub op: Operator,
}

#[derive(Clone, Copy, PartialEq, Deserialize)]
pub enum Operator {
    #[serde(rename = "SCMP_CMP_NE")]
    NotEqual,
    #[serde(rename = "SCMP_CMP_LT")]
    Less,
    #[serde(rename = "SCMP_CMP_LE")]
    LessOrEqual,
    #[serde(rename = "SCMP_CMP_EQ")]
    Equal,
    #[serde(rename = "SCMP_CMP_GE")]
    GreaterOrEqual,
    #[serde(rename = "SCMP_CMP_GT")]
    Greater,
    /// `value` is the mask, and `value_two` the expected bits.
    #[serde(rename = "SCMP_CMP_MASKED_EQ")]
    MaskedEqual,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Conditions {
    arches: List<String>,
    caps: List<String>,
    min_kernel: Option<String>,
}

impl SeccompProgram {
    /// Compiles the profile `name` below `dir` for a container with these capabilities. Blocks.
    ///
    /// # Errors
    /// If the file cannot be read, or a part of it cannot be honoured.
    pub fn load(dir: &Path, name: &str, capabilities: &[String]) -> Result<Self, ProfileError> {
        let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
        let file = match openat2(File::open(dir)?, name, flags, Mode::empty(), ResolveFlags::BENEATH) {
            Err(Errno::XDEV) => return Err(ProfileError::Outside),
            opened => File::from(opened.map_err(io::Error::from)?),
        };
        let metadata = file.metadata()?;
        let mut text = String::new();
        if !metadata.is_file() || metadata.len() > MAX_BYTES {
            return Err(ProfileError::NoFile);
        }
        file.take(MAX_BYTES).read_to_string(&mut text)?;
        let profile: Profile = serde_json::from_str(text.trim_start_matches('\u{feff}'))?;
        let errors = profile
            .syscalls
            .iter()
            .flatten()
            .map(|calls| (&calls.errno, calls.errno_ret));
        for error in errors.chain([(&profile.default_errno, profile.default_errno_ret)]) {
            if let (Some(name), None) = error {
                return Err(ProfileError::Unsupported(
                    "without its number in errnoRet, the error",
                    name.clone(),
                ));
            }
        }
        profile.compile(capabilities)
    }
}

impl Profile {
    pub fn allows_32_bits(&self) -> bool {
        let (_, native, compat) = ARCH_NAMES;
        let own = self
            .arch_map
            .iter()
            .flatten()
            .filter(|family| family.architecture == native);
        let lists = own.map(|family| &family.sub_architectures).chain([&self.architectures]);
        lists.flatten().flatten().any(|name| name == compat)
    }

    pub fn flags(&self) -> Result<u32, ProfileError> {
        self.flags
            .iter()
            .flatten()
            .try_fold(0, |flags, name| match name.as_str() {
                // The process has one thread.
                "SECCOMP_FILTER_FLAG_TSYNC" => Ok(flags),
                "SECCOMP_FILTER_FLAG_LOG" => Ok(flags | libc::SECCOMP_FILTER_FLAG_LOG as u32),
                "SECCOMP_FILTER_FLAG_SPEC_ALLOW" => Ok(flags | libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW as u32),
                _ => Err(ProfileError::Unsupported("the flag", name.clone())),
            })
    }
}

impl Calls {
    /// Returns whether all conditions of `includes` hold, and none of `excludes`.
    pub fn apply_to(&self, capabilities: &[String]) -> Result<bool, ProfileError> {
        let results = |of: Option<&Conditions>| of.map_or(Ok(Vec::new()), |of| of.results(capabilities));
        Ok(!results(self.includes.as_ref())?.contains(&false) && !results(self.excludes.as_ref())?.contains(&true))
    }
}

impl Conditions {
    fn results(&self, capabilities: &[String]) -> Result<Vec<bool>, ProfileError> {
        let mut results = Vec::from_iter(self.caps.iter().flatten().map(|name| capabilities.contains(name)));
        let arches = self.arches.iter().filter(|arches| !arches.is_empty());
        results.extend(arches.map(|arches| arches.iter().any(|name| name == ARCH_NAMES.0)));
        if let Some(least) = &self.min_kernel {
            let least = version(least).ok_or_else(|| ProfileError::Unsupported("minKernel", least.clone()))?;
            results.push(version(&rustix::system::uname().release().to_string_lossy()) >= Some(least));
        }
        Ok(results)
    }
}

fn version(release: &str) -> Option<(u32, u32)> {
    let mut numbers = release.split(|letter: char| !letter.is_ascii_digit());
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

/// Returns the value with which a filter asks for an action.
pub fn action(name: &str, errno: Option<u16>) -> Result<u32, ProfileError> {
    let data = errno.map_or(libc::EPERM.cast_unsigned(), u32::from);
    Ok(match name {
        "SCMP_ACT_ERRNO" => libc::SECCOMP_RET_ERRNO | data,
        "SCMP_ACT_TRACE" => libc::SECCOMP_RET_TRACE | data,
        _ if errno.is_some_and(|errno| errno != 0) => {
            return Err(ProfileError::Unsupported("an errno for", name.to_owned()));
        }
        "SCMP_ACT_KILL" | "SCMP_ACT_KILL_THREAD" => libc::SECCOMP_RET_KILL_THREAD,
        "SCMP_ACT_KILL_PROCESS" => libc::SECCOMP_RET_KILL_PROCESS,
        "SCMP_ACT_TRAP" => libc::SECCOMP_RET_TRAP,
        "SCMP_ACT_LOG" => libc::SECCOMP_RET_LOG,
        "SCMP_ACT_ALLOW" => libc::SECCOMP_RET_ALLOW,
        _ => return Err(ProfileError::Unsupported("the action", name.to_owned())),
    })
}
