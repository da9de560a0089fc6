//! Checks of the data directory: permissions, free space and disk latency.
use super::Finding;
use rustix::fs::{Access, StatVfsMountFlags};
use sampan_agent::pressure::Thresholds;
use sampan_output::progress::size;
use std::{
    io::Write,
    os::unix::fs::{MetadataExt, PermissionsExt},
    path::Path,
    time::{Duration, Instant},
};

/// Recommended free space for images and logs. Bytes.
const MIN_FREE_BYTES: u64 = 2 << 30;

/// Number of measured syncs.
const SYNCS: usize = 15;

/// Returns the directory itself, or its nearest existing parent.
pub fn existing(data: &Path) -> &Path {
    data.ancestors().find(|path| path.exists()).unwrap_or(Path::new("/"))
}

pub fn directory(data: &Path) -> Finding {
    let check = "data directory";
    let there = existing(data);
    let shown = data.display();

    if rustix::fs::access(there, Access::WRITE_OK).is_err() {
        return Finding::fail(
            check,
            format!("{} is not writable", there.display()),
            "sudo, or --data-dir DIR",
        );
    }
    let Some(metadata) = there.metadata().ok().filter(std::fs::Metadata::is_dir) else {
        let found = format!("{} is not a directory", there.display());
        return Finding::fail(check, found, "--data-dir DIR");
    };
    if rustix::fs::statvfs(there).is_ok_and(|disk| disk.f_flag.contains(StatVfsMountFlags::NOEXEC)) {
        return Finding::fail(
            check,
            format!("{shown} is mounted noexec: the shims of pods do not start"),
            "mount it without noexec, or --data-dir DIR",
        );
    }

    if there != data {
        return Finding::ok(check, format!("{shown} can be created"));
    }
    if metadata.uid() != rustix::process::geteuid().as_raw() {
        return Finding::fail(
            check,
            format!("{shown} belongs to another user"),
            "run as that user, or --data-dir DIR",
        );
    }

    let mode = metadata.permissions().mode() & 0o7777;
    let change = if mode & 0o077 == 0 {
        ""
    } else {
        "; `sampan up` sets 700"
    };
    Finding::ok(check, format!("{shown} (mode {mode:o}{change})"))
}

pub fn space(data: &Path) -> Finding {
    let check = "disk space";
    match rustix::fs::statvfs(existing(data)) {
        Ok(stat) => {
            let free = stat.f_bavail.saturating_mul(stat.f_frsize);
            let found = format!("{} free", size(free));
            let shortages = Thresholds::default().disk_shortages(existing(data));
            if !shortages.is_empty() {
                let found = format!("{found}; with {} the node evicts pods", shortages.join(" and "));
                Finding::warn(check, found, "make room, or change the thresholds with --eviction-hard")
            } else if free >= MIN_FREE_BYTES {
                Finding::ok(check, found)
            } else {
                Finding::warn(check, found, "at least 2 GiB are recommended for images and logs")
            }
        }
        Err(error) => Finding::warn(check, format!("unknown: {error}"), ""),
    }
}

/// Measures a durable write. Every write of the cluster takes at least this long.
pub fn sync(data: &Path) -> Finding {
    let check = "disk latency";
    match median(existing(data)) {
        Ok(took) => {
            let found = format!("{:.2} ms for a durable write", took.as_secs_f64() * 1000.0);
            match took.as_millis() {
                0..10 => Finding::ok(check, found),
                10..100 => Finding::warn(
                    check,
                    found,
                    "every write of the cluster takes at least this long: use a faster disk, or reduce the load",
                ),
                _ => Finding::warn(
                    check,
                    found,
                    "too slow for a server: choose another disk with --data-dir",
                ),
            }
        }
        Err(error) => Finding::warn(check, format!("not measured: {error}"), ""),
    }
}

fn median(directory: &Path) -> std::io::Result<Duration> {
    // The file has no name, and is removed when it is closed.
    let mut file = tempfile::tempfile_in(directory)?;
    let block = [0_u8; 4096];
    file.write_all(&block)?;
    file.sync_all()?;
    let mut took = Vec::with_capacity(SYNCS);
    for _ in 0..SYNCS {
        let start = Instant::now();
        file.write_all(&block)?;
        file.sync_data()?;
        took.push(start.elapsed());
    }
    took.sort_unstable();
    Ok(took[SYNCS / 2])
}

#[cfg(test)]
mod tests {
    use super::{super::Severity, *};

    #[test]
    fn a_directory_fails_where_up_refuses_it() {
        let dir = tempfile::tempdir().unwrap();
        let severity = |name: &str| directory(&dir.path().join(name)).severity;
        std::fs::write(dir.path().join("file"), "").unwrap();
        assert_eq!(["file", "file/data"].map(severity), [Severity::Fail; 2]);
        std::fs::create_dir(dir.path().join("open")).unwrap();
        assert_eq!(["open", "new/data"].map(severity), [Severity::Ok; 2]);
        // Only root can change the owner of a directory.
        if std::os::unix::fs::chown(dir.path().join("open"), Some(4242), None).is_ok() {
            assert_eq!(severity("open"), Severity::Fail);
        }
    }
}
