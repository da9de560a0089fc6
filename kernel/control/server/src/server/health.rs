//! The health of a server, as `/livez`, `/readyz` and the gRPC health service report it.
use crate::Server;
use sampan_api::rpc::objects_server::SERVICE_NAME;
use sampan_replica::ReplicaHandle;
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use tonic_health::{ServingStatus, server::HealthReporter};

/// Interval between two updates of the gRPC health service.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// The name of a check, and why it fails. The names are those of kube-apiserver's checks with the same purpose.
type Check = (&'static str, Option<&'static str>);

/// The checks of a server's health. Their reasons name no path, since callers need no credentials.
#[derive(Clone)]
pub struct Health {
    replica: ReplicaHandle,
    serving: CancellationToken,
}

impl Health {
    /// Checks that the server is live. A missing leader does not count: a restart would bring none.
    pub fn liveness(&self) -> Vec<Check> {
        let why = "the server cannot write to its disk: see `sampan status`";
        vec![("etcd", self.replica.failure().map(|_| why))]
    }

    /// Checks that clients should use this server.
    pub fn readiness(&self) -> Vec<Check> {
        let lacks_leader = self.replica.status().leader == 0 || !self.replica.has_leader();
        let lacks_state = self.replica.snapshot().revision() == 0;
        let is_ending = self.serving.is_cancelled();
        let mut checks = self.liveness();
        checks.extend([
            ("etcd-readiness", lacks_leader.then_some("the server sees no leader")),
            (
                "informer-sync",
                lacks_state.then_some("the server has not received the cluster's state"),
            ),
            (
                "shutdown",
                is_ending.then_some("the server is shutting down, or was removed"),
            ),
        ]);
        checks
    }
}

impl Server {
    /// The checks of the server's health.
    pub fn health(&self) -> Health {
        Health {
            replica: self.replica.clone(),
            serving: self.lifecycle.serving.clone(),
        }
    }
}

/// Keeps the gRPC health service up to date while the server serves. An election does not show there: calls wait for it.
pub async fn report(health: Health, reporter: HealthReporter) {
    let mut reported = ServingStatus::Serving;
    let pause = || health.serving.run_until_cancelled(tokio::time::sleep(REPORT_INTERVAL));
    while pause().await.is_some() {
        let status = if health.replica.has_leader() && health.replica.failure().is_none() {
            ServingStatus::Serving
        } else {
            ServingStatus::NotServing
        };
        if std::mem::replace(&mut reported, status) != status {
            for service in ["", SERVICE_NAME] {
                reporter.set_service_status(service, status).await;
            }
        }
    }
}
