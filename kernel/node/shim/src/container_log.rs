//! Writes a container's output in the CRI log format: `2016-10-06T00:17:09.669794202Z stdout F line`.
//!
//! The log never blocks a workload: output that cannot be written, for example on a full disk, is dropped and counted,
//! and the pipe is read regardless.
use crate::protocol::Log;
use std::{
    collections::VecDeque,
    fs::{self, DirBuilder, File, OpenOptions},
    io::{self, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::{Path, PathBuf},
    time::{SystemTime, UNIX_EPOCH},
};

/// Limit of a line in bytes. Longer lines are written in parts.
const MAX_PART: usize = 16 << 10;
const MAX_SIZE: u64 = 10 << 20;
const MAX_FILES: u32 = 5;
/// Nanoseconds of a second.
const NANOS: u64 = 1_000_000_000;

/// Returns the current Unix time in nanoseconds.
pub fn now() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| u64::try_from(since.as_nanos()).unwrap_or(u64::MAX))
}

/// A container's log: the current file and the rotated ones.
pub struct LogFile {
    path: PathBuf,
    file: Option<File>,
    size: u64,
    max_size: u64,
    max_files: u32,
    /// The rotated files, oldest first.
    rotated: VecDeque<PathBuf>,
    /// Unix time in the name of the newest of them. Seconds.
    rotated_at: u64,
    /// Bytes lost since the last successful write.
    lost: u64,
}

impl LogFile {
    /// Opens the log for appending, and creates its directory if needed.
    pub fn open(log: &Log) -> io::Result<LogFile> {
        if let Some(parent) = log.path.parent() {
            DirBuilder::new().recursive(true).mode(0o755).create(parent)?;
        }
        let file = open(&log.path)?;
        Ok(LogFile {
            path: log.path.clone(),
            size: file.metadata()?.len(),
            file: Some(file),
            max_size: if log.max_size == 0 { MAX_SIZE } else { log.max_size },
            max_files: if log.max_files == 0 { MAX_FILES } else { log.max_files },
            rotated: VecDeque::new(),
            rotated_at: 0,
            lost: 0,
        })
    }

    /// Tries to write the note of a loss, and returns the lost bytes of which the log still does not tell.
    pub fn note_loss(&mut self) -> u64 {
        self.append(&[]);
        self.lost
    }

    /// Closes the file until the next output.
    pub fn close(&mut self) {
        self.file = None;
    }

    /// Appends whole lines.
    pub fn append(&mut self, lines: &[u8]) {
        if lines.is_empty() && self.lost == 0 {
            return;
        }

        if self.size >= self.max_size {
            self.rotate();
        }
        if self.file.is_none() {
            self.file = open(&self.path).ok();
        }
        let Some(file) = &mut self.file else {
            self.lost += lines.len() as u64;
            return;
        };

        let mut note = Vec::new();
        if self.lost > 0 {
            stamp(now(), &mut note);
            note.extend(
                format!(
                    " stderr F [{} bytes of output were lost: the log could not be written]\n",
                    self.lost
                )
                .bytes(),
            );
        }

        let whole = (note.len() + lines.len()) as u64;
        if file.write_all(&note).and_then(|()| file.write_all(lines)).is_ok() {
            self.size += whole;
            self.lost = 0;
        } else {
            // Truncate a partially written line, so that the next one does not continue it.
            let _ = file.set_len(self.size);
            self.lost += lines.len() as u64;
        }
    }

    /// Renames `log` to `log.YYYYMMDD-HHMMSS`, as the kubelet does, and drops the oldest file.
    fn rotate(&mut self) {
        // The names must differ and sort by age, also within one second and after the clock was set back.
        self.rotated_at = (now() / NANOS).max(self.rotated_at + 1);
        let ([year, month, day], [hour, minute, second]) = date_and_time(self.rotated_at);
        let mut name = self.path.clone().into_os_string();
        name.push(format!(".{year:04}{month:02}{day:02}-{hour:02}{minute:02}{second:02}"));
        if fs::rename(&self.path, &name).is_ok() {
            self.rotated.push_back(name.into());
        }
        if self.rotated.len() >= self.max_files as usize
            && let Some(oldest) = self.rotated.pop_front()
        {
            let _ = fs::remove_file(oldest);
        }
        self.file = open(&self.path).ok();
        self.size = self
            .file
            .as_ref()
            .and_then(|file| file.metadata().ok())
            .map_or(0, |metadata| metadata.len());
    }
}

fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().create(true).append(true).mode(0o640).open(path)
}

/// Splits an output stream into lines.
pub struct Lines {
    stream: &'static str,
    /// The incomplete last line, shorter than [`MAX_PART`].
    begun: Vec<u8>,
}

impl Lines {
    /// Creates the splitter for `stdout` or `stderr`.
    pub fn new(stream: &'static str) -> Lines {
        Lines {
            stream,
            begun: Vec::new(),
        }
    }

    /// Returns the output that waits for the end of its line.
    pub fn incomplete(&self) -> &[u8] {
        &self.begun
    }

    /// Takes output, and appends complete lines, and parts of maximum length, to `out`.
    pub fn push(&mut self, mut data: &[u8], time: u64, out: &mut Vec<u8>) {
        while !data.is_empty() {
            let room = MAX_PART - self.begun.len();
            let window = &data[..data.len().min(room)];
            let Some(end) = window.iter().position(|byte| *byte == b'\n') else {
                self.begun.extend_from_slice(window);
                if self.begun.len() == MAX_PART {
                    self.emit(b'P', time, out);
                }
                data = &data[window.len()..];
                continue;
            };
            self.begun.extend_from_slice(&window[..end]);
            self.emit(b'F', time, out);
            data = &data[end + 1..];
        }
    }

    /// Appends the last line if the stream ended without a newline.
    pub fn end(&mut self, time: u64, out: &mut Vec<u8>) {
        if !self.begun.is_empty() {
            self.emit(b'P', time, out);
        }
    }

    fn emit(&mut self, tag: u8, time: u64, out: &mut Vec<u8>) {
        stamp(time, out);
        out.push(b' ');
        out.extend_from_slice(self.stream.as_bytes());
        out.extend_from_slice(&[b' ', tag, b' ']);
        out.append(&mut self.begun);
        out.push(b'\n');
    }
}

/// Formats a time as `2016-10-06T00:17:09.669794202Z`.
fn stamp(nanos: u64, out: &mut Vec<u8>) {
    let ([year, month, day], [hour, minute, second]) = date_and_time(nanos / NANOS);
    let nanos = nanos % NANOS;
    let _ = write!(
        out,
        "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{nanos:09}Z"
    );
}

/// Converts a Unix time to year, month and day, and to hour, minute and second, in UTC.
fn date_and_time(seconds: u64) -> ([u64; 3], [u64; 3]) {
    let days = seconds / 86_400;
    let second = seconds % 86_400;
    // Days since 1 March of year 0, in eras of 400 years; a year begins in March, so that a leap day is its last.
    let days = days + 719_468;
    let era = days / 146_097;
    let day_of_era = days % 146_097;
    let year_of_era = (day_of_era - day_of_era / 1460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let month = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * month + 2) / 5 + 1;
    let month = if month < 10 { month + 3 } else { month - 9 };
    let year = era * 400 + year_of_era + u64::from(month <= 2);
    ([year, month, day], [second / 3600, second / 60 % 60, second % 60])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stamped(nanos: u64) -> String {
        let mut out = Vec::new();
        stamp(nanos, &mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn times_are_dates() {
        assert_eq!(stamped(0), "1970-01-01T00:00:00.000000000Z");
        assert_eq!(stamped(1_475_713_029_669_794_202), "2016-10-06T00:17:09.669794202Z");
        assert_eq!(stamped(951_782_400_000_000_001), "2000-02-29T00:00:00.000000001Z");
        assert_eq!(stamped(1_735_689_599_999_999_999), "2024-12-31T23:59:59.999999999Z");
    }

    #[test]
    fn lines_are_whole_or_marked() {
        let (mut lines, mut out) = (Lines::new("stdout"), Vec::new());
        lines.push(b"one\ntw", 0, &mut out);
        lines.push(b"o\n\nend", 0, &mut out);
        lines.end(0, &mut out);
        let text = String::from_utf8(out)
            .unwrap()
            .replace("1970-01-01T00:00:00.000000000Z ", "");
        assert_eq!(text, "stdout F one\nstdout F two\nstdout F \nstdout P end\n");
    }

    #[test]
    fn a_long_line_comes_in_parts() {
        let (mut lines, mut out) = (Lines::new("stderr"), Vec::new());
        lines.push(&[b'x'; MAX_PART * 2 + 10], 0, &mut out);
        lines.push(b"\n", 0, &mut out);
        let text = String::from_utf8(out).unwrap();
        let tags: Vec<_> = text
            .lines()
            .map(|line| (line.split(' ').nth(2).unwrap(), line.len() - 40))
            .collect();
        assert_eq!(tags, [("P", MAX_PART), ("P", MAX_PART), ("F", 10)]);
    }

    #[test]
    fn old_files_are_kept_and_the_oldest_goes() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("deep/0.log");
        let mut log = LogFile::open(&Log {
            path: path.clone(),
            max_size: 10,
            max_files: 3,
        })
        .unwrap();
        for number in 0..5 {
            log.append(format!("line number {number}\n").as_bytes());
        }
        let files = fs::read_dir(dir.path().join("deep")).unwrap();
        let mut files: Vec<_> = files.map(|file| file.unwrap().path()).collect();
        files.sort();
        let texts: Vec<_> = files.iter().map(|file| fs::read_to_string(file).unwrap()).collect();
        assert_eq!(texts, ["line number 4\n", "line number 2\n", "line number 3\n"]);
        let suffix = files[1].extension().unwrap().to_str().unwrap();
        assert_eq!(suffix.replace(|c: char| c.is_ascii_digit(), "0"), "00000000-000000");
    }
}
