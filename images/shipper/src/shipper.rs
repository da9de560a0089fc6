//! The loop: fills a batch from all logs in turn, sends it until each line is taken, refused or held, and then saves the
//! positions. There is no queue: while the receiver is slow or away, the lines wait in their files.
mod delivery;

use crate::{
    batch::{Batch, LogSource, Start},
    handover::Handover,
    held::{Held, HeldLog},
    labels::Labels,
    line::Line,
    log::CHUNK,
    logs::{Logs, Origin},
    readiness::Readiness,
    receiver::Receiver,
    state::{Counts, State},
};
use sampan_image_http::Host;
use std::{
    collections::BTreeSet,
    ops::Bound,
    path::PathBuf,
    rc::Rc,
    time::{Duration, Instant},
};

/// Time between two searches for new files and lines.
const SCAN_INTERVAL: Duration = Duration::from_secs(1);

/// Least time between two writes of the positions while more lines wait.
const SAVE_INTERVAL: Duration = Duration::from_millis(250);

/// Least time between two problems in the shipper's own log, which is shipped too.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Time between two reports of the counts without new losses.
const COUNTS_INTERVAL: Duration = Duration::from_secs(300);

/// Bytes of all incomplete lines, above which they are sent as they are.
const MAX_INCOMPLETE: usize = 8 << 20;

pub struct Settings {
    pub logs: PathBuf,
    pub state: PathBuf,
    pub node: String,
    /// Unread bytes of removed files, above which lines are dropped.
    pub max_removed: u64,
    pub parses_json: bool,
    pub joins_traces: bool,
    pub readiness_port: Option<u16>,
    pub receiver: Receiver,
    pub labels: Labels,
}

/// The part that works on while a request waits.
struct Input {
    logs: Logs,
    handover: Handover,
    readiness: Readiness,
    counts: Counts,
    buffer: Vec<u8>,
    max_removed: u64,
    problem: Option<String>,
}

impl Input {
    /// Opens new files before the node can remove them, and drops the oldest lines if removed files take too much room.
    fn scan(&mut self) {
        self.readiness.answer();
        if let Err(error) = self.handover.renew(&mut self.counts) {
            self.problem = Some(format!("cannot ask the node for the logs of removed pods: {error}"));
        }
        if let Err(error) = self.logs.scan(&mut self.counts) {
            self.problem = Some(format!("cannot read {error}"));
        }

        let entries = &mut self.logs.entries;
        while entries.values().map(|entry| entry.log.removed_bytes()).sum::<u64>() > self.max_removed {
            let Some(largest) = entries.values_mut().max_by_key(|entry| entry.log.removed_bytes()) else {
                return;
            };

            let mut dropped = 0;
            let read = largest.log.read(&mut self.buffer, &mut self.counts, &mut |_| {
                dropped += 1;
                true
            });
            if largest.is_removed && largest.log.removed_bytes() == 0 {
                largest.log.flush(true, &mut |_| dropped += 1);
                largest.has_ended = true;
            }
            self.counts.dropped += dropped;

            // The next step reports a failure.
            let _ = largest.delete_read_files();
            if !matches!(read, Ok(true)) {
                return;
            }
        }
    }
}

pub struct Shipper<H> {
    pub host: H,
    input: Input,
    receiver: Receiver,
    labels: Labels,
    node: String,
    state: PathBuf,
    batch: Batch,
    held: Held,
    body: Vec<u8>,
    /// The most lines of a request. It falls when the receiver finds one too large.
    max_lines: usize,
    /// The log that was read last.
    turn: String,
    reads: u64,
    next_scan: Instant,
    next_save: Instant,
    next_report: Instant,
    saved: Counts,
    reported: (Counts, Instant),
}

impl<H: Host> Shipper<H> {
    pub fn new(settings: Settings, host: H) -> Self {
        let State { logs, counts } = State::load(&settings.state);
        let now = host.now();
        let handover = Handover::beside(&settings.state);

        Shipper {
            host,
            input: Input {
                logs: Logs::new(settings.logs, handover.directory.clone(), logs, settings.joins_traces),
                handover,
                readiness: Readiness::new(settings.readiness_port),
                counts,
                buffer: vec![0; CHUNK],
                max_removed: settings.max_removed,
                problem: None,
            },
            batch: Batch::new(settings.receiver.protocol, settings.parses_json),
            receiver: settings.receiver,
            labels: settings.labels,
            node: settings.node,
            state: settings.state,
            held: Held::default(),
            body: Vec::new(),
            max_lines: usize::MAX,
            turn: String::new(),
            reads: 0,
            next_scan: now,
            next_save: now,
            next_report: now,
            saved: counts,
            reported: (counts, now),
        }
    }

    /// Sends one batch. If no more lines wait, it sleeps until the next scan.
    pub fn step(&mut self) {
        self.scan_if_due();
        self.fill();
        let has_more = self.batch.is_full();
        self.deliver();
        self.retry_held();
        let entries = self.input.logs.entries.len();
        let held = self.held.logs();
        if let Err(error) = self.input.logs.release(|name| held.contains_key(name)) {
            self.input.problem = Some(format!("cannot remove {error}"));
        }
        let has_fewer_logs = self.input.logs.entries.len() < entries;
        let is_due = !has_more || self.host.now() >= self.next_save;
        if has_fewer_logs || (is_due && self.input.counts != self.saved) {
            self.save();
        }
        if has_fewer_logs {
            let origins = self.input.logs.entries.keys().filter_map(|name| Origin::of(name));
            let pods: BTreeSet<&str> = origins.map(|origin| origin.uid).collect();
            self.labels.retain(|uid| pods.contains(uid));
        }
        self.report();
        if !has_more {
            let rest = self.next_scan.saturating_duration_since(self.host.now());
            self.host.sleep(rest);
        }
    }

    fn scan_if_due(&mut self) {
        if self.host.now() >= self.next_scan {
            self.input.scan();
            self.next_scan = self.host.now() + SCAN_INTERVAL;
        }
    }

    /// Reads a chunk of each log in turn, so that one that writes much does not delay the others.
    fn fill(&mut self) {
        let entries = self.input.logs.entries.values();
        let is_crowded = entries.map(|entry| entry.log.incomplete_bytes()).sum::<usize>() > MAX_INCOMPLETE;
        let held = self.held.logs();
        let has_room = !self.held.is_full();
        let may_read = |name: &str| !held.get(name).is_some_and(HeldLog::is_full);
        while has_room && !self.batch.is_full() {
            let entries = &self.input.logs.entries;
            let later = entries.range::<str, _>((Bound::Excluded(self.turn.as_str()), Bound::Unbounded));
            let Some((name, _)) = later
                .chain(entries)
                .find(|(name, entry)| entry.is_due && may_read(name))
            else {
                return;
            };
            self.turn.clone_from(name);
            self.read_turn(is_crowded);
        }
    }

    fn read_turn(&mut self, is_crowded: bool) {
        let name = &self.turn;
        let input = &mut self.input;
        let batch = &mut self.batch;
        let Some(entry) = input.logs.entries.get_mut(name) else {
            return;
        };
        entry.is_due = false;
        let Some(origin) = Origin::of(name) else { return };

        // The labels of a quiet pod are read in advance, since it may be deleted right after its first line.
        if !entry.log.has_input() && !entry.is_removed && self.labels.knows(origin.uid) {
            return;
        }
        let Some(labels) = self.labels.get(origin, &mut self.host) else {
            return;
        };
        let source = LogSource::new(self.receiver.protocol, origin, &self.node, &labels);

        self.reads += 1;
        let start = Rc::new(Start {
            log: name.clone(),
            progress: entry.log.progress(),
            read: self.reads,
        });

        let mut take = |line: &Line<'_>| {
            batch.push(&source, &start, line);
            !batch.is_full()
        };
        match entry.log.read(&mut input.buffer, &mut input.counts, &mut take) {
            Ok(has_more) => entry.is_due = has_more,
            Err(error) => {
                input.problem = Some(format!("cannot read {name}: {error}"));
                input.counts.gaps += u64::from(entry.is_removed);
            }
        }

        entry.has_ended = entry.is_removed && !entry.is_due;
        entry.log.flush(entry.has_ended || is_crowded, &mut |line| {
            batch.push(&source, &start, line)
        });
    }

    fn wait(&mut self, time: Duration) {
        let end = self.host.now() + time;
        self.scan_if_due();
        while self.host.now() < end {
            self.report();
            let rest = end.min(self.next_scan).saturating_duration_since(self.host.now());
            self.host.sleep(rest);
            self.scan_if_due();
            self.save_losses();
        }
    }

    /// Saves the losses during an outage with the earlier positions: its correction often replaces the shipper.
    fn save_losses(&mut self) {
        let Counts { dropped, gaps, .. } = self.input.counts;
        let counts = Counts {
            dropped,
            gaps,
            ..self.saved
        };
        if counts != self.saved {
            self.write(State {
                counts,
                ..State::load(&self.state)
            });
        }
    }

    /// No line may be in the batch: the positions are behind all lines that were read and are not held.
    fn save(&mut self) {
        let held = self.held.logs();
        let logs = self.input.logs.entries.iter().filter_map(|(name, entry)| {
            let progress = held.get(name).map_or_else(|| entry.log.progress(), |log| log.progress);
            Some((name.clone(), progress?))
        });
        let logs = logs.collect();
        let counts = self.input.counts;
        self.write(State { logs, counts });
    }

    fn write(&mut self, state: State) {
        let counts = state.counts;
        match state.save(&self.state) {
            Ok(()) => self.saved = counts,
            Err(error) => self.input.problem = Some(format!("cannot write {}: {error}", self.state.display())),
        }
        self.next_save = self.host.now() + SAVE_INTERVAL;
    }

    fn report(&mut self) {
        let (now, counts, (before, then)) = (self.host.now(), self.input.counts, self.reported);
        if now < self.next_report {
            return;
        }
        if let Some(problem) = self.input.problem.take() {
            eprintln!("{problem}");
            self.next_report = now + REPORT_INTERVAL;
        }
        if counts.losses() != before.losses() || now - then >= COUNTS_INTERVAL {
            eprintln!("lines: {counts}");
            (self.reported, self.next_report) = ((counts, now), now + REPORT_INTERVAL);
        }
    }
}
