//! Selects the lines of a log that contain a text. The node applies it, so only those cross the network.

/// How much of a line is searched, and held back until that is known. Bytes.
const MAX_SEARCHED: usize = 1 << 20;

/// Filters a log that arrives in chunks of any size.
#[derive(Debug)]
pub struct LogFilter {
    text: Vec<u8>,
    has_times: bool,
    /// The start of a line that is not searched yet.
    begun: Vec<u8>,
    /// Set within a line whose start was searched: whether it is selected.
    continues: Option<bool>,
}

impl LogFilter {
    /// Returns `None` for an empty text, which all lines contain. With `has_times` each line begins with its time and a
    /// space, which are not searched.
    pub fn new(text: &str, has_times: bool) -> Option<Self> {
        (!text.is_empty()).then(|| LogFilter {
            text: text.as_bytes().to_vec(),
            has_times,
            begun: Vec::new(),
            continues: None,
        })
    }

    /// Takes the next chunk, and returns what is selected.
    pub fn push(&mut self, chunk: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        for piece in chunk.split_inclusive(|byte| *byte == b'\n') {
            match self.continues {
                Some(true) => out.extend_from_slice(piece),
                Some(false) => {}
                None => self.begun.extend_from_slice(piece),
            }
            let ends_line = piece.ends_with(b"\n");
            if self.continues.is_none() && (ends_line || self.begun.len() >= MAX_SEARCHED) {
                let is_selected = self.matches();
                if is_selected {
                    out.extend_from_slice(&self.begun);
                }
                self.begun.clear();
                self.continues = Some(is_selected);
            }
            if ends_line {
                self.continues = None;
            }
        }
        out
    }

    /// Returns a last line without a newline, if it is selected.
    pub fn end(self) -> Vec<u8> {
        if self.matches() { self.begun } else { Vec::new() }
    }

    fn matches(&self) -> bool {
        let line = &self.begun[..self.begun.len().min(MAX_SEARCHED)];
        let space = memchr::memchr(b' ', line).filter(|_| self.has_times);
        memchr::memmem::find(&line[space.map_or(0, |at| at + 1)..], &self.text).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selected(text: &str, has_times: bool, log: &str, chunk_size: usize) -> String {
        let mut filter = LogFilter::new(text, has_times).unwrap();
        let chunks = log.as_bytes().chunks(chunk_size);
        let mut out: Vec<u8> = chunks.flat_map(|chunk| filter.push(chunk)).collect();
        out.extend(filter.end());
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn lines_are_searched_as_a_whole_and_without_their_times() {
        for size in [1, 5, 100] {
            let log = "an error\nfine\n\nerr\nor\nlast error";
            assert_eq!(selected("error", false, log, size), "an error\nlast error");
            let log = "2026-03-01T12:00:01Z one\n2026-03-01T12:00:02Z 12 more\n";
            assert_eq!(selected("12", true, log, size), "2026-03-01T12:00:02Z 12 more\n");
        }
        assert!(LogFilter::new("", false).is_none());
    }

    #[test]
    fn the_start_of_a_long_line_decides_for_all_of_it() {
        let long = "x".repeat(MAX_SEARCHED + 100_000);
        let log = format!("{long} error\nerror {long}\nfine\n");
        for size in [1000, log.len()] {
            assert!(selected("error", false, &log, size) == format!("error {long}\n"));
        }
    }
}
