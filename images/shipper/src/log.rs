//! Reads the log of one run of a container over its rotations, and joins the parts of lines.
//!
//! Each file stays open from its discovery until it is read, so its lines can be sent or counted after its removal.
use crate::{
    cri::{self, Record},
    line::{Line, MAX_LINE},
    state::{Counts, Position, Progress},
    traces::Traces,
};
use std::{
    collections::VecDeque,
    fs::File,
    hash::Hasher,
    io::{self, Read, Seek, SeekFrom},
};

/// Bytes of one read. No record is as long.
pub const CHUNK: usize = 64 << 10;

/// The most bytes of a file's first record that identify it.
const FINGERPRINT: usize = 1024;

/// Nanoseconds by which the time of a line may be moved, to make it later than that of the line before.
const MAX_SHIFT: u64 = 1_000_000;

/// An open file of a log.
pub struct Segment {
    file: File,
    id: u64,
    /// Of the next record to read.
    offset: u64,
    /// For each stream, the offset before which an earlier shipper has sent its records.
    sent: [u64; 2],
    /// Its size, once the node has removed it or handed it over.
    removed: Option<u64>,
}

impl Segment {
    pub fn new(file: File, id: u64) -> Segment {
        Segment {
            file,
            id,
            offset: 0,
            sent: [0; 2],
            removed: None,
        }
    }

    pub fn mark_removed(&mut self) {
        self.removed = Some(self.file.metadata().map_or(0, |file| file.len()));
    }
}

/// Returns the id of a file of the log `name`. None: it has no whole record yet.
pub fn identify(file: &mut File, name: &str) -> io::Result<Option<u64>> {
    let mut buffer = [0; FINGERPRINT];
    let start = read_at(file, 0, &mut buffer)?;
    let end = memchr::memchr(b'\n', start).or((start.len() == FINGERPRINT).then_some(FINGERPRINT));
    Ok(end.map(|end| fingerprint(name, &start[..end])))
}

/// The standard hashers may change with the compiler, and positions must not.
fn fingerprint(name: &str, first_record: &[u8]) -> u64 {
    let mut hasher = fnv::FnvHasher::default();
    hasher.write(name.as_bytes());
    hasher.write(first_record);
    hasher.finish()
}

/// Fills the buffer, unless the file ends before.
fn read_at<'a>(file: &mut File, offset: u64, buffer: &'a mut [u8]) -> io::Result<&'a [u8]> {
    file.seek(SeekFrom::Start(offset))?;
    let mut filled = 0;
    while filled < buffer.len() {
        match file.read(&mut buffer[filled..])? {
            0 => break,
            read => filled += read,
        }
    }
    Ok(&buffer[..filled])
}

/// The parts of a line so far.
struct Incomplete {
    time: Vec<u8>,
    nanos: u64,
    text: Vec<u8>,
    first: Position,
    last: Position,
    /// Its last part is full, so the output has not ended there.
    is_continued: bool,
}

/// Makes lines of records.
#[derive(Default)]
struct Joiner {
    incomplete: [Option<Incomplete>; 2],
    /// The first bytes of a character at which a long line was split.
    carried: [Vec<u8>; 2],
    /// The time of the last line.
    nanos: u64,
    traces: Traces,
}

impl Joiner {
    fn push(&mut self, record: &Record<'_>, position: Position, take: &mut impl FnMut(&Line<'_>)) {
        let stream = record.stream;
        if !record.is_partial && self.incomplete[stream].is_none() && self.carried[stream].is_empty() {
            let line = Line {
                time: record.time,
                nanos: self.distinct(record.nanos),
                stream,
                text: record.text,
                first: position,
                position,
                lines: 1,
            };
            return self.traces.push(&line, take);
        }
        let line = self.incomplete[stream].get_or_insert_with(|| Incomplete {
            time: record.time.to_vec(),
            nanos: record.nanos,
            text: std::mem::take(&mut self.carried[stream]),
            first: position,
            last: position,
            is_continued: false,
        });
        line.text.extend_from_slice(record.text);
        line.last = position;
        line.is_continued = record.is_partial && record.text.len().is_multiple_of(cri::PART);
        if !record.is_partial || line.text.len() >= MAX_LINE {
            self.end(stream, take);
        }
    }

    fn end(&mut self, stream: usize, take: &mut impl FnMut(&Line<'_>)) {
        if let Some(mut line) = self.incomplete[stream].take() {
            if line.is_continued {
                let end = line.text[line.text.len().saturating_sub(3)..].utf8_chunks().last();
                let whole = line.text.len() - end.map_or(0, |chunk| chunk.invalid().len());
                self.carried[stream] = line.text.split_off(whole);
            }
            let line = Line {
                time: &line.time,
                nanos: self.distinct(line.nanos),
                stream,
                text: &line.text,
                first: line.first,
                position: line.last,
                lines: 1,
            };
            self.traces.push(&line, take);
        }
    }

    /// Notes a record that was sent while the other stream had an open trace, so that no later line gets its time.
    fn skip(&mut self, record: &Record<'_>) {
        if self.traces.is_enabled && !record.is_partial {
            self.distinct(record.nanos);
        }
    }

    fn distinct(&mut self, nanos: u64) -> u64 {
        let is_behind = self.nanos.checked_sub(nanos).is_some_and(|by| by < MAX_SHIFT);
        self.nanos = if is_behind { self.nanos.saturating_add(1) } else { nanos };
        self.nanos
    }
}

#[derive(Default)]
pub struct Log {
    /// The oldest first. The last one stays when it is read, since it may grow.
    segments: VecDeque<Segment>,
    /// The newest file, while it has no record to identify it by.
    empty: Option<File>,
    joiner: Joiner,
    /// That of an earlier shipper, until the files are found.
    resume: Option<Progress>,
    /// Calls of `read` in a row that found nothing new.
    idle: u32,
}

impl Log {
    pub fn new(resume: Option<Progress>, joins_traces: bool) -> Log {
        let mut log = Log {
            resume,
            ..Log::default()
        };
        log.joiner.traces.is_enabled = joins_traces;
        log
    }

    /// Closes the files of a log that has ended.
    pub fn reset(&mut self) {
        *self = Log::new(None, self.joiner.traces.is_enabled);
    }

    /// Takes up the file that was empty, if it has a record now. The node may have removed it since.
    pub fn check_empty(&mut self, name: &str) -> io::Result<()> {
        if let Some(file) = &mut self.empty
            && let Some(id) = identify(file, name)?
        {
            self.segments
                .extend(self.empty.take().map(|file| Segment::new(file, id)));
        }
        Ok(())
    }

    /// Returns true if a file is still to be read, may grow, or has lines of a trace that is not passed on.
    pub fn needs(&self, id: u64) -> bool {
        let mut open = self.joiner.traces.open.iter().flatten();
        self.segments.iter().any(|segment| segment.id == id) || open.any(|entry| entry.first.file == id)
    }

    /// Takes the files that the log has now, the oldest first. Returns true if some may have been missed.
    pub fn update(&mut self, mut files: Vec<Segment>, empty: Option<File>) -> bool {
        self.empty = empty;
        let index = |files: &[Segment], id: u64| files.iter().position(|file| file.id == id);
        for segment in &mut self.segments {
            if segment.removed.is_none() && index(&files, segment.id).is_none_or(|found| files[found].removed.is_some())
            {
                segment.mark_removed();
            }
        }

        let mut has_gap = false;
        if let Some(progress) = self.resume.take() {
            self.joiner.nanos = progress.nanos;
            for (stream, next) in progress.next.into_iter().enumerate() {
                let Some(found) = index(&files, next.file) else {
                    has_gap = true;
                    continue;
                };
                for file in &mut files[..found] {
                    file.sent[stream] = u64::MAX;
                }
                files[found].sent[stream] = next.offset;
            }
            files.retain(|file| file.sent != [u64::MAX; 2]);
            for file in &mut files {
                file.offset = file.sent[0].min(file.sent[1]);
            }
        } else if let Some(last) = self.segments.back() {
            match index(&files, last.id) {
                Some(found) => files = files.split_off(found + 1),
                // Nodes remove the oldest file first, so all of these are newer.
                None => has_gap = !files.is_empty(),
            }
        }

        self.segments.extend(files);
        has_gap
    }

    /// Returns false if `read` and `flush` have nothing to pass on.
    pub fn has_input(&self) -> bool {
        let has_grown = |last: &Segment| !last.file.metadata().is_ok_and(|file| file.len() <= last.offset);
        self.segments.len() > 1 || self.incomplete_bytes() > 0 || self.segments.back().is_some_and(has_grown)
    }

    /// Passes on the lines of at most one chunk, until `take` returns false. Returns false at the end of what is written.
    pub fn read(
        &mut self,
        buffer: &mut [u8],
        counts: &mut Counts,
        take: &mut impl FnMut(&Line<'_>) -> bool,
    ) -> io::Result<bool> {
        let is_rotated = self.segments.len() > 1;
        let Some(segment) = self.segments.front_mut() else {
            return Ok(false);
        };
        let chunk = read_at(&mut segment.file, segment.offset, buffer)?;

        let mut start = 0;
        let mut wants_more = true;
        for end in memchr::memchr_iter(b'\n', chunk) {
            let position = Position {
                file: segment.id,
                offset: segment.offset + start as u64,
            };
            match cri::parse(&chunk[start..end]) {
                Some(record) if position.offset < segment.sent[record.stream] => self.joiner.skip(&record),
                Some(record) => self.joiner.push(&record, position, &mut |line| wants_more = take(line)),
                None => counts.malformed += 1,
            }
            start = end + 1;
            if !wants_more {
                break;
            }
        }

        let gets_no_end = chunk.len() == CHUNK || is_rotated || segment.removed.is_some();
        if start == 0 && gets_no_end && !chunk.is_empty() {
            counts.malformed += 1;
            start = chunk.len();
        }
        segment.offset += start as u64;

        if start == 0 && is_rotated {
            self.segments.pop_front();
        } else if start == 0 {
            self.idle = self.idle.saturating_add(1);
            return Ok(false);
        }
        self.idle = 0;
        Ok(true)
    }

    /// Passes on the lines and traces that have no end. Unless `all` is set, only those at which the output has ended: their last
    /// part is short, and nothing has followed for a while.
    pub fn flush(&mut self, all: bool, take: &mut impl FnMut(&Line<'_>)) {
        for stream in 0..cri::STREAMS.len() {
            let is_short = |line: &Incomplete| !line.is_continued;
            if all || (self.idle > 2 && self.joiner.incomplete[stream].as_ref().is_some_and(is_short)) {
                self.joiner.end(stream, take);
            }
            if all || self.idle > 2 {
                self.joiner.traces.end(stream, take);
            }
        }
    }

    pub fn incomplete_bytes(&self) -> usize {
        let lines = self.joiner.incomplete.iter().flatten();
        lines.map(|line| line.text.len()).sum::<usize>() + self.joiner.traces.bytes()
    }

    /// Returns the unread bytes of removed files.
    pub fn removed_bytes(&self) -> u64 {
        let unread = |segment: &Segment| Some(segment.removed?.saturating_sub(segment.offset));
        self.segments.iter().filter_map(unread).sum()
    }

    /// Returns where the next shipper continues, once all lines that were passed on are sent.
    pub fn progress(&self) -> Option<Progress> {
        let open = &self.joiner.traces.open;
        let next = |stream: usize| {
            if let Some(entry) = &open[stream] {
                return Some(entry.first);
            }
            if let Some(line) = &self.joiner.incomplete[stream] {
                return Some(line.first);
            }
            let segment = self.segments.iter().find(|segment| segment.sent[stream] != u64::MAX)?;
            Some(Position {
                file: segment.id,
                offset: segment.offset.max(segment.sent[stream]),
            })
        };
        // The next shipper gives the lines that it reads again the same times.
        let before_open = open.iter().flatten().map(|entry| entry.nanos.saturating_sub(1));
        let nanos = before_open.min().unwrap_or(self.joiner.nanos);
        let next = next(0).zip(next(1)).map(|(out, err)| [out, err]);
        self.resume.or(next.map(|next| Progress { next, nanos }))
    }
}
