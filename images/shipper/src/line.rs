//! A line on its way from a file into a batch.
use crate::{cri, state::Position};
use std::fmt;

/// A line that has reached this many bytes ends with its part. Loki takes lines of up to 256 kB.
pub const MAX_LINE: usize = 14 * cri::PART;

/// A whole line, or the lines of a stack trace.
pub struct Line<'a> {
    /// Of its first record, as in the file.
    pub time: &'a [u8],
    /// Unix time. It differs from that of the line before, since Loki takes equal lines of equal time for one.
    pub nanos: u64,
    pub stream: usize,
    pub text: &'a [u8],
    /// Of its first record.
    pub first: Position,
    /// Of its last record. It is the same each time that the line is read.
    pub position: Position,
    /// More than 1 for a stack trace.
    pub lines: usize,
}

/// The id by which a receiver recognizes a line that is sent again.
pub struct Id<'a>(pub &'a Line<'a>);

impl fmt::Display for Id<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Position { file, offset } = self.0.position;
        match self.0.lines {
            1 => write!(f, "{file:x}-{offset:x}"),
            // An earlier shipper may have sent only the last lines of the trace. With their id the others would be lost.
            lines => write!(f, "{file:x}-{offset:x}-{lines:x}"),
        }
    }
}
