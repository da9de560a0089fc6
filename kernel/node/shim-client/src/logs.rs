//! Reads containers' logs: files in the CRI format, with rotated files beside the current one.
use bytes::Bytes;
use jiff::Timestamp;
use sampan_api::{ApiError, log_filter::LogFilter};
use std::{
    collections::VecDeque,
    fs::{self, File},
    io::{self, BufRead, BufReader, Read, Seek, SeekFrom},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::sync::mpsc;

/// Size limit of a line, in bytes. The shim splits lines long before this.
const MAX_LINE: u64 = 1 << 20;
/// Size of a chunk that is read or sent at once, in bytes.
const CHUNK_SIZE: usize = 128 << 10;
/// Estimated size of a line in a file, in bytes.
const USUAL_LINE: usize = 256;
/// Polling interval of a log that is followed.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(50);

/// Which part of a log to read.
#[derive(Clone, Debug, Default)]
pub struct LogOptions {
    /// Only this many lines from the end.
    pub tail: Option<usize>,
    /// Prefix each line with its time.
    pub timestamps: bool,
    /// Only lines since this time.
    pub since: Option<Timestamp>,
    /// Of these lines, [`send`] sends only those that contain this text.
    pub grep: String,
}

/// Receives output. Returns false to stop.
type Sink<'a> = &'a mut dyn FnMut(Bytes) -> bool;

/// A log that is being read.
#[derive(Debug)]
pub struct Reader {
    path: PathBuf,
    /// The current file, positioned after the last complete read.
    newest: Option<BufReader<File>>,
    /// The line that is being read. At the end of the file it may be incomplete.
    partial: Vec<u8>,
    wanted: LogOptions,
    /// Whether the last output did not end its line.
    mid_line: bool,
}

impl Reader {
    pub fn new(path: PathBuf, wanted: LogOptions) -> Self {
        Reader {
            path,
            newest: None,
            partial: Vec::new(),
            wanted,
            mid_line: false,
        }
    }

    /// Reads everything so far, from the oldest file on. Returns false if the receiver stopped.
    pub fn read_all(&mut self, sink: Sink<'_>) -> io::Result<bool> {
        let mut files = Vec::from_iter(files(&self.path)?.into_iter().map(buffered));
        let mut out = Vec::new();
        let mut open = true;
        if let Some(tail) = self.wanted.tail {
            for text in self.last_lines(&mut files, tail)? {
                out.extend_from_slice(&text);
                open = open && flush_if_full(&mut out, sink);
            }
        } else {
            for reader in &mut files {
                while open && self.read_line(reader, &mut out)? {
                    open = flush_if_full(&mut out, sink);
                }
            }
        }
        self.newest = files.pop();
        Ok(open && flush(&mut out, sink))
    }

    /// Returns the last `tail` lines. It reads ever more of the log's end, until that has enough of them.
    fn last_lines(&mut self, files: &mut [BufReader<File>], tail: usize) -> io::Result<VecDeque<Vec<u8>>> {
        let mut bytes = tail.saturating_mul(USUAL_LINE).max(CHUNK_SIZE) as u64;
        loop {
            let first = seek_from_end(files, bytes)?;
            self.partial.clear();
            self.mid_line = false;

            // The first line may lack its start, so one more is needed.
            let mut lines = VecDeque::new();
            let mut text = Vec::new();
            for reader in &mut files[first.unwrap_or(0)..] {
                while self.read_line(reader, &mut text)? {
                    if !text.is_empty() {
                        keep_last(&mut lines, std::mem::take(&mut text), tail.saturating_add(1));
                    }
                }
            }

            if lines.len() > tail {
                lines.pop_front();
                return Ok(lines);
            }
            if first.is_none() {
                return Ok(lines);
            }
            bytes = bytes.saturating_mul(4);
        }
    }

    /// Reads what was written since the last call. Returns false if the receiver stopped.
    pub fn read_more(&mut self, sink: Sink<'_>) -> io::Result<bool> {
        let mut out = Vec::new();
        loop {
            if self.newest.is_none() {
                self.newest = open(&self.path)?.map(buffered);
            }
            let Some(mut reader) = self.newest.take() else {
                return Ok(flush(&mut out, sink));
            };
            // Check this before reading, so that everything written before the rotation is read.
            let is_rotated = is_rotated(&reader, &self.path)?;
            while self.read_line(&mut reader, &mut out)? {
                if !flush_if_full(&mut out, sink) {
                    return Ok(false);
                }
            }
            if !is_rotated {
                self.newest = Some(reader);
                return Ok(flush(&mut out, sink));
            }
            // A slow receiver may be several files behind. If its file is gone, all others are newer.
            let read = identity(reader.get_ref())?;
            let mut files = files(&self.path)?;
            let at = files.iter().position(|file| identity(file).ok() == Some(read));
            if at.is_none() {
                self.note_gap(reader.get_ref(), &mut out)?;
            }
            self.newest = files.drain(at.map_or(0, |at| at + 1)..).next().map(buffered);
        }
    }

    /// Adds a line that tells of a gap after a removed file. Nothing shows whether the files after it were removed too.
    fn note_gap(&mut self, removed: &File, out: &mut Vec<u8>) -> io::Result<()> {
        self.partial.clear();
        if std::mem::take(&mut self.mid_line) {
            out.push(b'\n');
        }

        if self.wanted.timestamps {
            let time = Timestamp::try_from(removed.metadata()?.modified()?).map_err(io::Error::other)?;
            out.extend_from_slice(format!("{time:.9} ").as_bytes());
        }

        // With the searched text in it, the line passes the filter.
        let lines = match self.wanted.grep.as_str() {
            "" => "lines".to_owned(),
            text => format!("lines with \"{text}\""),
        };
        let note = format!("[{lines} may be missing here: the log was rotated faster than it was read]\n");
        out.extend_from_slice(note.as_bytes());
        Ok(())
    }

    /// Adds the text of the next complete line to `out`. Returns false if there is none yet.
    fn read_line(&mut self, reader: &mut BufReader<File>, out: &mut Vec<u8>) -> io::Result<bool> {
        let room = MAX_LINE.saturating_sub(self.partial.len() as u64).max(1);
        reader.by_ref().take(room).read_until(b'\n', &mut self.partial)?;
        let is_whole = self.partial.last() == Some(&b'\n') || self.partial.len() as u64 >= MAX_LINE;
        if is_whole {
            self.render(out);
            self.partial.clear();
        }
        Ok(is_whole)
    }

    /// Formats the line, such as `2026-03-01T12:00:00.123456789Z stdout F text`, for the user. Returns `None` if it is
    /// filtered out.
    fn render(&mut self, out: &mut Vec<u8>) -> Option<()> {
        let line = self.partial.strip_suffix(b"\n").unwrap_or(&self.partial);
        let mut parts = line.splitn(4, |byte| *byte == b' ');
        let time = parts.next()?;
        let _stream = parts.next()?;
        let tag = parts.next()?;
        let text = parts.next().unwrap_or_default();
        let time = std::str::from_utf8(time).ok()?;
        if let Some(since) = self.wanted.since
            && time.parse::<Timestamp>().is_ok_and(|time| time < since)
        {
            return None;
        }
        if self.wanted.timestamps && !self.mid_line {
            out.extend_from_slice(time.as_bytes());
            out.push(b' ');
        }
        out.extend_from_slice(text);
        // `P`: the next entry continues this line.
        self.mid_line = tag == b"P";
        if !self.mid_line {
            out.push(b'\n');
        }
        Some(())
    }
}

/// Positions the files at the entries within the log's last `bytes`. Returns the index of the file in which these begin, or
/// `None` if they are the whole log.
fn seek_from_end(files: &mut [BufReader<File>], mut bytes: u64) -> io::Result<Option<usize>> {
    for (at, reader) in files.iter_mut().enumerate().rev() {
        let size = reader.get_ref().metadata()?.len();
        reader.seek(SeekFrom::Start(size.saturating_sub(bytes)))?;
        if size > bytes {
            reader.skip_until(b'\n')?;
            return Ok(Some(at));
        }
        bytes -= size;
    }
    Ok(None)
}

/// Keeps the last `tail` lines. A line may consist of several entries.
fn keep_last(lines: &mut VecDeque<Vec<u8>>, text: Vec<u8>, tail: usize) {
    match lines.back_mut() {
        Some(unfinished) if unfinished.last() != Some(&b'\n') => unfinished.extend_from_slice(&text),
        _ => lines.push_back(text),
    }
    while lines.len() > tail {
        lines.pop_front();
    }
}

fn buffered(file: File) -> BufReader<File> {
    BufReader::with_capacity(CHUNK_SIZE / 2, file)
}

fn flush_if_full(out: &mut Vec<u8>, sink: Sink<'_>) -> bool {
    out.len() < CHUNK_SIZE || flush(out, sink)
}

fn flush(out: &mut Vec<u8>, sink: Sink<'_>) -> bool {
    let chunk = Bytes::copy_from_slice(out);
    out.clear();
    chunk.is_empty() || sink(chunk)
}

/// Opens the files of a log, oldest first.
fn files(path: &Path) -> io::Result<Vec<File>> {
    // During a rotation the current file does not exist for a moment.
    let current = open(path)?;
    let newest = current.as_ref().map(identity).transpose()?;
    let entries = path.parent().and_then(|dir| fs::read_dir(dir).ok());
    let beside = entries.into_iter().flatten().flatten().map(|entry| entry.path());
    let mut rotated: Vec<_> = beside.filter(|file| file.file_stem() == path.file_name()).collect();
    // The suffix is a time.
    rotated.sort();
    let mut files = Vec::new();
    for file in rotated {
        let Some(file) = open(&file)? else { continue };
        if Some(identity(&file)?) == newest {
            // The current file was rotated meanwhile.
            break;
        }
        files.push(file);
    }
    files.extend(current);
    Ok(files)
}

/// Returns `None` if there is no such file.
fn open(path: &Path) -> io::Result<Option<File>> {
    match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        file => file.map(Some),
    }
}

/// Returns the device and the inode of a file.
fn identity(file: &File) -> io::Result<(u64, u64)> {
    file.metadata().map(|metadata| (metadata.dev(), metadata.ino()))
}

/// Returns whether the file was rotated, so that `path` is another one.
fn is_rotated(reader: &BufReader<File>, path: &Path) -> io::Result<bool> {
    let here = identity(reader.get_ref())?;
    match fs::metadata(path) {
        Ok(there) => Ok(here != (there.dev(), there.ino())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

/// Sends a log to `sink`. With `follow` it also sends what is written as long as `alive` returns true. Blocks.
pub fn send(
    mut reader: Reader,
    follow: bool,
    alive: impl Fn() -> bool,
    sink: &mpsc::Sender<Result<Bytes, ApiError>>,
) -> io::Result<()> {
    let mut filter = LogFilter::new(&reader.wanted.grep, reader.wanted.timestamps);
    let pass = |chunk: Bytes| !sink.is_closed() && (chunk.is_empty() || sink.blocking_send(Ok(chunk)).is_ok());
    let mut give = |chunk: Bytes| match &mut filter {
        Some(filter) => pass(filter.push(&chunk).into()),
        None => pass(chunk),
    };
    let mut open = reader.read_all(&mut give)?;
    while open && follow && !sink.is_closed() {
        // Check this before reading, so that everything written before the container's end is read.
        let alive = alive();
        open = reader.read_more(&mut give)?;
        if !alive {
            break;
        }
        std::thread::sleep(FOLLOW_INTERVAL);
    }
    if let Some(filter) = filter {
        pass(filter.end().into());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    fn line(second: u32, tag: &str, text: &str) -> String {
        format!("2026-03-01T12:00:{second:02}.000000000Z stdout {tag} {text}\n")
    }

    fn read(path: &Path, wanted: LogOptions) -> String {
        let mut all = Vec::new();
        Reader::new(path.to_owned(), wanted)
            .read_all(&mut |chunk| {
                all.extend_from_slice(&chunk);
                true
            })
            .unwrap();
        String::from_utf8(all).unwrap()
    }

    #[test]
    fn rotated_files_are_one_log() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("0.log");
        fs::write(dir.path().join("0.log.20260301-120001"), line(1, "F", "one")).unwrap();
        fs::write(
            dir.path().join("0.log.20260301-120002"),
            line(2, "P", "tw") + &line(2, "F", "o"),
        )
        .unwrap();
        fs::write(&path, line(3, "F", "three") + &line(4, "F", "")).unwrap();
        assert_eq!(read(&path, LogOptions::default()), "one\ntwo\nthree\n\n");
        assert_eq!(
            read(
                &path,
                LogOptions {
                    tail: Some(3),
                    ..LogOptions::default()
                }
            ),
            "two\nthree\n\n"
        );
        assert_eq!(
            read(
                &path,
                LogOptions {
                    tail: Some(0),
                    ..LogOptions::default()
                }
            ),
            ""
        );
        let stamped = read(
            &path,
            LogOptions {
                timestamps: true,
                tail: Some(3),
                ..LogOptions::default()
            },
        );
        assert!(
            stamped.starts_with("2026-03-01T12:00:02.000000000Z two\n2026-03-01T12:00:03"),
            "{stamped}"
        );
        let since = Some("2026-03-01T12:00:03Z".parse().unwrap());
        assert_eq!(
            read(
                &path,
                LogOptions {
                    since,
                    ..LogOptions::default()
                }
            ),
            "three\n\n"
        );
        assert_eq!(read(&dir.path().join("none.log"), LogOptions::default()), "");
    }

    #[test]
    fn a_tail_has_whole_lines_and_reads_only_the_end() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("0.log");
        let part = "x".repeat(CHUNK_SIZE / 8);
        let long = line(1, "P", &part).repeat(9) + &line(1, "F", "end");
        // A directory cannot be read, so a reader that starts at the oldest file fails.
        fs::create_dir(dir.path().join("0.log.20260301-120000")).unwrap();
        fs::write(dir.path().join("0.log.20260301-120001"), long.repeat(4)).unwrap();
        fs::write(&path, line(2, "F", "last")).unwrap();

        let wanted = LogOptions {
            tail: Some(2),
            ..LogOptions::default()
        };
        assert_eq!(read(&path, wanted), part.repeat(9) + "end\nlast\n");
    }

    #[test]
    fn following_goes_over_rotations_and_waits_for_whole_lines() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("0.log");
        fs::write(&path, line(1, "F", "one")).unwrap();
        let mut all = Vec::new();
        let mut reader = Reader::new(path.clone(), LogOptions::default());
        let more = |reader: &mut Reader, all: &mut Vec<u8>| {
            reader
                .read_more(&mut |chunk| {
                    all.extend_from_slice(&chunk);
                    true
                })
                .unwrap()
        };
        reader
            .read_all(&mut |chunk| {
                all.extend_from_slice(&chunk);
                true
            })
            .unwrap();
        let mut file = fs::OpenOptions::new().append(true).open(&path).unwrap();
        file.write_all(&line(2, "F", "two").as_bytes()[..40]).unwrap();
        more(&mut reader, &mut all);
        assert_eq!(all, b"one\n");
        file.write_all(&line(2, "F", "two").as_bytes()[40..]).unwrap();
        fs::rename(&path, dir.path().join("0.log.20260301-120002")).unwrap();
        fs::write(dir.path().join("0.log.20260301-120003"), line(3, "F", "three")).unwrap();
        fs::write(&path, line(4, "F", "four")).unwrap();
        more(&mut reader, &mut all);
        assert_eq!(all, b"one\ntwo\nthree\nfour\n");
        assert_eq!(read(&path, LogOptions::default()).as_bytes(), all);
    }

    #[test]
    fn a_follower_whose_file_was_removed_is_told_of_the_gap() {
        let note = "may be missing here: the log was rotated faster than it was read]";
        for (grep, expected) in [
            ("", format!("one\ncut\n[lines {note}\nnine\n")),
            ("nine", format!("[lines with \"nine\" {note}\nnine\n")),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("0.log");
            fs::write(&path, line(1, "F", "one") + &line(2, "P", "cut")).unwrap();
            let wanted = LogOptions {
                grep: grep.to_owned(),
                ..LogOptions::default()
            };

            // This is called after the first read.
            let alive = || {
                fs::remove_file(&path).unwrap();
                fs::write(&path, line(9, "F", "nine")).unwrap();
                false
            };
            let (sink, mut chunks) = mpsc::channel(8);
            send(Reader::new(path.clone(), wanted), true, alive, &sink).unwrap();

            let all = Vec::from_iter(std::iter::from_fn(|| chunks.try_recv().ok()).flat_map(Result::unwrap));
            assert_eq!(String::from_utf8(all).unwrap(), expected);
        }
    }

    #[tokio::test]
    async fn a_follower_is_let_go_when_the_container_has_ended() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("0.log");
        fs::write(&path, line(1, "F", "one")).unwrap();
        let (sink, mut lines) = mpsc::channel(8);
        let task =
            sampan_tasks::spawn_blocking(move || send(Reader::new(path, LogOptions::default()), true, || false, &sink));
        assert_eq!(lines.recv().await.unwrap().unwrap(), "one\n");
        assert!(lines.recv().await.is_none());
        task.await.unwrap().unwrap();
    }
}
