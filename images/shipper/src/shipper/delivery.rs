//! Sends a batch until each of its lines is taken, counted as refused, or held for a later attempt.
//!
//! A status does not show whose fault an error is: a missing pipeline and a malformed document both get 400. So a line is
//! given up only if the receiver rejects it several times, and takes a probe after each. While it rejects the probe too,
//! the operator can correct the fault, and all lines wait.
use super::Shipper;
use crate::{
    batch::Item,
    held::{Part, Rejections},
    receiver::{Outcome, Rejected, Severity, TIMEOUT},
    state::Counts,
};
use sampan_image_http::Host;
use std::{mem::take, time::Duration};

const FIRST_RETRY_DELAY: Duration = Duration::from_millis(100);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(30);

/// Attempts after which a line is refused, and those for a temporary error. The last one is without labels and fields.
const ATTEMPTS: u32 = 4;
const TEMPORARY_ATTEMPTS: u32 = 8;

/// Repetitions of a new batch after errors that are waited out, before the shipper looks for their cause among its lines.
const REPETITIONS: u32 = 3;

/// Rejected requests of a batch, above which they are halved only if a sample of their lines is taken. Otherwise a container
/// whose lines are all rejected would take a request for each, and delay the others.
const MAX_PARTS: usize = 128;
const SAMPLES: usize = 16;

fn retry_delay(earlier_failures: u32) -> Duration {
    (FIRST_RETRY_DELAY * 2_u32.saturating_pow(earlier_failures)).min(MAX_RETRY_DELAY)
}

/// Lines that a working receiver leaves unanswered are held for this many times their timeout, so that others pass.
const HOLD_FACTOR: u32 = 10;

/// Returns the timeout of a request. It is short while the shipper looks for the line that makes the receiver hang.
fn timeout(earlier: Rejections) -> Duration {
    match earlier.timeouts {
        0 => TIMEOUT,
        count => TIMEOUT.min(Duration::from_secs(5) * 2_u32.pow(count.min(5))),
    }
}

/// Divides the lines of a rejected request by their files, or else into halves.
fn split(items: &[Item], may_halve: bool) -> Option<Vec<Part>> {
    let files: Vec<Part> = items
        .chunk_by(|one, next| one.file == next.file)
        .map(Part::new)
        .collect();
    if files.len() > 1 {
        return Some(files);
    }
    (may_halve && items.len() > 1).then(|| items.chunks(items.len().div_ceil(2)).map(Part::new).collect())
}

impl<H: Host> Shipper<H> {
    pub(super) fn deliver(&mut self) {
        let items = take(&mut self.batch.items);
        self.settle(vec![Part::new(items)], REPETITIONS);
    }

    /// Sends a batch of the held lines that are due.
    pub(super) fn retry_held(&mut self) {
        let parts = self.held.take_due(self.host.now(), &mut self.batch);
        self.settle(parts, 0);
    }

    fn settle(&mut self, mut parts: Vec<Part>, mut repetitions: u32) {
        let mut failed_probes = 0;
        while !parts.is_empty() {
            let sent = self.input.counts.sent;
            let mut rejections = Vec::new();
            for part in take(&mut parts) {
                let rejected = self.send(part.items, take(&mut repetitions), timeout(part.rejections));
                rejections.extend(rejected.into_iter().map(|lines| (lines, part.rejections)));
            }
            let probes = match rejections.iter().map(|(_, earlier)| earlier.failures).max() {
                None => 0,
                // Lines that were taken save the probe, except on the way to a refusal.
                Some(0) if self.input.counts.sent > sent => 0,
                // A load balancer could otherwise pass each probe to one server, and each line to a broken one.
                Some(1) => 2,
                Some(_) => 1,
            };
            if (0..probes).all(|_| self.takes_probe()) {
                parts = self.narrow(rejections);
            } else {
                parts.extend(rejections.into_iter().map(|(lines, _)| Part::new(lines.items)));
                self.wait(retry_delay(failed_probes));
                failed_probes += 1;
            }
        }
        self.batch.clear();
    }

    /// Returns the next attempts for lines that a working receiver has rejected. Holds those that are not due at once, and
    /// counts those that get none.
    fn narrow(&mut self, mut rejections: Vec<(Rejected, Rejections)>) -> Vec<Part> {
        let may_halve = rejections.len() < MAX_PARTS || self.takes_sample(&mut rejections);
        let mut parts = Vec::new();
        let mut pause = Duration::ZERO;
        for (lines, earlier) in rejections {
            let mut items = lines.items;
            let mut rejections = earlier;
            let may_halve = match lines.severity {
                Severity::Permanent | Severity::Temporary => may_halve,
                // Halving again at each attempt would end in a request for each line.
                Severity::Unavailable | Severity::Unanswered => may_halve && earlier.waits == 0,
                Severity::RateLimited => false,
            };
            if lines.is_of_request
                && let Some(mut smaller) = split(&items, may_halve)
            {
                let timeouts = u32::from(lines.severity == Severity::Unanswered);
                smaller.iter_mut().for_each(|part| part.rejections.timeouts = timeouts);
                parts.extend(smaller);
                continue;
            }

            let (attempts, delay) = match lines.severity {
                Severity::Permanent => (Some(ATTEMPTS), FIRST_RETRY_DELAY),
                Severity::Temporary => (Some(TEMPORARY_ATTEMPTS), retry_delay(earlier.failures)),
                Severity::Unavailable | Severity::RateLimited => (None, retry_delay(earlier.waits.saturating_add(1))),
                Severity::Unanswered if earlier.timeouts == 0 => (None, FIRST_RETRY_DELAY),
                Severity::Unanswered => (None, timeout(earlier) * HOLD_FACTOR),
            };
            rejections.timeouts = earlier
                .timeouts
                .saturating_add(u32::from(lines.severity == Severity::Unanswered));
            if let Some(attempts) = attempts {
                rejections.failures += 1;
                if rejections.failures >= attempts {
                    self.input.counts.refused += items.len() as u64;
                    continue;
                }
                for item in &mut items {
                    item.has_labels &= rejections.failures + 1 < attempts;
                    item.has_fields &= item.has_labels;
                }
            } else {
                rejections.waits = earlier.waits.saturating_add(1);
            }

            let part = Part { items, rejections };
            if delay > FIRST_RETRY_DELAY {
                self.held.push(part, &self.batch, self.host.now() + delay);
            } else {
                pause = delay;
                parts.push(part);
            }
        }

        self.wait(pause);
        parts
    }

    /// Sends single lines of rejected requests until one is taken.
    fn takes_sample(&mut self, rejections: &mut [(Rejected, Rejections)]) -> bool {
        let all = rejections.iter_mut().map(|(lines, _)| lines);
        let parts = Vec::from_iter(all.filter(|lines| lines.is_of_request && lines.items.len() > 1));
        let step = parts.len().div_ceil(SAMPLES).max(1);
        for (number, lines) in parts.into_iter().step_by(step).enumerate() {
            let at = number % lines.items.len();
            if self.send(vec![lines.items[at].clone()], 0, TIMEOUT).is_empty() {
                lines.items.remove(at);
                return true;
            }
        }
        false
    }

    fn takes_probe(&mut self) -> bool {
        let probe = self.batch.probe(&self.node);
        let input = &mut self.input;
        let mut counts = Counts::default();
        let request = self.receiver.request(probe.body(&probe.items, &mut self.body));
        let begun = self.host.now();
        if let Ok(response) = self.host.send(&request, &mut || input.scan()) {
            self.receiver.outcome(&probe.items, &response, &mut counts);
            self.wait(response.retry_after.unwrap_or_default());
        }
        self.input.readiness.note(counts.arrived() > 0, begun, self.host.now());
        counts.arrived() > 0
    }

    /// Sends lines until the receiver has taken or rejected each. An error that is waited out counts as a rejection after
    /// `repetitions`, unless the receiver asks for a pause. A timeout counts at once.
    fn send(&mut self, mut waiting: Vec<Item>, repetitions: u32, timeout: Duration) -> Vec<Rejected> {
        let mut rejections = Vec::new();
        let mut failures = 0;
        while !waiting.is_empty() {
            let lines = waiting.len().min(self.max_lines);
            let items = &waiting[..lines];
            let input = &mut self.input;
            let mut request = self.receiver.request(self.batch.body(items, &mut self.body));
            request.timeout = timeout;

            let mut delay = Duration::ZERO;
            let mut severity = Severity::Unavailable;
            let begun = self.host.now();
            let arrived = input.counts.arrived();
            let mut outcome = match self.host.send(&request, &mut || input.scan()) {
                Ok(response) if response.status == 413 && lines > 1 => {
                    self.max_lines = lines / 2;
                    continue;
                }
                Ok(response) => {
                    delay = response.retry_after.unwrap_or_default();
                    if response.status == 429 {
                        severity = Severity::RateLimited;
                    }
                    self.receiver.outcome(items, &response, &mut input.counts)
                }
                Err(error) => {
                    if self.host.now() - begun >= timeout {
                        severity = Severity::Unanswered;
                    }
                    Outcome {
                        again: items.to_vec(),
                        problem: Some(error),
                        ..Outcome::default()
                    }
                }
            };

            input
                .readiness
                .note(input.counts.arrived() > arrived, begun, self.host.now());
            match outcome.problem.take() {
                Some(problem) => input.problem = Some(explained(&problem, &outcome.reduced)),
                None => self.max_lines = self.max_lines.saturating_add(1),
            }

            if outcome.again.len() < lines {
                failures = 0;
            }
            let is_rejected = failures >= repetitions || severity == Severity::Unanswered;
            if !outcome.again.is_empty() && is_rejected && delay.is_zero() {
                rejections.push(Rejected {
                    items: take(&mut outcome.again),
                    is_of_request: !outcome.is_of_items,
                    severity,
                });
            } else if !outcome.again.is_empty() {
                delay = delay.max(retry_delay(failures));
                failures += 1;
            }

            drop(waiting.splice(..lines, outcome.again.into_iter().chain(outcome.reduced)));
            rejections.extend(Some(outcome.rejected).filter(|rejected| !rejected.items.is_empty()));
            self.wait(delay);
        }
        rejections
    }
}

/// Returns the message for a problem of the receiver, with advice if lines are sent again in a `reduced` form.
fn explained(problem: &str, reduced: &[Item]) -> String {
    let advice = if reduced.is_empty() {
        "the receiver has not taken all lines"
    } else if reduced.iter().all(|item| item.has_labels) {
        "lines are sent without their JSON fields; map `json.*` in the index's template"
    } else {
        "lines are sent without labels; map `labels.*` as keywords in the index's template"
    };
    format!("{advice}: {problem}")
}
