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
use futures::future::BoxFuture;
use sampan_api::{ApiError, Reason, rpc};
use sampan_auth::{authentication::caller, pki::Identity};
use sampan_objects::{RpcResult, Writer};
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
        let work =
            move |blueprint: &Blueprint, store: &Store, budget: &Budget| run(blueprint, store, &who, &steps, budget);
        self.in_turn(work).await
    }

    /// Lets a function write to a fork. With `has_effects` the cluster's plugins then run there, and the report has what they do.
    ///
    /// # Errors
    /// That of the function, or if the server is busy with other plans.
    pub async fn rehearse<T: Send + 'static>(
        &self,
        who: Identity,
        has_effects: bool,
        write: impl for<'a> FnOnce(&'a Writer) -> BoxFuture<'a, Result<T, ApiError>> + Send + 'static,
    ) -> Result<(T, Option<rpc::PlanReport>), ApiError> {
        let work = move |blueprint: &Blueprint, store: &Store, budget: &Budget| {
            if !has_effects {
                let server = blueprint.fork(store, budget, false)?;
                return Ok((budget.block_on(write(&server.writer))?, None));
            }
            let mut simulation = Simulation::start(blueprint, store, budget)?;
            let written = budget.block_on(write(&simulation.server.writer))?;
            // The run checks the budget again.
            let _ = simulation.follow();
            Ok((
                written,
                Some(conclude(simulation.run(&who, &[]), blueprint, store, &who, budget)?),
            ))
        };
        self.in_turn(work).await
    }

    /// Runs work on the latest state, after the plans before it.
    async fn in_turn<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Blueprint, &Store, &Budget) -> Result<T, ApiError> + Send + 'static,
    ) -> Result<T, ApiError> {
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
            sampan_metrics::muted(|| work(&blueprint, &store, &Budget::new(cancelled)))
        };
        let report = sampan_tasks::spawn_blocking(work).await;
        report.map_err(|error| ApiError::internal(format!("the plan has failed: {error}")))?
    }
}

fn run(
    blueprint: &Blueprint,
    store: &Store,
    who: &Identity,
    steps: &[rpc::PlanStep],
    budget: &Budget,
) -> Result<rpc::PlanReport, ApiError> {
    let ended = Simulation::start(blueprint, store, budget)?.run(who, steps);
    conclude(ended, blueprint, store, who, budget)
}

/// Reports a simulation. If the cluster has work under way, a second run without the change tells which effects are not its own.
fn conclude(
    ended: Simulation<'_>,
    blueprint: &Blueprint,
    store: &Store,
    who: &Identity,
    budget: &Budget,
) -> Result<rpc::PlanReport, ApiError> {
    let mut report = rpc::PlanReport {
        revision: store.revision(),
        ..rpc::PlanReport::default()
    };
    let mut findings = report::Findings::of(&ended);
    let is_settled = ended.was_settled;
    (report.results, report.incomplete) = (ended.steps.results(), ended.incomplete.clone().unwrap_or_default());
    drop(ended);
    // A caller whose steps are all refused learns nothing about the cluster.
    let has_only_failures = report.results.iter().all(|result| result.failure.is_some());
    if report.incomplete.is_empty() && !report.results.is_empty() && has_only_failures {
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
