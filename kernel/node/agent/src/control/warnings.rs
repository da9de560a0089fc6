//! Warnings for a node that is deleted or reaches no server, each with the command that helps.
use std::time::{Duration, Instant};

/// Time without a server after which the agent warns. Elections and restarts of servers take less.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(30);

/// The next steps for a node without a server of its own that reaches no server.
pub const UNREACHABLE_ADVICE: &str = "The node keeps its pods running, and retries. If a server has a new address, stop \
    the node and run `sampan up --server HOST:PORT`. If the cluster was restored from a snapshot, run `sampan join \
    HOST:PORT --token TOKEN --rejoin`";

/// The next step for a deleted node whose range of pod addresses belongs to another node by now.
pub const RANGE_ADVICE: &str =
    "a deleted node gets a new range with `sampan join HOST:PORT --token TOKEN --rejoin`, which keeps its volumes";

/// The warning of a node that trusts the servers, while they do not trust its issuer.
pub const MISSED_ROTATION: &str = "the servers refuse this node's certificate, since it has missed a rotation of the \
    authority. Stop it, get a token with `sampan token create --node NAME`, and run `sampan join HOST:PORT --token TOKEN \
    --rejoin`, which ends its pods";

/// Warns that the `Node` object is gone. `has_server` is set if a server runs in the same process.
pub fn warn_of_deletion(node: &str, has_server: bool) {
    let next = if has_server {
        "The server on this machine keeps running. Its next start registers the node again, unless it has --no-agent"
    } else {
        "To bring the node back, stop it and run `sampan join HOST:PORT --token TOKEN --rejoin`"
    };
    tracing::warn!(
        "node \"{node}\" was deleted from the cluster: the agent stops its pods, keeps its volumes and images, and does \
         not register again. {next}"
    );
}

/// A time in which no server answers.
#[derive(Debug, Default)]
pub struct Outage {
    since: Option<Instant>,
    is_reported: bool,
}

impl Outage {
    /// Records a failed attempt. Returns true once for each outage, when that has lasted for [`OUTAGE_TIMEOUT`].
    pub fn is_due(&mut self, now: Instant) -> bool {
        let is_long = now.duration_since(*self.since.get_or_insert(now)) >= OUTAGE_TIMEOUT;
        is_long && !std::mem::replace(&mut self.is_reported, true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_is_reported_once_and_only_if_it_lasts() {
        let (mut outage, start) = (Outage::default(), Instant::now());
        let due = [0, 29, 30, 90].map(|seconds| outage.is_due(start + Duration::from_secs(seconds)));
        assert_eq!(due, [false, false, true, false]);
    }
}
