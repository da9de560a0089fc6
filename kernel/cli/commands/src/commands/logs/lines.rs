//! Writes a log to stdout: unchanged, or line by line with a prefix.
use anyhow::Result;
use sampan_output::terminal;
use std::io::{BufWriter, Write};

/// Longer lines are written in pieces. Bytes.
const LONGEST_LINE: usize = 1 << 20;

/// Writes a log to stdout.
pub struct LogWriter {
    prefix: Option<String>,
    part: Vec<u8>,
}

impl LogWriter {
    pub fn new(prefix: Option<String>) -> Self {
        LogWriter {
            prefix,
            part: Vec::new(),
        }
    }

    /// Writes the next piece of the log.
    pub fn write(&mut self, data: &[u8]) -> Result<()> {
        let mut out = std::io::stdout().lock();
        if self.prefix.is_none() {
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
        let prefix = self.prefix.as_deref().unwrap_or_default();
        let mut out = BufWriter::with_capacity(64 << 10, out);
        let mut written = 0;
        for line in self.part.split_inclusive(|byte| *byte == b'\n') {
            if line.ends_with(b"\n") || line.len() > LONGEST_LINE {
                out.write_all(prefix.as_bytes())?;
                out.write_all(line)?;
                written += line.len();
            }
        }
        self.part.drain(..written);
        Ok(out.flush()?)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_that_comes_in_pieces_gets_one_prefix() {
        let (mut lines, mut out) = (LogWriter::new(Some("[web] ".to_owned())), Vec::new());
        for piece in ["one\ntwo ", "words\n\n"] {
            lines.part.extend_from_slice(piece.as_bytes());
            lines.write_lines(&mut out).unwrap();
        }
        assert_eq!(out, b"[web] one\n[web] two words\n[web] \n");
    }
}
