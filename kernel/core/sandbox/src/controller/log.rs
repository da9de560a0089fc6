//! The lines that a controller has logged since it was loaded.
use super::additions::sampan::controller0_2_0::logging;
use parking_lot::Mutex;
use std::collections::VecDeque;

/// How important a line is.
pub use logging::Level as LogLevel;

/// Number of lines that are kept.
const MAX_LINES: usize = 1000;

/// Lines within a second that also go to the server's log.
const PRINTED: u32 = 100;

/// A logged line.
#[derive(Clone, Debug)]
pub struct LogLine {
    /// The first line is 1.
    pub number: u64,
    /// In milliseconds since the Unix epoch.
    pub time_ms: u64,
    pub level: LogLevel,
    pub message: String,
}

/// The latest lines of a controller.
#[derive(Debug, Default)]
pub struct ControllerLog(Mutex<Lines>);

#[derive(Debug, Default)]
struct Lines {
    kept: VecDeque<LogLine>,
    last: u64,
    /// The current second, and the lines that went to the server's log in it.
    second: u64,
    printed: u32,
}

impl ControllerLog {
    /// Adds a line. Returns whether it also belongs in the server's log, which a controller must not flood.
    pub fn push(&self, time_ms: u64, level: LogLevel, message: String) -> bool {
        let mut lines = self.0.lock();
        lines.last += 1;
        let line = LogLine {
            number: lines.last,
            time_ms,
            level,
            message,
        };
        if lines.kept.len() >= MAX_LINES {
            lines.kept.pop_front();
        }
        lines.kept.push_back(line);
        if lines.second != time_ms / 1000 {
            (lines.second, lines.printed) = (time_ms / 1000, 0);
        }
        lines.printed += 1;
        lines.printed <= PRINTED
    }

    /// Returns the kept lines after a line number. A number above the last one is from an earlier log, so the caller
    /// gets all lines.
    pub fn after(&self, number: u64) -> Vec<LogLine> {
        let lines = self.0.lock();
        let known = if number > lines.last { 0 } else { number };
        lines.kept.iter().filter(|line| line.number > known).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_lines_are_kept_and_few_are_printed() {
        let log = ControllerLog::default();
        let printed = (0..1500).filter(|number| log.push(7_000, LogLevel::Info, number.to_string()));
        assert_eq!(printed.count(), 100);
        assert!(log.push(8_000, LogLevel::Warn, "next second".to_owned()));
        assert_eq!(log.after(0).len(), MAX_LINES);
        assert_eq!(log.after(9_999).len(), MAX_LINES);
        let last = log.after(1500);
        assert_eq!(
            (last.len(), last[0].number, last[0].message.as_str()),
            (1, 1501, "next second")
        );
    }
}
