//! Unmaps the pages of code and constants that a process has used so far.
//!
//! The start runs much of a large binary (parsers, the compiler of plugins), and the kernel maps sixteen pages around
//! each one touched. Mapped pages count towards this process and are the last to be reclaimed, even if they are never
//! used again.
use std::{fs, io};

/// Releases the pages. Those that are needed again are mapped again.
///
/// # Errors
/// If `/proc` cannot be read.
pub fn release_code() -> io::Result<()> {
    for (start, length) in unmodified_mappings()? {
        // SAFETY: the range is a read-only, unmodified mapping of this process's binary: its pages are read again from
        // the file when they are next needed.
        unsafe { libc::madvise(start as *mut libc::c_void, length, libc::MADV_DONTNEED) };
    }
    Ok(())
}

/// Returns the unmodified mappings of this binary's code and constants, from proc_pid_smaps(5). Pages that the loader
/// has relocated are anonymous or swapped out. (Dirty pages do not count as modified: they may belong to a new binary
/// that is not on disk yet.)
fn unmodified_mappings() -> io::Result<Vec<(usize, usize)>> {
    let binary = std::env::current_exe()?;
    let smaps = fs::read_to_string("/proc/self/smaps")?;
    let mut ranges = Vec::new();
    let mut current = None;
    for line in smaps.lines() {
        if let Some(anonymous) = line.strip_prefix("Anonymous:") {
            current = current.filter(|_| anonymous.trim() == "0 kB");
        } else if let Some(swapped) = line.strip_prefix("Swap:") {
            ranges.extend(current.take().filter(|_| swapped.trim() == "0 kB"));
        } else if !line.split(' ').next().is_some_and(|word| word.ends_with(':')) {
            current = read_only_range(line).filter(|_| line.ends_with(&*binary.to_string_lossy()));
        }
    }
    Ok(ranges)
}

/// Parses `start-end perms offset …` and returns the range if it is readable and not writable.
fn read_only_range(line: &str) -> Option<(usize, usize)> {
    let (range, rest) = line.split_once(' ')?;
    if !rest.starts_with("r-") {
        return None;
    }
    let (start, end) = range.split_once('-')?;
    let start = usize::from_str_radix(start, 16).ok()?;
    let end = usize::from_str_radix(end, 16).ok()?;
    Some((start, end.checked_sub(start)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_code_and_constants_can_still_be_used() {
        static RELOCATED: [&&str; 2] = [&"of", &"them"];
        let ranges = unmodified_mappings().unwrap();
        assert!(
            ranges.len() > 1,
            "this test's own code and constants are mapped: {ranges:?}"
        );
        let own = unmodified_mappings as fn() -> _ as usize;
        let inside = |(start, length): &(usize, usize)| (*start..start + length).contains(&own);
        assert!(ranges.iter().any(inside));
        release_code().unwrap();
        assert_eq!(unmodified_mappings().unwrap(), ranges);
        assert_eq!(std::hint::black_box(RELOCATED).map(|text| text.len()), [2, 4]);
    }
}
