//! Writes a log to stdout: unchanged, or line by line with a prefix or only since a time.
use anyhow::Result;
use jiff::Timestamp;
use sampan_output::terminal;
use std::io::Write;

/// Longer lines are written in pieces. Bytes.
const LONGEST_LINE: usize = 1 << 20;

/// Writes a log to stdout.
pub struct LogWriter {
    prefix: Option<String>,
    since: Option<SinceFilter>,
    part: Vec<u8>,
}

impl LogWriter {
    pub fn new(prefix: Option<String>, since: Option<SinceFilter>) -> Self {
        LogWriter {
            prefix,
            since,
            part: Vec::new(),
        }
    }

    /// Writes the next piece of the log.
    pub fn write(&mut self, data: &[u8]) -> Result<()> {
        let mut out = std::io::stdout().lock();
        if self.prefix.is_none() && self.since.is_none() {
            out.write_all(data)?;
        } else {
            self.part.extend_from_slice(data);
            self.write_lines(&mut out)?;
        }
        drop(out);
        terminal::flush();
        Ok(())
    }

    /// Writes the complete lines of `part`, and removes them from it.
    fn write_lines(&mut self, out: &mut impl Write) -> Result<()> {
        while let Some(end) = self
            .part
            .iter()
            .position(|byte| *byte == b'\n')
            .map(|end| end + 1)
            .or_else(|| (self.part.len() > LONGEST_LINE).then_some(LONGEST_LINE))
        {
            let line = &self.part[..end];
            let selected = match &mut self.since {
                Some(since) => since.select(line),
                None => Some(line),
            };
            if let Some(line) = selected {
                out.write_all(self.prefix.as_deref().unwrap_or_default().as_bytes())?;
                out.write_all(line)?;
            }
            self.part.drain(..end);
        }
        Ok(())
    }

    /// Writes what is left of the last line.
    pub fn end(mut self) -> Result<()> {
        if !self.part.is_empty() {
            self.part.push(b'\n');
            let rest = std::mem::take(&mut self.part);
            self.write(&rest)?;
        }
        Ok(())
    }
}

/// Selects the lines since a time. Each line must begin with its own.
pub struct SinceFilter {
    since: Timestamp,
    shows_times: bool,
    /// Set within a line that comes in pieces: whether it is selected.
    continues: Option<bool>,
}

impl SinceFilter {
    /// With `shows_times` the times stay in the lines.
    pub fn new(since: Timestamp, shows_times: bool) -> Self {
        SinceFilter {
            since,
            shows_times,
            continues: None,
        }
    }

    /// Returns the text to print of a line, or of a piece of one.
    fn select<'a>(&mut self, piece: &'a [u8]) -> Option<&'a [u8]> {
        let (is_selected, text) = match self.continues {
            Some(is_selected) => (is_selected, piece),
            None => {
                let space = piece.iter().position(|byte| *byte == b' ').unwrap_or_default();
                let time = std::str::from_utf8(&piece[..space]).ok();
                let time = time.and_then(|time| time.parse::<Timestamp>().ok());
                let hidden = if time.is_some() && !self.shows_times {
                    space + 1
                } else {
                    0
                };
                (time.is_none_or(|time| time >= self.since), &piece[hidden..])
            }
        };
        self.continues = (!piece.ends_with(b"\n")).then_some(is_selected);
        is_selected.then_some(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns what is printed of pieces of a log.
    fn printed(prefix: Option<&str>, shows_times: bool, pieces: &[&str]) -> String {
        let since = SinceFilter::new("2026-03-01T12:00:02Z".parse().unwrap(), shows_times);
        let mut lines = LogWriter::new(prefix.map(str::to_owned), Some(since));
        let mut out = Vec::new();
        for piece in pieces {
            lines.part.extend_from_slice(piece.as_bytes());
            lines.write_lines(&mut out).unwrap();
        }
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn lines_are_selected_by_their_times() {
        let log = [
            "2026-03-01T12:00:01.999999999Z one\n2026-03-01T12:",
            "00:02.000000000Z two words\n2026-03-01T12:00:03.5Z \n",
        ];
        assert_eq!(printed(None, false, &log), "two words\n\n");
        assert_eq!(printed(Some("[web] "), false, &log), "[web] two words\n[web] \n");
        let with_times = "2026-03-01T12:00:02.000000000Z two words\n2026-03-01T12:00:03.5Z \n";
        assert_eq!(printed(None, true, &log), with_times);
    }

    #[test]
    fn the_rest_of_a_long_line_belongs_to_it() {
        let long = "x".repeat(LONGEST_LINE);
        let old = format!("2026-03-01T12:00:01Z {long}\n");
        let new = format!("2026-03-01T12:00:02Z {long}\n");
        let [(old, rest_of_old), (new, rest_of_new)] = [&old, &new].map(|line| line.split_at(LONGEST_LINE + 10));
        let all = printed(None, false, &[old, rest_of_old, new, rest_of_new]);
        assert!(all == format!("{long}\n"), "{} bytes", all.len());
    }
}
