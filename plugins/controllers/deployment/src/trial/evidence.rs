//! Compares the answers of new and old pods.
//!
//! The proxy draws the side of each request at random. If both sides are alike, the side of a request is therefore independent of
//! its outcome, whatever clients send and whenever a shared database fails. The *evidence* is the likelihood ratio against that
//! independence. By Ville's inequality it ever reaches `n` in at most one of `n` such trials, however often it is looked at.
use rollout_model::{Counts, Sample, Samples, Trial};

/// The time for which a new pod must run. It is also the time in which traffic must show.
pub const SETTLE_MS: u64 = 1500;

/// The shares of the new pods: at first, and once they have answered for a while. A third yields evidence fastest.
pub const FIRST_PERCENT: u64 = 10;
const LATER_PERCENT: u64 = 33;
const FIRST_SHARE_MS: u64 = 2000;

/// The evidence that stops a release, and the evidence that prolongs its trial.
const PROOF: f64 = 10_000.0;
const DOUBT: f64 = 10.0;

/// A trial that is in doubt lasts this many times the patience.
const PROLONGATION: u64 = 3;

/// New pods without a good answer, while the old ones have given that many, may be on a dead node. Their trial lasts at least this
/// long, whatever the patience, so that the servers notice the loss.
const STEADY_TRAFFIC: u64 = 10;
const UNPROVEN_MS: u64 = 90_000;

/// The ways in which new pods may be worse: how many times as often as old pods they fail, and succeed.
const ALTERNATIVES: [(f64, f64); 4] = [(2.0, 1.0), (5.0, 0.95), (20.0, 0.8), (100.0, 0.1)];

/// A release is worse only if its share of failures exceeds that of the old pods by this factor and this margin.
const FACTOR: f64 = 1.5;
const MARGIN: f64 = 0.02;
const MIN_FAILURES: u64 = 3;

/// The good answers that pass a release early: if it is as good as the old one, and if it is far better.
const ENOUGH: u64 = 200;
const ENOUGH_FOR_A_FIX: u64 = 10;

#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    Open,
    Passed,
    RequestsFail,
    NotListening,
}

/// Judges a trial whose pods have been ready since `ready`, and updates its share and its times. `may_be_late` says whether
/// reports are outstanding.
pub fn judge(
    trial: &mut Trial,
    ready: u64,
    samples: &Samples,
    may_be_late: impl FnOnce() -> bool,
    patience_ms: u64,
    now_ms: u64,
) -> Verdict {
    let all = samples.sum_from(0);
    let drawn = samples.sum_from(1);
    let evidence = if differ(drawn) { evidence(samples) } else { 0.0 };
    if evidence >= PROOF && drawn.new.failed >= MIN_FAILURES {
        return Verdict::RequestsFail;
    }

    let longest = PROLONGATION * patience_ms;
    let has_settled = now_ms.abs_diff(ready) >= SETTLE_MS;
    let has_no_counts = all.new.requests() == 0 && all.old.requests() == 0;
    if has_no_counts && trial.traffic.is_none() {
        let is_quiet = has_settled && (now_ms.abs_diff(ready) >= longest || !may_be_late());
        return if is_quiet { Verdict::Passed } else { Verdict::Open };
    }

    let elapsed = now_ms.abs_diff(*trial.traffic.get_or_insert(now_ms));
    // A pod without a readiness probe is ready before it listens. Its clients get an old pod, and the patience has not begun.
    if all.new.refused > 0 && all.new.answered() == 0 {
        if elapsed >= 1000 {
            trial.traffic = Some(now_ms);
        }
        return match now_ms.abs_diff(ready) >= longest {
            true if all.old.succeeded > 0 => Verdict::NotListening,
            true => Verdict::Passed,
            false => Verdict::Open,
        };
    }

    let has_never_succeeded = drawn.new.requests() > 0 && drawn.new.succeeded == 0;
    if elapsed >= FIRST_SHARE_MS && !has_never_succeeded {
        trial.percent = LATER_PERCENT;
    }

    // A new leader has no counts until the nodes report again.
    let is_in_doubt = has_no_counts || evidence >= DOUBT || (has_never_succeeded && drawn.old.succeeded > 0);
    let is_unproven = drawn.new.succeeded == 0 && all.old.succeeded >= STEADY_TRAFFIC;
    let limit = match (is_unproven, is_in_doubt) {
        (true, _) => longest.max(UNPROVEN_MS),
        (false, true) => longest,
        (false, false) => patience_ms,
    };

    let is_over = elapsed >= limit;
    if has_settled && (is_over || is_good(drawn)) {
        Verdict::Passed
    } else {
        Verdict::Open
    }
}

/// Returns whether most requests to the old pods go wrong.
pub fn is_outage(samples: &Samples) -> bool {
    let old = samples.sum_from(0).old;
    old.failed.saturating_add(old.refused) > old.succeeded
}

fn share(count: u64, of: Counts) -> f64 {
    count as f64 / of.requests().max(1) as f64
}

/// Returns the share of the requests that have not succeeded, or not yet.
fn unsuccessful(counts: Counts) -> f64 {
    share(counts.requests() - counts.succeeded, counts)
}

/// Returns whether the difference matters. Old pods that hang in an outage must not look better than new ones that fail at once.
fn differ(Sample { new, old }: Sample) -> bool {
    share(new.failed, new) >= FACTOR * unsuccessful(old) + MARGIN
}

fn is_good(Sample { new, old }: Sample) -> bool {
    let is_as_good = new.succeeded >= ENOUGH && unsuccessful(new) < unsuccessful(old) + MARGIN;
    let is_a_fix = new.succeeded >= ENOUGH_FOR_A_FIX && share(old.failed, old) >= unsuccessful(new) + 0.5;
    is_as_good || is_a_fix
}

/// Returns the mean of the likelihood ratios of the alternatives.
fn evidence(samples: &Samples) -> f64 {
    let ratio = |(fails, succeeds): (f64, f64)| {
        let of_sample = |(permille, Sample { new, old }): (&u16, &Sample)| {
            let chance = f64::from(*permille) / 1000.0;
            log_ratio(fails, chance, new.failed, old.failed) + log_ratio(succeeds, chance, new.succeeded, old.succeeded)
        };
        samples.0.range(1..).map(of_sample).sum::<f64>().exp()
    };
    ALTERNATIVES.map(ratio).iter().sum::<f64>() / ALTERNATIVES.len() as f64
}

/// Returns the logarithm of how much likelier the sides of an outcome are, if new pods have it `factor` times as often as old ones.
fn log_ratio(factor: f64, chance: f64, new: u64, old: u64) -> f64 {
    new as f64 * factor.ln() - (new as f64 + old as f64) * (factor * chance + 1.0 - chance).ln()
}
