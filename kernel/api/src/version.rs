//! The version of this build, in the forms that clients, servers and nodes report.
use std::sync::OnceLock;

/// The minor version of the release of Kubernetes whose API is served.
pub const KUBERNETES_MINOR: &str = "37";

/// The number of the release.
pub const NUMBER: &str = env!("CARGO_PKG_VERSION");

/// The earliest release whose servers and agents can be in a cluster with this build, as its major and minor number.
pub const OLDEST_PEER: (u32, u32) = (0, 5);

/// The feature level of that release.
pub const OLDEST_PEER_LEVEL: u32 = 13;

/// False for a build without `--release`, which is several times slower.
pub const IS_OPTIMISED: bool = !cfg!(debug_assertions);

static COMMIT: OnceLock<&str> = OnceLock::new();

/// Names the commit of this build. The binary calls it first: with a constant here, each commit would recompile all crates.
pub fn set_commit(commit: &'static str) {
    COMMIT.get_or_init(|| commit);
}

/// Returns the commit of this build. It is empty for a build outside a git repository.
pub fn commit() -> &'static str {
    COMMIT.get().copied().unwrap_or_default()
}

/// Returns the text by which `sampan upgrade` finds the version and the feature level in a binary that it cannot run:
/// `sampan build 0.6.0+15662b83 at level 0014;`, and zeros.
pub const fn stamp(commit: &str) -> [u8; 96] {
    let level = crate::FEATURE_LEVEL;
    let mut digits = *b"0000";
    let mut place = 0;
    while place < digits.len() {
        digits[3 - place] += (level / 10_u32.pow(place as u32) % 10) as u8;
        place += 1;
    }
    let (plus, short): (&[u8], &[u8]) = match commit.as_bytes().split_at_checked(8) {
        Some((short, _)) => (b"+", short),
        None => (b"", b""),
    };
    let parts: [&[u8]; 7] = [
        b"sampan build ",
        NUMBER.as_bytes(),
        plus,
        short,
        b" at level ",
        &digits,
        b";",
    ];

    let mut text = [0; 96];
    let mut length = 0;
    let mut part = 0;
    while part < parts.len() {
        let (_, free) = text.split_at_mut(length);
        free.split_at_mut(parts[part].len()).0.copy_from_slice(parts[part]);
        length += parts[part].len();
        part += 1;
    }
    text
}

/// Returns the number with the commit, as in `0.4.0+15662b83`.
pub fn full() -> String {
    with_commit('+')
}

/// Returns the version of Kubernetes with this build's as its metadata, as in `v1.37.0+sampan-0.4.0-15662b83`.
pub fn kubernetes() -> String {
    format!("v1.{KUBERNETES_MINOR}.0+sampan-{}", with_commit('-'))
}

fn with_commit(separator: char) -> String {
    match commit().get(..8) {
        Some(short) => format!("{NUMBER}{separator}{short}"),
        None => NUMBER.to_owned(),
    }
}
