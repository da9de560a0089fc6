//! Gives each pod with a user namespace a range of the node's user and group ids.
//!
//! A file in the pod's directory is the only record of its range, so the range outlasts the agent and not the pod.
use crate::protocol::IDS_PER_POD;
use sampan_atomic_file::{Fsync, ignoring};
use std::{
    fs,
    hash::{BuildHasher, RandomState},
    io::{self, ErrorKind},
    ops::Range,
    path::{Path, PathBuf},
};

const FILE: &str = "ids";

/// The user whose subordinate ids are those for pods, as in Kubernetes.
const OWNER: &str = "kubelet";

const SIZE: u64 = IDS_PER_POD as u64;

/// The ids for pods if [`OWNER`] has none. Some programs and file systems take higher ones for negative.
const DEFAULT_POOL: Range<u64> = SIZE..1 << 31;

/// Why a pod gets no range.
#[derive(Debug, thiserror::Error)]
pub enum RangeError {
    /// A file cannot be read or written.
    #[error("{}: {}", .0.display(), .1)]
    Io(PathBuf, io::Error),
    /// The subordinate ids break the kubelet's rules.
    #[error(
        "/etc/subuid and /etc/subgid need the same single line for {OWNER}, with positive multiples of {SIZE}, as in \
         \"{OWNER}:65536:7208960\""
    )]
    InvalidPool,
    /// Other pods or users have all ranges.
    #[error(
        "no range of {0} user ids is free: give {OWNER} more in /etc/subuid and /etc/subgid, or lower --ids-per-pod"
    )]
    Exhausted(u32),
}

/// Returns the first of `count` ids for the pod in `pods/UID`: the one that it had, or a free one. `etc` has `subuid`. Blocks.
///
/// # Errors
/// See [`RangeError`].
pub fn claim(pods: &Path, uid: &str, count: u32, etc: &Path) -> Result<u32, RangeError> {
    let failed = |error| RangeError::Io(pods.to_owned(), error);
    let lock = fs::File::open(pods).map_err(failed)?;
    lock.lock().map_err(failed)?;

    let mut before = None;
    let mut taken = Vec::<Range<u64>>::new();
    for entry in fs::read_dir(pods).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        // A power failure may empty the file, but it also ends the pod's processes. No file of a volume has these ids.
        let range = parse_range(&read(&entry.path().join(FILE))?);
        if entry.file_name() == uid {
            before = range.map(|range| range.start);
        } else {
            taken.extend(range);
        }
    }

    let Pool { ids, reserved } = Pool::read(etc)?;
    let size = u64::from(count);
    let is_free = |first: &u64| {
        let overlaps = |other: &Range<u64>| other.start < first + size && *first < other.end;
        ids.contains(first) && first + size <= ids.end && !reserved.iter().chain(&taken).any(overlaps)
    };

    let ranges = (ids.end - ids.start) / size;
    // A random start keeps the pods of several nodes on one machine apart, almost always.
    let start = RandomState::new().hash_one(uid) % SIZE;
    let all = (0..ranges).map(|step| ids.start + (start + step) % ranges * size);
    let first = before.into_iter().chain(all).find(is_free);
    let first = first
        .and_then(|first| u32::try_from(first).ok())
        .ok_or(RangeError::Exhausted(count))?;

    let file = pods.join(uid).join(FILE);
    sampan_atomic_file::write(
        &file,
        &file.with_extension("new"),
        format!("{first}:{count}").as_bytes(),
        Fsync::Nothing,
    )
    .map_err(|error| RangeError::Io(file, error))?;
    Ok(first)
}

/// Frees the range of the pod with this directory, if it has one. Its processes must have ended.
///
/// # Errors
/// If the file cannot be removed.
pub fn release(pod: &Path) -> io::Result<()> {
    ignoring(ErrorKind::NotFound, fs::remove_file(pod.join(FILE)))
}

/// The ids for pods.
struct Pool {
    ids: Range<u64>,
    /// The subordinate ids of other users, who could otherwise become a pod's users.
    reserved: Vec<Range<u64>>,
}

impl Pool {
    fn read(etc: &Path) -> Result<Pool, RangeError> {
        let passwd = read(&etc.join("passwd"))?;
        let entry = passwd.lines().find(|line| line.split(':').next() == Some(OWNER));
        let number = entry.and_then(|line| line.split(':').nth(2));
        let mut own = [Vec::new(), Vec::new()];
        let mut reserved = Vec::new();
        for (name, own) in ["subuid", "subgid"].into_iter().zip(&mut own) {
            let text = read(&etc.join(name))?;
            let lines = text.trim_start_matches('\u{feff}').lines();
            for (user, ids) in lines.filter_map(|line| line.trim().split_once(':')) {
                if user == OWNER || Some(user) == number {
                    own.push(parse_range(ids).ok_or(RangeError::InvalidPool)?);
                } else if !user.starts_with('#') {
                    reserved.extend(parse_range(ids));
                }
            }
        }
        let is_aligned = |id: u64| id > 0 && id.is_multiple_of(SIZE);
        let ids = match (&own[0][..], &own[1][..]) {
            ([], []) => DEFAULT_POOL,
            ([ids], [groups]) if ids == groups && is_aligned(ids.start) && is_aligned(ids.end) => {
                // The last range has the id -1, which no map may have.
                ids.start..ids.end.min((1 << 32) - SIZE)
            }
            _ => return Err(RangeError::InvalidPool),
        };
        Ok(Pool { ids, reserved })
    }
}

/// Parses `FIRST:COUNT`.
fn parse_range(text: &str) -> Option<Range<u64>> {
    let number = |text: &str| text.parse::<u32>().ok().map(u64::from);
    let (first, count) = text.split_once(':')?;
    Some(number(first)?..number(first)? + number(count)?)
}

/// Returns the text of a file, which is empty for a missing one.
fn read(path: &Path) -> Result<String, RangeError> {
    match fs::read(path) {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(String::new()),
        Err(error) => Err(RangeError::Io(path.to_owned(), error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The pod gets 65,536 ids for each letter of its uid.
    fn claim_with(dir: &Path, uid: &str, [users, groups]: [&str; 2]) -> Result<u32, RangeError> {
        for (name, text) in [
            ("subuid", users),
            ("subgid", groups),
            ("passwd", "kubelet:x:990:990::/:"),
        ] {
            fs::write(dir.join(name), text).unwrap();
        }
        fs::create_dir_all(dir.join(uid)).unwrap();
        claim(dir, uid, IDS_PER_POD * uid.len() as u32, dir)
    }

    #[test]
    fn ranges_of_different_sizes_do_not_overlap() {
        let dir = tempfile::tempdir().unwrap();
        let of = |uid: &str| claim_with(dir.path(), uid, ["kubelet:65536:196608"; 2]).ok();
        assert_eq!(
            ["aa", "bb", "c", "d"].map(of),
            [Some(1 << 16), None, Some(3 << 16), None]
        );
    }

    #[test]
    fn a_range_belongs_to_one_pod_until_that_is_gone() {
        let dir = tempfile::tempdir().unwrap();
        let lines = ["anna:100000:65536\r\nkubelet:65536:262144\r\n", "990:65536:262144"];
        let of = |uid: &str| claim_with(dir.path(), uid, lines);
        let (a, b) = (of("a").unwrap(), of("b").unwrap());
        assert_eq!((a.min(b), a.max(b)), (3 << 16, 4 << 16));
        assert!(matches!(of("c"), Err(RangeError::Exhausted(_))));
        release(&dir.path().join("a")).unwrap();
        assert_eq!(of("c").unwrap(), a);
        fs::remove_dir_all(dir.path().join("b")).unwrap();
        assert_eq!(of("d").unwrap(), b);
        assert_eq!(claim_with(dir.path(), "d", ["", ""]).unwrap(), b);
    }

    #[test]
    fn subordinate_ids_follow_the_kubelets_rules() {
        let dir = tempfile::tempdir().unwrap();
        for lines in [
            ["kubelet:0:131072"; 2],
            ["kubelet:100000:65536"; 2],
            ["kubelet:65536:70000"; 2],
            ["kubelet:65536:many"; 2],
            ["kubelet:65536:65536\nkubelet:131072:65536"; 2],
            ["kubelet:65536:65536", "kubelet:131072:65536"],
        ] {
            assert!(
                matches!(claim_with(dir.path(), "a", lines), Err(RangeError::InvalidPool)),
                "{lines:?}"
            );
        }
    }
}
