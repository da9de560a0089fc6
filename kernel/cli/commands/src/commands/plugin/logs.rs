//! `plugin logs`: prints what a plugin has logged.
use anyhow::Result;
use clap::Args;
use sampan_api::{
    Reason,
    rpc::{PluginLogLine, PluginLogsRequest},
    time::Timestamp,
};
use sampan_output::terminal;
use sampan_session::{Session, failure};
use std::time::Duration;

/// Interval between two requests with `--follow`.
const INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  sampan plugin logs mine\n  sampan plugin logs -f mine --tail=20\n  sampan plugin logs my-routes --node worker-1"
)]
pub struct LogsArgs {
    /// Name of the plugin
    name: String,
    /// Stream the logs
    #[arg(short = 'f', long)]
    follow: bool,
    /// Number of recent lines to display [default: all]
    #[arg(long, value_name = "LINES")]
    tail: Option<usize>,
    /// Node whose log to print, for a plugin that runs on nodes [default: the only one]
    #[arg(long)]
    node: Option<String>,
}

pub async fn run(args: LogsArgs, session: &Session) -> Result<()> {
    let read = async |after| {
        let name = args.name.clone();
        let node = args.node.clone().unwrap_or_default();
        let request = PluginLogsRequest { name, after, node };
        let call = || async { session.plugins().logs(request.clone()).await };
        session.retry(call).await.map(|response| response.lines)
    };

    let mut lines = read(0).await?;
    let mut last = lines.last().cloned();
    let mut is_away = false;
    lines.drain(..lines.len().saturating_sub(args.tail.unwrap_or(usize::MAX)));

    loop {
        lines
            .iter()
            .for_each(|line| println!("{}", terminal::printable(&text(line))));
        if !args.follow {
            return Ok(());
        }

        terminal::flush();
        tokio::time::sleep(INTERVAL).await;

        // After an outage the log may be a new one, whose numbers begin again.
        let after = last.as_ref().filter(|_| !is_away).map_or(0, |line| line.number);
        lines = match read(after).await {
            Err(error) if matches!(failure::reason(&error), None | Some(Reason::Unavailable)) => {
                if !std::mem::replace(&mut is_away, true) {
                    terminal::warn(&format!("{}; trying again", failure::words(&error)));
                }
                Vec::new()
            }
            found => {
                is_away = false;
                found?
            }
        };

        match keep_new(&mut lines, last.as_ref()) {
            0 => {}
            missed => terminal::warn(&format!("{missed} lines were dropped before they could be read")),
        }
        last = lines.last().cloned().or(last);
    }
}

/// Removes the lines up to the last printed one, and returns how many are missing after it.
fn keep_new(lines: &mut Vec<PluginLogLine>, last: Option<&PluginLogLine>) -> u64 {
    let known = lines.iter().position(|line| Some(line) == last);
    lines.drain(..known.map_or(0, |at| at + 1));
    let expected = last.map_or(0, |line| line.number) + 1;
    lines.first().map_or(0, |line| line.number.saturating_sub(expected))
}

fn text(line: &PluginLogLine) -> String {
    let time = Timestamp::from_millis(line.time_ms);
    format!("{time} {:5} {}", line.level.to_uppercase(), line.message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_followed_line_is_printed_once_or_counted() {
        let line = |number, time_ms| PluginLogLine {
            number,
            time_ms,
            ..PluginLogLine::default()
        };
        let new = |mut lines: Vec<_>| (keep_new(&mut lines, Some(&line(2, 0))), lines.len());
        assert_eq!(new(vec![line(1, 0), line(2, 0), line(3, 0)]), (0, 1));
        assert_eq!(new(vec![line(1, 9), line(2, 9), line(3, 9)]), (0, 3), "a new log");
        assert_eq!(new(vec![line(10, 0)]), (7, 1));
    }

    #[test]
    fn a_line_has_its_time_and_level() {
        let line = PluginLogLine {
            number: 1,
            time_ms: 1_772_366_400_123,
            level: "info".to_owned(),
            message: "mirrored 3 objects".to_owned(),
        };
        assert_eq!(text(&line), "2026-03-01T12:00:00Z INFO  mirrored 3 objects");
    }
}
