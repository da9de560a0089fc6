//! The log of a plugin. Plugins of all worlds but `filter` may import the interface `logging` of `wit/controller/0.2`.
use parking_lot::Mutex;
use sampan_api::rpc::PluginLogLine;
use std::{
    collections::VecDeque,
    time::{SystemTime, UNIX_EPOCH},
};

mod bindings {
    #![allow(missing_docs, clippy::all, rust_2018_idioms)]
    wasmtime::component::bindgen!({
        inline: "package sampan:logs; world logs { import sampan:controller/logging@0.2.0; }",
        path: ["../../../wit/lifecycle", "../../../wit/controller", "../../../wit/controller/0.2"],
        world: "sampan:logs/logs",
        additional_derives: [PartialEq, Clone],
    });
}

pub(crate) use bindings::sampan::controller0_2_0::logging;

/// How important a line is.
pub use bindings::sampan::controller0_2_0::logging::Level as LogLevel;

/// The name under which a component imports the interface.
pub const LOGGING: &str = "sampan:controller/logging@0.2.0";

/// Limits of the lines of one call, and of the characters of a line.
const MAX_CALL_LINES: usize = 100;
const MAX_LINE: usize = 1024;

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

impl From<LogLine> for PluginLogLine {
    fn from(line: LogLine) -> Self {
        PluginLogLine {
            number: line.number,
            time_ms: line.time_ms,
            level: line.level.name().to_owned(),
            message: line.message,
        }
    }
}

impl LogLevel {
    pub fn name(self) -> &'static str {
        match self {
            LogLevel::Debug => "debug",
            LogLevel::Info => "info",
            LogLevel::Warn => "warn",
            LogLevel::Error => "error",
        }
    }
}

/// The lines of an instance that are not in a log yet.
#[derive(Default)]
pub struct PendingLines {
    lines: Vec<(LogLevel, String)>,
    /// Number of lines beyond the limit.
    dropped: usize,
    /// The last line of the current call if its level is `error`, also beyond the limit.
    pub last_error: Option<String>,
}

impl logging::Host for PendingLines {
    fn log(&mut self, level: LogLevel, message: String) {
        let printable = |c: char| if c.is_control() { ' ' } else { c };
        let message: String = message.chars().take(MAX_LINE).map(printable).collect();
        self.last_error = (level == LogLevel::Error).then(|| message.clone());
        if self.lines.len() < MAX_CALL_LINES {
            self.lines.push((level, message));
        } else {
            self.dropped += 1;
        }
    }
}

impl PendingLines {
    /// Returns the lines that were logged since the last call of this function.
    pub fn take(&mut self) -> Vec<(LogLevel, String)> {
        let mut lines = std::mem::take(&mut self.lines);
        let dropped = std::mem::take(&mut self.dropped);
        if dropped > 0 {
            let words = format!("{dropped} more lines were dropped: {MAX_CALL_LINES} are the limit of a call");
            lines.push((LogLevel::Warn, words));
        }
        lines
    }

    /// Moves the lines to a log, with the current time.
    pub fn flush(&mut self, log: &PluginLog) {
        for (level, message) in self.take() {
            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
            log.push(u64::try_from(now.as_millis()).unwrap_or(u64::MAX), level, message);
        }
    }
}

/// The latest lines of all instances of a plugin, since it was loaded.
#[derive(Debug, Default)]
pub struct PluginLog(Mutex<Lines>);

#[derive(Debug, Default)]
struct Lines {
    kept: VecDeque<LogLine>,
    last: u64,
    /// The current second, and the lines that went to the server's log in it.
    second: u64,
    printed: u32,
}

impl PluginLog {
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
    fn only_the_last_line_of_a_call_counts_as_its_error() {
        use logging::Host;
        let mut pending = PendingLines::default();
        pending.log(LogLevel::Error, "handled".to_owned());
        (0..200).for_each(|_| pending.log(LogLevel::Info, "busy".to_owned()));
        assert_eq!(pending.last_error, None);
        pending.log(LogLevel::Error, "KeyError:\n'zone'".to_owned());
        assert_eq!(pending.last_error.as_deref(), Some("KeyError: 'zone'"));
        let log = PluginLog::default();
        pending.flush(&log);
        assert_eq!(log.after(0).len(), MAX_CALL_LINES + 1);
        assert!(pending.take().is_empty());
    }

    #[test]
    fn the_latest_lines_are_kept_and_few_are_printed() {
        let log = PluginLog::default();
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
