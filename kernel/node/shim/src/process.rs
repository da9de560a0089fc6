//! Reads `/proc`: the start times of processes, which identify them since pids are reused.
use std::{fs, io, os::fd::OwnedFd};

/// Returns the start time of a process in ticks since boot, and whether it is alive, that is, not a zombie. Returns
/// `None` if there is no such process.
pub fn start_ticks(pid: i32) -> Option<(u64, bool)> {
    parse_stat(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
}

/// Opens a namespace of a process, such as `pid`.
pub fn namespace(process: &str, kind: &str) -> io::Result<OwnedFd> {
    Ok(fs::File::open(format!("/proc/{process}/ns/{kind}"))?.into())
}

/// Returns the address and the length of this process's arguments in its memory: fields 48 and 49 of its `stat`.
pub fn own_arguments() -> Option<(u64, usize)> {
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    let fields = stat.rsplit_once(')')?.1.split_ascii_whitespace().skip(45);
    let mut addresses = fields.map_while(|field| field.parse::<u64>().ok());
    let start = addresses.next()?;
    let end = addresses.next()?;
    Some((start, usize::try_from(end.checked_sub(start)?).ok()?))
}

/// Returns the id of the current boot, or an empty string if the kernel does not provide one.
pub fn boot_id() -> String {
    let id = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    id.trim().to_owned()
}

/// Parses `/proc/<pid>/stat`. Fields are counted from the last parenthesis, because the process name in the second
/// field may contain anything.
fn parse_stat(stat: &str) -> Option<(u64, bool)> {
    let mut fields = stat.rsplit_once(')')?.1.split_ascii_whitespace();
    let state = fields.next()?;
    let ticks = fields.nth(18)?.parse().ok()?;
    Some((ticks, !matches!(state, "Z" | "X")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_with_parentheses_is_parsed() {
        let stat = "7 (a) Z (b) S 1 7 7 0 -1 4194560 1 2 3 4 5 6 7 8 20 0 1 0 4242 99 1";
        assert_eq!(parse_stat(stat), Some((4242, true)));
        assert_eq!(parse_stat(&stat.replace(") S", ") Z")), Some((4242, false)));
        assert_eq!(parse_stat("7 (a"), None);
    }

    #[test]
    fn the_arguments_are_found_in_memory() {
        use std::os::unix::fs::FileExt;
        let (start, length) = own_arguments().unwrap();
        let (memory, mut found) = (fs::File::open("/proc/self/mem").unwrap(), vec![0; length]);
        memory.read_exact_at(&mut found, start).unwrap();
        assert_eq!(found, fs::read("/proc/self/cmdline").unwrap());
    }

    #[test]
    fn this_process_has_a_start() {
        let own = start_ticks(i32::try_from(std::process::id()).unwrap()).unwrap();
        assert!(own.1 && own.0 > 0);
    }
}
