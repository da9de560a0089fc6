//! Joins the lines of a stack trace. Each line waits for the next of its stream, which may continue it.
//!
//! The texts and times in the file decide where an entry ends, so that a shipper that reads them again makes the same entries.
use crate::{
    line::{Line, MAX_LINE},
    state::Position,
};

/// Limits of an entry: its lines, and the nanoseconds between the first and the last.
const MAX_LINES: usize = 1000;
const MAX_SPAN: u64 = 1_000_000_000;

/// Beginnings of lines that continue any entry. Java, .NET, Node.js, Python, Ruby and Rust indent their frames.
const CONTINUATIONS: [&str; 6] = [
    " ",
    "\t",
    "Caused by:",
    "--- End of ",
    "stack backtrace:",
    "note: run with `RUST_",
];

const TRACEBACK: &str = "Traceback (most recent call last):";
const PYTHON_CHAINS: [&str; 2] = [
    "During handling of the above exception",
    "The above exception was the direct cause",
];
const GO_HEADINGS: [&str; 5] = ["goroutine ", "created by ", "[signal ", "runtime stack:", "..."];

/// The lines without indentation that may follow those of an entry.
#[derive(Clone, Copy)]
enum Expected {
    /// None, and no indented ones either: the entry is a line of JSON.
    End,
    Frames,
    /// The message of a panic in Rust.
    Message,
    /// In Python the exception follows its frames, and may be chained to another traceback.
    Exception,
    Chain,
    Traceback,
    Goroutines,
}

impl Expected {
    fn after_first(text: &[u8]) -> Expected {
        let starts = |start: &str| text.starts_with(start.as_bytes());
        if starts("{") && text.ends_with(b"}") {
            Expected::End
        } else if starts(TRACEBACK) {
            Expected::Exception
        } else if starts("panic: ") || starts("fatal error: ") || (starts("goroutine ") && text.ends_with(b"]:")) {
            Expected::Goroutines
        } else if starts("thread '") && text.ends_with(b":") {
            Expected::Message
        } else {
            Expected::Frames
        }
    }

    /// Returns `None` if a line begins another entry.
    fn after(self, text: &[u8]) -> Option<Expected> {
        let starts = |start: &str| text.starts_with(start.as_bytes());
        match self {
            Expected::End => None,
            Expected::Message => Some(Expected::Frames),
            // Node.js prints an error's properties in braces.
            _ if CONTINUATIONS.into_iter().any(starts) || text == b"}" => Some(self),
            Expected::Exception => Some(Expected::Chain),
            Expected::Chain | Expected::Traceback | Expected::Goroutines if text.is_empty() => Some(self),
            Expected::Chain if PYTHON_CHAINS.into_iter().any(starts) => Some(Expected::Traceback),
            Expected::Traceback if starts(TRACEBACK) => Some(Expected::Exception),
            Expected::Goroutines if GO_HEADINGS.into_iter().any(starts) || is_call(text) => Some(self),
            _ => None,
        }
    }
}

/// Recognizes a frame of Go, such as `main.(*Server).run(0x1, 0x2)`.
fn is_call(text: &[u8]) -> bool {
    text.ends_with(b")") && text.iter().find(|byte| b" (".contains(byte)) == Some(&b'(')
}

/// The lines of an entry so far.
pub struct Entry {
    time: Vec<u8>,
    pub nanos: u64,
    text: Vec<u8>,
    pub first: Position,
    last: Position,
    lines: usize,
    expected: Expected,
}

#[derive(Default)]
pub struct Traces {
    /// False: each line is passed on at once.
    pub is_enabled: bool,
    /// By stream.
    pub open: [Option<Entry>; 2],
}

impl Traces {
    pub fn push(&mut self, line: &Line<'_>, take: &mut impl FnMut(&Line<'_>)) {
        if !self.is_enabled {
            return take(line);
        }

        // The other stream's entry ends too, since the log may never be idle.
        for stream in 0..self.open.len() {
            if self.open[stream]
                .as_ref()
                .is_some_and(|entry| entry.nanos.abs_diff(line.nanos) > MAX_SPAN)
            {
                self.end(stream, take);
            }
        }

        let text = line.text.strip_suffix(b"\r").unwrap_or(line.text);
        if let Some(entry) = &mut self.open[line.stream]
            && entry.lines < MAX_LINES
            && entry.text.len() + line.text.len() < MAX_LINE
            && let Some(expected) = entry.expected.after(text)
        {
            entry.text.push(b'\n');
            entry.text.extend_from_slice(line.text);
            entry.last = line.position;
            entry.lines += 1;
            entry.expected = expected;
            return;
        }

        self.end(line.stream, take);
        self.open[line.stream] = Some(Entry {
            time: line.time.to_vec(),
            nanos: line.nanos,
            text: line.text.to_vec(),
            first: line.first,
            last: line.position,
            lines: 1,
            expected: Expected::after_first(text),
        });
    }

    pub fn end(&mut self, stream: usize, take: &mut impl FnMut(&Line<'_>)) {
        if let Some(entry) = self.open[stream].take() {
            take(&Line {
                time: &entry.time,
                nanos: entry.nanos,
                stream,
                text: &entry.text,
                first: entry.first,
                position: entry.last,
                lines: entry.lines,
            });
        }
    }

    /// Returns the size of the open entries. An empty line has one too.
    pub fn bytes(&self) -> usize {
        self.open.iter().flatten().map(|entry| entry.text.len() + 1).sum()
    }
}
