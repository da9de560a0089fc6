//! Schedules probes, and applies their results.
use super::{
    Action, Actual, Container, ContainerSpec, Desired, Index, Millis, Probe, ProbeKind, ProbeResult, ReconcileOutcome,
    State, actual::Probing, stop,
};

/// Initial interval of probes after a start. It grows up to the period, so that a pod is ready soon after its program
/// is, and not only at the next period. Failures of these additional probes are not counted.
const FIRST_PROBE_INTERVAL: Millis = 50;

/// Sets up the probes of a container that has started.
pub(super) fn begin(spec: &ContainerSpec, container: &mut Container, now: Millis) {
    container.started = spec.startup.is_none();
    container.ready = container.started && spec.readiness.is_none();
    container.probes.clear();
    for kind in [ProbeKind::Startup, ProbeKind::Liveness, ProbeKind::Readiness] {
        if let Some(probe) = spec.probe(kind) {
            let probing = Probing {
                due: now + probe.initial_delay,
                counted_at: now,
                ..Probing::default()
            };
            container.probes.insert(kind, probing);
        }
    }
}

/// Starts the probes that are due. A container that is being stopped has only its readiness probe.
pub(super) fn schedule(desired: &Desired, actual: &mut Actual, now: Millis, step: &mut ReconcileOutcome) {
    for (index, container) in actual.containers.iter_mut().enumerate() {
        if !container.state.is_running() {
            continue;
        }

        let is_stopping = actual.stop.is_some() || container.kill_at.is_some();
        let spec = &desired.containers[index];
        for (kind, probing) in &mut container.probes {
            // Only the startup probe runs until it has succeeded.
            let its_turn = (*kind == ProbeKind::Startup) != container.started;
            let its_turn = its_turn && (!is_stopping || *kind == ProbeKind::Readiness);
            // A probe wakes a sleeper, so only one that has yet to pass goes on.
            let has_passed = probing.failures == 0 && (container.ready || *kind == ProbeKind::Liveness);
            let is_paused = actual.is_asleep && has_passed;

            let Some(probe) = spec
                .probe(*kind)
                .filter(|_| its_turn && !is_paused && !probing.under_way)
            else {
                continue;
            };
            if now < probing.due {
                step.wake(probing.due);
                continue;
            }

            probing.under_way = true;
            // Periods count from the due time, so that delays do not add up. Missed probes are not made up for.
            if now - probing.due > probe.period / 2 {
                probing.due = now;
            }
            step.act(Action::Probe {
                index,
                kind: *kind,
                attempt: container.attempt,
            });
        }
    }
}

/// Applies the result of a probe.
pub(super) fn answered(
    desired: &Desired,
    actual: &mut Actual,
    (index, kind): (Index, ProbeKind),
    result: &ProbeResult,
    now: Millis,
    step: &mut ReconcileOutcome,
) {
    let spec = &desired.containers[index];
    let container = &mut actual.containers[index];
    let (Some(probe), Some(probing)) = (spec.probe(kind), container.probes.get_mut(&kind)) else {
        return;
    };

    probing.under_way = false;
    if let ProbeResult::Unknown(message) = result {
        probing.due += probe.period;
        let title = kind.title();
        let message = format!("{title} probe errored and resulted in unknown state: {message}");
        return step.warn(Some(index), "Unhealthy", message);
    }
    if let ProbeResult::Warning(message) = result {
        let message = format!("{} probe warning: {message}", kind.title());
        step.warn(Some(index), "ProbeWarning", message);
    }

    let counts = record(probing, probe, kind, !matches!(result, ProbeResult::Failure(_)));
    if let ProbeResult::Failure(message) = result {
        if counts {
            step.warn(
                Some(index),
                "Unhealthy",
                format!("{} probe failed: {message}", kind.title()),
            );
        }
        if probing.failures >= probe.failures {
            failed(desired, actual, index, kind, now, step);
        }
    } else if probing.successes >= probe.successes {
        succeeded(spec, container, kind, now);
    }
}

/// Counts a result, and sets the time of the next probe. Returns whether a failure was counted.
fn record(probing: &mut Probing, probe: &Probe, kind: ProbeKind, good: bool) -> bool {
    probing.tries += 1;
    if good {
        probing.was_good = true;
        probing.successes += 1;
        probing.failures = 0;
        probing.due += probe.period;
        return false;
    }
    probing.successes = 0;
    let quick = !probing.was_good && kind != ProbeKind::Liveness;
    // Due times are whole periods apart; the times of answers may be less.
    let due = probing.due;
    probing.due += if quick {
        (FIRST_PROBE_INTERVAL << probing.tries.min(12)).min(probe.period)
    } else {
        probe.period
    };
    let counts = !quick || due >= probing.counted_at + probe.period;
    if counts {
        probing.failures += 1;
        probing.counted_at = due;
    }
    counts
}

fn succeeded(spec: &ContainerSpec, container: &mut Container, kind: ProbeKind, now: Millis) {
    match kind {
        ProbeKind::Startup => {
            container.started = true;
            container.ready = spec.readiness.is_none();
            for (_, probing) in container
                .probes
                .iter_mut()
                .filter(|(kind, _)| **kind != ProbeKind::Startup)
            {
                probing.due = probing.due.max(now);
                probing.counted_at = now;
            }
        }
        ProbeKind::Readiness => container.ready = true,
        ProbeKind::Liveness => {}
    }
}

fn failed(
    desired: &Desired,
    actual: &mut Actual,
    index: Index,
    kind: ProbeKind,
    now: Millis,
    step: &mut ReconcileOutcome,
) {
    let container = &mut actual.containers[index];
    if kind == ProbeKind::Readiness {
        container.ready = false;
        return;
    }
    if !matches!(container.state, State::Running { .. }) || container.kill_at.is_some() {
        return;
    }
    let spec = &desired.containers[index];
    let grace = spec.probe(kind).and_then(|probe| probe.grace).unwrap_or(desired.grace);
    let why = format!(
        "Container {} failed {} probe, will be restarted",
        spec.name,
        kind.title().to_lowercase()
    );
    stop::stop_one(desired, actual, index, now + grace, now, why, step);
}
