//! Reads the files with the counters of cgroups. A scrape reads a thousand of them, and opening one takes longer than reading it.
use rustix::process::{Resource, getrlimit};
use std::{
    collections::HashMap,
    ffi::OsString,
    fs::File,
    os::unix::fs::FileExt,
    path::Path,
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

/// Bytes that are read of a file. The largest, `memory.stat`, has about 2 KiB.
const MAX_FILE: usize = 8 << 10;

/// Limit of the open files. Linux keeps a page for each.
const MAX_OPEN: usize = 2048;

/// Time without a read after which a file is closed.
const MAX_IDLE: Duration = Duration::from_secs(150);

/// The default keeps no file open.
#[derive(Debug, Default)]
pub struct CounterFiles {
    capacity: usize,
    /// By path, with the time of the last read.
    open: Mutex<HashMap<OsString, (File, Instant)>>,
}

impl CounterFiles {
    /// Keeps files open, with at most an eighth of the process's file descriptors.
    pub fn kept_open() -> Self {
        let limit = getrlimit(Resource::Nofile).current;
        let share = limit.and_then(|limit| usize::try_from(limit / 8).ok());
        CounterFiles {
            capacity: share.unwrap_or(MAX_OPEN).min(MAX_OPEN),
            open: Mutex::default(),
        }
    }

    pub(super) fn close_idle(&self) {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        open.retain(|_, (_, used)| now.duration_since(*used) < MAX_IDLE);
    }

    /// Linux returns a whole file in one read.
    fn read(&self, path: &Path, bytes: &mut [u8]) -> Option<usize> {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((file, used)) = open.get_mut(path.as_os_str()) {
            if let Ok(length) = file.read_at(bytes, 0) {
                *used = Instant::now();
                return Some(length);
            }
            // The cgroup was removed. A container that has restarted has a new one of the same name.
            open.remove(path.as_os_str());
        }
        let file = File::open(path).ok()?;
        let length = file.read_at(bytes, 0).ok();
        if open.len() < self.capacity {
            open.insert(path.into(), (file, Instant::now()));
        }
        length
    }

    pub(super) fn parsed<T>(&self, path: &Path, parse: impl FnOnce(&str) -> Option<T>) -> Option<T> {
        let mut bytes = [0; MAX_FILE];
        let length = self.read(path, &mut bytes)?;
        parse(std::str::from_utf8(&bytes[..length]).ok()?)
    }

    pub(super) fn number(&self, path: &Path) -> Option<u64> {
        self.parsed(path, |text| text.trim().parse().ok())
    }

    /// Returns the numbers after these names in a file with one name and one number on each line.
    pub(super) fn fields<const N: usize>(&self, path: &Path, names: [&str; N]) -> [Option<u64>; N] {
        let mut found: [Option<u64>; N] = [None; N];
        self.parsed(path, |text| {
            for (name, number) in text.lines().filter_map(|line| line.split_once(' ')) {
                if let Some(index) = names.iter().position(|wanted| *wanted == name) {
                    found[index] = number.trim().parse().ok();
                }
            }
            Some(())
        });
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn an_open_file_is_read_anew_and_replaced_once_it_fails() {
        let dir = tempfile::tempdir().unwrap();
        let [first, second] = ["first", "second"].map(|name| dir.path().join(name));
        let files = CounterFiles {
            capacity: 1,
            open: Mutex::default(),
        };
        // A directory fails each read, as the file of a removed cgroup does.
        fs::create_dir(&first).unwrap();
        assert_eq!(files.number(&first), None);
        fs::remove_dir(&first).unwrap();
        for (path, number) in [(&first, 10), (&first, 2), (&second, 3)] {
            fs::write(path, number.to_string()).unwrap();
            assert_eq!(files.number(path), Some(number));
        }
        drop(dir);
        files.close_idle();
        assert_eq!([files.number(&first), files.number(&second)], [Some(2), None]);
    }
}
