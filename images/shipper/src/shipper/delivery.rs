//! Sends a batch until each of its lines is taken or counted as refused.
//!
//! A status does not show whose fault an error is: a missing pipeline and a malformed document both get 400. So a line is
//! given up only if the receiver rejects it several times, and takes a probe after each. While it rejects the probe too,
//! the operator can correct the fault, and all lines wait.
use super::Shipper;
use crate::{
    batch::Item,
    receiver::{Outcome, Rejected},
    state::Counts,
};
use sampan_image_http::Host;
use std::{mem::take, time::Duration};

const FIRST_RETRY_DELAY: Duration = Duration::from_millis(100);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(30);

/// Attempts after which a line is refused, and those for a temporary error. The last one is without labels.
const ATTEMPTS: u32 = 4;
const TEMPORARY_ATTEMPTS: u32 = 8;

/// Rejected requests of a batch, above which they are halved only if a sample of their lines is taken. Otherwise a container
/// whose lines are all rejected would take a request for each, and delay the others.
const MAX_PARTS: usize = 128;
const SAMPLES: usize = 16;

/// Lines of a batch that are sent together.
struct Part {
    items: Vec<Item>,
    /// Its rejections in a row by a receiver that takes other lines.
    failures: u32,
}

impl Part {
    fn new(items: impl Into<Vec<Item>>) -> Part {
        Part {
            items: items.into(),
            failures: 0,
        }
    }
}

fn retry_delay(earlier_failures: u32) -> Duration {
    (FIRST_RETRY_DELAY * 2_u32.saturating_pow(earlier_failures)).min(MAX_RETRY_DELAY)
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
        let (mut parts, mut failed_probes) = (vec![Part::new(take(&mut self.batch.items))], 0);
        while !parts.is_empty() {
            let (sent, mut rejections) = (self.input.counts.sent, Vec::new());
            for part in take(&mut parts) {
                rejections.extend(self.send(part.items).into_iter().map(|lines| (lines, part.failures)));
            }
            let probes = match rejections.iter().map(|(_, failures)| *failures).max() {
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

    /// Returns the next attempts for lines that a working receiver has rejected, and counts those that get none.
    fn narrow(&mut self, mut rejections: Vec<(Rejected, u32)>) -> Vec<Part> {
        let may_halve = rejections.len() < MAX_PARTS || self.takes_sample(&mut rejections);
        let (mut parts, mut delay) = (Vec::new(), Duration::ZERO);
        for (
            Rejected {
                mut items,
                is_of_request,
                is_temporary,
            },
            earlier,
        ) in rejections
        {
            let attempts = if is_temporary { TEMPORARY_ATTEMPTS } else { ATTEMPTS };
            let failures = earlier + 1;
            if is_of_request && let Some(smaller) = split(&items, may_halve) {
                parts.extend(smaller);
            } else if failures >= attempts {
                self.input.counts.refused += items.len() as u64;
            } else {
                for item in &mut items {
                    item.has_labels &= failures + 1 < attempts;
                }
                delay = delay.max(retry_delay(if is_temporary { earlier } else { 0 }));
                parts.push(Part { items, failures });
            }
        }
        self.wait(delay);
        parts
    }

    /// Sends single lines of rejected requests until one is taken.
    fn takes_sample(&mut self, rejections: &mut [(Rejected, u32)]) -> bool {
        let all = rejections.iter_mut().map(|(lines, _)| lines);
        let parts = Vec::from_iter(all.filter(|lines| lines.is_of_request && lines.items.len() > 1));
        let step = parts.len().div_ceil(SAMPLES).max(1);
        for (number, lines) in parts.into_iter().step_by(step).enumerate() {
            let at = number % lines.items.len();
            if self.send(vec![lines.items[at].clone()]).is_empty() {
                lines.items.remove(at);
                return true;
            }
        }
        false
    }

    fn takes_probe(&mut self) -> bool {
        let (probe, input, mut counts) = (self.batch.probe(&self.node), &mut self.input, Counts::default());
        let request = self.receiver.request(probe.body(&probe.items, &mut self.body));
        if let Ok(response) = self.host.send(&request, &mut || input.scan()) {
            self.receiver.outcome(&probe.items, &response, &mut counts);
            self.wait(response.retry_after.unwrap_or_default());
        }
        counts.sent + counts.duplicate > 0
    }

    /// Sends lines until the receiver has taken or rejected each.
    fn send(&mut self, mut waiting: Vec<Item>) -> Vec<Rejected> {
        let (mut rejections, mut failures) = (Vec::new(), 0);
        while !waiting.is_empty() {
            let lines = waiting.len().min(self.max_lines);
            let (items, input) = (&waiting[..lines], &mut self.input);
            let request = self.receiver.request(self.batch.body(items, &mut self.body));
            let mut delay = Duration::ZERO;
            let outcome = match self.host.send(&request, &mut || input.scan()) {
                Ok(response) if response.status == 413 && lines > 1 => {
                    self.max_lines = lines / 2;
                    continue;
                }
                Ok(response) => {
                    delay = response.retry_after.unwrap_or_default();
                    self.receiver.outcome(items, &response, &mut input.counts)
                }
                Err(error) => Outcome {
                    again: items.to_vec(),
                    problem: Some(error),
                    ..Outcome::default()
                },
            };
            match outcome.problem {
                Some(problem) if outcome.unlabeled.is_empty() => {
                    input.problem = Some(format!("the receiver has not taken all lines: {problem}"));
                }
                Some(problem) => {
                    let advice = "lines are sent without labels; map `labels.*` as keywords in the index's template";
                    input.problem = Some(format!("{advice}: {problem}"));
                }
                None => self.max_lines = self.max_lines.saturating_add(1),
            }
            if outcome.again.len() < lines {
                failures = 0;
            }
            if !outcome.again.is_empty() {
                delay = delay.max(retry_delay(failures));
                failures += 1;
            }
            drop(waiting.splice(..lines, outcome.again.into_iter().chain(outcome.unlabeled)));
            rejections.extend(Some(outcome.rejected).filter(|rejected| !rejected.items.is_empty()));
            self.wait(delay);
        }
        rejections
    }
}
