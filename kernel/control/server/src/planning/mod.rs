//! The service `Planning`: makes a change in a fork of the state, runs the cluster's plugins there, and reports the effects.
//!
//! `fork` puts the server's write path and loops on a copy of the state, and `simulation` steps them together with the `steps`
//! of the change and with ideal `nodes`. `trace` notes what happens on the way, and `report` draws the conclusions.
//!
//! Keeps the invariants F1 F2 F3 F4 of `docs/internals/plan.md`.
mod budget;
mod fork;
mod nodes;
mod pod_needs;
mod report;
mod simulation;
mod steps;
mod trace;
mod workloads;

pub use fork::Blueprint;

use budget::Budget;
use sampan_api::{ApiError, Reason, rpc};
use sampan_auth::{authentication::caller, pki::Identity};
use sampan_objects::RpcResult;
use sampan_state::Store;
use simulation::Simulation;
use std::{sync::Arc, time::Duration};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response};

/// Size limit of a request, which has all manifests of a change.
pub const MAX_REQUEST_BYTES: usize = 64 << 20;
const MAX_STEPS: usize = 20_000;

/// The time for which a plan waits for those before it.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(25);

/// Implementation of the service `Planning`.
pub struct Planning {
    blueprint: Arc<Blueprint>,
    /// A plan takes a core, so there is one at a time.
    turn: Arc<Semaphore>,
    serving: CancellationToken,
}

impl Planning {
    pub fn new(blueprint: Blueprint, serving: CancellationToken) -> Self {
        Planning {
            blueprint: Arc::new(blueprint),
            turn: Arc::new(Semaphore::new(1)),
            serving,
        }
    }

    async fn plan(&self, who: Identity, steps: Vec<rpc::PlanStep>) -> Result<rpc::PlanReport, ApiError> {
        if steps.is_empty() {
            return Err(ApiError::bad_request("the change has no steps"));
        }
        if steps.len() > MAX_STEPS {
            let message = format!("the change has {} steps, and {MAX_STEPS} are the limit", steps.len());
            return Err(ApiError::new(Reason::TooLarge, message));
        }
        let turn = tokio::time::timeout(QUEUE_TIMEOUT, self.turn.clone().acquire_owned()).await;
        let busy = |_| {
            ApiError::new(
                Reason::TooManyRequests,
                "this server is busy with other plans: try again",
            )
        };
        let turn = turn.map_err(busy)?;
        let blueprint = self.blueprint.clone();
        blueprint.replica.barrier().await?;
        let (_, store) = blueprint.replica.state().await?;
        let cancelled = self.serving.child_token();
        let _ends_with_the_call = cancelled.clone().drop_guard();
        let work = move || {
            // The span marks what the plugins of the fork cause in the server's log.
            let _held = (turn, tracing::error_span!("plan").entered());
            sampan_metrics::muted(|| run(&blueprint, &store, &who, &steps, &Budget::new(cancelled)))
        };
        let report = sampan_tasks::spawn_blocking(work).await;
        report.map_err(|error| ApiError::internal(format!("the plan has failed: {error}")))?
    }
}

/// Simulates the change. If the cluster has work under way, a second run without the change tells which effects are not its own.
fn run(
    blueprint: &Blueprint,
    store: &Store,
    who: &Identity,
    steps: &[rpc::PlanStep],
    budget: &Budget,
) -> Result<rpc::PlanReport, ApiError> {
    let mut report = rpc::PlanReport {
        revision: store.revision(),
        ..rpc::PlanReport::default()
    };
    let ended = Simulation::start(blueprint, store, budget)?.run(who, steps);
    let mut findings = report::Findings::of(&ended);
    let is_settled = ended.was_settled;
    (report.results, report.incomplete) = (ended.steps.results(), ended.incomplete.clone().unwrap_or_default());
    drop(ended);
    // A caller whose steps are all refused learns nothing about the cluster.
    if report.incomplete.is_empty() && report.results.iter().all(|result| result.failure.is_some()) {
        return Ok(report);
    }
    if !is_settled && !findings.is_empty() && report.incomplete.is_empty() {
        let control = Simulation::start(blueprint, store, budget)?.run(who, &[]);
        findings.subtract(&report::Findings::of(&control));
        report.incomplete = control.incomplete.unwrap_or_default();
    }
    findings.show(who, &store.snapshot(), &mut report);
    Ok(report)
}

impl rpc::planning_server::Planning for Planning {
    async fn run(&self, request: Request<rpc::PlanRequest>) -> RpcResult<rpc::PlanReport> {
        let who = Identity::clone(&caller(&request)?);
        Ok(Response::new(self.plan(who, request.into_inner().steps).await?))
    }
}
