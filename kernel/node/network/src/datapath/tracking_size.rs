//! Enlarges Linux's table of tracked connections as kube-proxy does, since a full table drops new connections.
use std::{fs, io, num::NonZero, path::Path, thread};

const FOLDER: &str = "/proc/sys/net/netfilter";
const SIZE: &str = "nf_conntrack_max";
const BUCKETS: &str = "nf_conntrack_buckets";

const PER_PROCESSOR: usize = 32_768;
const MIN_SIZE: usize = 131_072;
const MAX_SIZE: usize = 1_048_576;
const CONNECTIONS_PER_BUCKET: usize = 4;

/// Raises the size, and never lowers it. The settings exist only once a table has loaded connection tracking.
pub(super) fn raise() {
    let processors = thread::available_parallelism().map_or(1, NonZero::get);
    if let Err(error) = raise_in(Path::new(FOLDER), processors) {
        tracing::warn!(%error, "cannot enlarge the table of tracked connections: `sampan doctor` checks its size");
    }
}

fn raise_in(folder: &Path, processors: usize) -> io::Result<()> {
    // The table belongs to the whole machine, so a node in another network namespace leaves it alone. Linux makes this file
    // read-only there, while old versions let every namespace write the size.
    if fs::metadata(folder.join(BUCKETS))?.permissions().readonly() {
        return Ok(());
    }

    let size = (processors * PER_PROCESSOR).clamp(MIN_SIZE, MAX_SIZE);
    for (name, wanted) in [(SIZE, size), (BUCKETS, size / CONNECTIONS_PER_BUCKET)] {
        let path = folder.join(name);
        let present: usize = fs::read_to_string(&path)?.trim().parse().map_err(io::Error::other)?;
        // Linux reads the size 0 as no limit.
        if (1..wanted).contains(&present) {
            fs::write(&path, wanted.to_string())?;
            tracing::info!(
                setting = name,
                from = present,
                to = wanted,
                "enlarged the table of tracked connections"
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    /// Returns the size and the buckets after a start with these.
    fn raised(before: [usize; 2], processors: usize, mode: u32) -> [usize; 2] {
        let folder = tempfile::tempdir().unwrap();
        let paths = [SIZE, BUCKETS].map(|name| folder.path().join(name));
        for (path, value) in paths.iter().zip(before) {
            fs::write(path, format!("{value}\n")).unwrap();
        }
        fs::set_permissions(&paths[1], fs::Permissions::from_mode(mode)).unwrap();

        raise_in(folder.path(), processors).unwrap();
        paths.map(|path| fs::read_to_string(path).unwrap().trim().parse().unwrap())
    }

    #[test]
    fn the_table_grows_with_the_processors_and_never_shrinks() {
        assert_eq!(raised([8192, 8192], 1, 0o644), [131_072, 32_768]);
        assert_eq!(raised([262_144, 262_144], 16, 0o644), [524_288, 262_144]);
        assert_eq!(raised([262_144, 65_536], 256, 0o644), [1_048_576, 262_144]);
        assert_eq!(raised([2_000_000, 500_000], 16, 0o644), [2_000_000, 500_000]);
        assert_eq!(raised([0, 65_536], 2, 0o644), [0, 65_536]);
    }

    #[test]
    fn a_node_in_a_network_namespace_leaves_the_machines_table_alone() {
        assert_eq!(raised([8192, 8192], 16, 0o444), [8192, 8192]);
    }
}
