//! The Lease in `kube-system` by which a server of the Kubernetes API shows that it runs.
use jiff::{SignedDuration, Timestamp};
use sampan_api::{
    ApiError, Key, Object, Operation, Plan, Selection, Write, plan::Deletion, pod_model::well_known, views::LeaseSpec,
};
use sampan_replica::ReplicaHandle;
use sampan_state::{Snapshot, names};
use sampan_tasks::backoff::Backoff;
use serde_json::json;
use sha2::{Digest, Sha256};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

const RESOURCE: &str = "leases.coordination.k8s.io";
const NAMESPACE: &str = "kube-system";
const LABEL: &str = "apiserver.kubernetes.io/identity";
const COMPONENT: &str = "kube-apiserver";

/// As in Kubernetes.
const DURATION: SignedDuration = SignedDuration::from_hours(1);
/// Kubernetes renews every ten seconds, but an idle cluster should not write.
const RENEW_INTERVAL: Duration = Duration::from_secs(20 * 60);

/// Renews the Lease until the server closes.
pub async fn keep(replica: ReplicaHandle, server: String, closing: CancellationToken) {
    let run = names::uid(rand::random(), 0, 0);
    let mut backoff = Backoff::new(Duration::from_secs(1), RENEW_INTERVAL);
    let renewals = async {
        loop {
            let renewal = async {
                let plan = plan(&server, &run, &replica.snapshot())?;
                replica.commit_one(plan).await.map(drop)
            };
            if let Err(error) = renewal.await {
                tracing::debug!(%error, "cannot renew this server's Lease now");
                tokio::time::sleep(backoff.failed()).await;
            } else {
                backoff.reset();
                tokio::time::sleep(RENEW_INTERVAL).await;
            }
        }
    };
    closing.run_until_cancelled(renewals).await;
}

/// Returns the name that Kubernetes derives from a host name: half of a digest, in base32.
fn name(server: &str) -> String {
    let parts = [server, COMPONENT].map(|part| [&(part.len() as u16).to_be_bytes(), part.as_bytes()].concat());
    let digest = Sha256::digest(parts.concat());
    let bits = digest[..16]
        .iter()
        .fold(0_u128, |bits, byte| (bits << 8) | u128::from(*byte));
    let digit = |at: u32| char::from(b"abcdefghijklmnopqrstuvwxyz234567"[((bits << (5 * at)) >> 123) as usize]);
    format!("apiserver-{}", String::from_iter((0..26).map(digit)))
}

/// Returns the plan that writes the server's Lease, and deletes the expired ones of others.
fn plan(server: &str, run: &str, state: &Snapshot) -> Result<Plan, ApiError> {
    let name = name(server);
    let now = Timestamp::now();
    let lease = Object::from_value(&json!({
        "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
        "metadata": {"name": name, "namespace": NAMESPACE, "labels": {LABEL: COMPONENT, well_known::HOSTNAME: server}},
        "spec": {"holderIdentity": format!("{name}_{run}"), "leaseDurationSeconds": DURATION.as_secs(),
            "renewTime": format!("{now:.6}")},
    }))?;

    let own = Key::new(RESOURCE, NAMESPACE, &name);
    let operation = if state.get(&own).is_some() {
        Operation::Replace(lease)
    } else {
        Operation::Create(lease)
    };
    let mut writes = vec![Write::new(own.clone(), operation)];

    let all = Selection::within(RESOURCE, NAMESPACE);
    for (key, other) in state.list(&all).filter(|(key, _)| *key != own) {
        if other.metadata.labels.get(LABEL).is_some_and(|name| name == COMPONENT)
            && let Some(Ok(renewed)) = LeaseSpec::new(&other.field_value("spec")).renew_time().map(str::parse)
            && now.duration_since(renewed) > DURATION
        {
            writes.push(
                Write::new(key, Operation::Delete(Deletion::default())).expecting(other.metadata.resource_version),
            );
        }
    }
    Ok(Plan { writes })
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_name_is_that_of_kubernetes() {
        assert_eq!(super::name("n1"), "apiserver-2ccjftmartb4phpgou7e2uomw4");
    }
}
