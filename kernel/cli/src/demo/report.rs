//! Progress of the demo, the table of results, and the verdict.
use comfy_table::{Cell, Color, Table, presets};
use indicatif::{ProgressBar, ProgressStyle};
use std::{
    io::IsTerminal,
    time::{Duration, Instant},
};

/// The points that the demo shows, in their order. Each must be seen or skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Point {
    ClusterStarts,
    ContainerAnswers,
    ComponentAnswers,
    ServiceBalances,
    SleepingPodAnswers,
    JobCompletes,
    NoRequestFails,
    NoPodIsLost,
    NoPodIsBoundTwice,
    PolicyIsSwapped,
    EndlessLoopIsRolledBack,
    PlanForeseesHarm,
    BadReleaseStops,
    DeletionIsUndone,
    NothingIsLeft,
}

/// The result of a point. A point without a result was not reached.
enum Outcome {
    Seen(String),
    NotSeen(String),
    Skipped(String),
}

/// Prints the progress, and collects the results.
pub struct Report {
    outcomes: Vec<(Point, Outcome)>,
    terminal: bool,
    started: Instant,
}

impl Point {
    const ALL: [Point; 15] = [
        Point::ClusterStarts,
        Point::ContainerAnswers,
        Point::ComponentAnswers,
        Point::ServiceBalances,
        Point::SleepingPodAnswers,
        Point::JobCompletes,
        Point::NoRequestFails,
        Point::NoPodIsLost,
        Point::NoPodIsBoundTwice,
        Point::PolicyIsSwapped,
        Point::EndlessLoopIsRolledBack,
        Point::PlanForeseesHarm,
        Point::BadReleaseStops,
        Point::DeletionIsUndone,
        Point::NothingIsLeft,
    ];

    fn text(self) -> &'static str {
        match self {
            Point::ClusterStarts => "a cluster starts",
            Point::ContainerAnswers => "a Deployment of a native container answers",
            Point::ComponentAnswers => "a Deployment of a Wasm HTTP component answers",
            Point::ServiceBalances => "one Service balances a container and a Wasm component",
            Point::SleepingPodAnswers => "a sleeping Wasm component wakes and answers",
            Point::JobCompletes => "a Wasm batch job runs to completion",
            Point::NoRequestFails => "no request fails during swaps and scale-ups",
            Point::NoPodIsLost => "no pod is lost",
            Point::NoPodIsBoundTwice => "no pod is bound twice",
            Point::PolicyIsSwapped => "the scheduler policy is swapped and swapped back",
            Point::EndlessLoopIsRolledBack => "a plugin with an endless loop is rolled back automatically",
            Point::PlanForeseesHarm => "a plan shows what the loss of the node would do",
            Point::BadReleaseStops => "a release that cannot run stops itself",
            Point::DeletionIsUndone => "a deletion is undone",
            Point::NothingIsLeft => "nothing is left on the host",
        }
    }
}

impl Report {
    pub fn new() -> Self {
        Report {
            outcomes: Vec::new(),
            terminal: std::io::stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none(),
            started: Instant::now(),
        }
    }

    /// Starts a step, which is displayed until the returned value is finished.
    pub fn step(&self, what: &str) -> Step {
        let spinner = if self.terminal {
            let spinner = ProgressBar::new_spinner();
            spinner.set_style(
                ProgressStyle::with_template("  {spinner} {msg}").unwrap_or_else(|_| ProgressStyle::default_spinner()),
            );
            spinner.set_message(what.to_owned());
            spinner.enable_steady_tick(Duration::from_millis(80));
            Some(spinner)
        } else {
            None
        };
        Step {
            what: what.to_owned(),
            spinner,
            started: Instant::now(),
        }
    }

    /// Records whether a point was seen, and the details.
    pub fn check(&mut self, point: Point, good: bool, details: impl Into<String>) {
        let outcome = if good { Outcome::Seen } else { Outcome::NotSeen };
        self.outcomes.push((point, outcome(details.into())));
    }

    /// Records why a point is skipped.
    pub fn leave_out(&mut self, point: Point, why: impl Into<String>) {
        self.outcomes.push((point, Outcome::Skipped(why.into())));
    }

    fn outcome(&self, point: Point) -> Option<&Outcome> {
        let (_, outcome) = self.outcomes.iter().find(|(known, _)| *known == point)?;
        Some(outcome)
    }

    /// Returns the points that were neither seen nor skipped, including those that were not reached.
    fn missing(&self) -> Vec<&'static str> {
        let is_missing = |point: &Point| !matches!(self.outcome(*point), Some(Outcome::Seen(_) | Outcome::Skipped(_)));
        Point::ALL.into_iter().filter(is_missing).map(Point::text).collect()
    }

    /// Reports whether every point was either seen or skipped.
    pub fn good(&self) -> bool {
        self.missing().is_empty()
    }

    /// Returns the verdict in a sentence.
    fn verdict(&self) -> String {
        let missing = self.missing();
        if !missing.is_empty() {
            return format!("NOT seen: {}", missing.join("; "));
        }
        let is_skipped = |point: &&Point| matches!(self.outcome(**point), Some(Outcome::Skipped(_)));
        match Point::ALL.iter().filter(is_skipped).count() {
            0 => "All of it was seen".to_owned(),
            skipped => format!("{} points were seen, and {skipped} skipped", Point::ALL.len() - skipped),
        }
    }

    /// Prints the table and the verdict.
    pub fn print(&self) {
        let mut table = Table::new();
        table
            .load_style(presets::UTF8_HORIZONTAL_ONLY)
            .set_header(["", "check", "result"]);
        for point in Point::ALL {
            let (mark, colour, details) = match self.outcome(point) {
                Some(Outcome::Seen(details)) => ("yes", Color::Green, &**details),
                Some(Outcome::NotSeen(details)) => ("NO", Color::Red, &**details),
                Some(Outcome::Skipped(why)) => ("skipped", Color::Reset, &**why),
                None => ("NO", Color::Red, "the demo ended before"),
            };
            let mut cell = Cell::new(mark);
            if self.terminal {
                cell = cell.fg(colour);
            }
            table.add_row([cell, Cell::new(point.text()), Cell::new(details)]);
        }
        say(&format!("\n{table}"));
        let seconds = self.started.elapsed().as_secs_f64();
        say(&format!("{}, in {seconds:.1} s.", self.verdict()));
    }
}

/// Prints a line if it can. The demo must remove its cluster even if the reader of its output is gone.
pub fn say(line: &str) {
    let _ = std::io::Write::write_all(&mut std::io::stdout(), format!("{line}\n").as_bytes());
}

/// A running step.
pub struct Step {
    what: String,
    spinner: Option<ProgressBar>,
    started: Instant,
}

impl Step {
    /// Ends the step, and prints its result.
    pub fn done(self, outcome: &str) {
        if let Some(spinner) = &self.spinner {
            spinner.finish_and_clear();
        }
        let millis = self.started.elapsed().as_secs_f64() * 1000.0;
        say(&format!("  {:<46} {outcome} ({millis:.0} ms)", self.what));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_verdict_names_every_point_that_was_not_seen() {
        let report = |seen: &[Point]| {
            let mut report = Report::new();
            seen.iter().for_each(|point| report.check(*point, true, ""));
            report
        };
        let all = report(&Point::ALL);
        assert_eq!((all.good(), all.verdict().as_str()), (true, "All of it was seen"));
        let mut ended_early = report(&Point::ALL[..13]);
        ended_early.check(Point::NothingIsLeft, false, "a mount");
        let expected = "NOT seen: a deletion is undone; nothing is left on the host";
        assert_eq!((ended_early.good(), ended_early.verdict().as_str()), (false, expected));
        let mut rootless = report(&Point::ALL[1..]);
        rootless.leave_out(Point::ClusterStarts, "a reason");
        assert_eq!(
            (rootless.good(), rootless.verdict().as_str()),
            (true, "14 points were seen, and 1 skipped")
        );
    }
}
