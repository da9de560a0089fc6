//! `drain`: cordons a node, evicts its pods as their disruption budgets allow, and waits until they are gone.
mod selection;

use super::{
    cordon,
    delete::until_gone,
    plan::{Change, PlanFlags},
    write_args::DryRun,
};
use crate::{any_object::controller_of, time_limit::within};
use anyhow::{Context, Result};
use clap::Args;
use futures::future::join_all;
use sampan_api::{
    Key, Reason, kinds,
    rpc::{self, write_request::Call},
    views::Node,
};
use sampan_dashboard::DrainStep;
use sampan_health::TimedOut;
use sampan_manifests::doc::Doc;
use sampan_output::terminal;
use sampan_printers::age;
use sampan_session::{
    Session,
    failure::{self, AlreadyReported, ErrorTracker},
};
use selection::Sorted;
use std::{cell::RefCell, collections::BTreeMap, process::ExitCode, time::Duration};

const EXAMPLES: &str = "Examples:
  sampan drain n1
  sampan drain n1 --plan               # where its pods would go, and what would block
  sampan drain n1 --delete-emptydir-data --grace-period=10 --timeout=5m
  sampan drain n1 --disable-eviction   # ignores disruption budgets
  sampan drain n1 --force              # also pods without a controller";

#[derive(Debug, Default, Args)]
#[command(after_help = EXAMPLES)]
pub struct DrainArgs {
    /// Names of the nodes
    #[arg(value_name = "NODE")]
    nodes: Vec<String>,
    /// Selector (label query) of the nodes
    #[arg(short = 'l', long)]
    selector: Option<String>,
    /// Ignore DaemonSet-managed pods
    #[arg(long)]
    ignore_daemonsets: bool,
    /// Continue even if there are pods using emptyDir (local data that is deleted with them)
    #[arg(long)]
    delete_emptydir_data: bool,
    /// Continue even if there are pods that do not declare a controller
    #[arg(long)]
    force: bool,
    /// Seconds given to each pod to terminate gracefully; -1 means its own terminationGracePeriodSeconds
    #[arg(long, value_name = "SECONDS", allow_negative_numbers = true, default_value_t = -1)]
    grace_period: i64,
    /// Delete pods instead of evicting them, which bypasses PodDisruptionBudgets
    #[arg(long)]
    disable_eviction: bool,
    /// Time to wait before giving up; 0 means no limit
    #[arg(long, value_parser = age::parse_duration, default_value = "0s")]
    timeout: Duration,
    /// Selector (label query) to filter the pods on the node
    #[arg(long)]
    pod_selector: Option<String>,
    /// Dry-run strategy
    #[arg(long, value_enum, default_value_t, num_args = 0..=1, default_missing_value = "client", require_equals = true)]
    dry_run: DryRun,
    #[command(flatten)]
    planning: PlanFlags,
    #[arg(skip)]
    is_dashboard: bool,
}

/// Delay before a retry if the disruption budget does not allow the eviction.
pub const EVICTION_RETRY_DELAY: Duration = Duration::from_secs(5);

/// The time after which a drain from the dashboard gives up.
const DASHBOARD_TIMEOUT: Duration = Duration::from_secs(240);

pub async fn run(args: DrainArgs, session: &Session) -> Result<ExitCode> {
    let mut errors = ErrorTracker::default();
    let nodes = cordon::nodes(&args.nodes, args.selector.as_deref(), session, &mut errors).await?;
    if args.planning.plan {
        let change = args.change(&nodes, session).await?;
        return change.show(args.planning.output.as_ref(), session, errors).await;
    }

    let mut refusals = ErrorTracker::default();
    for node in &nodes {
        refusals.note(args.check(node, session).await.with_context(|| unable(node)));
    }
    refusals.finish()?;

    for node in &nodes {
        errors.note(drain(&args, node, session).await.with_context(|| unable(node)));
    }
    errors.finish().map(|()| ExitCode::SUCCESS)
}

fn unable(node: &Doc) -> String {
    format!("unable to drain node \"{}\"", node.name())
}

async fn drain(args: &DrainArgs, node: &Doc, session: &Session) -> Result<()> {
    cordon::set(node, true, args.dry_run, session).await?;
    let sorted = args.pods_or_uncordon(node, session).await?;
    if !sorted.ignored.is_empty() {
        terminal::warn(&format!(
            "ignoring DaemonSet-managed Pods: {}",
            sorted.ignored.join(", ")
        ));
    }
    if !sorted.unmanaged.is_empty() {
        terminal::warn(&format!(
            "deleting Pods that declare no controller: {}",
            sorted.unmanaged.join(", ")
        ));
    }
    let print = async |step: DrainStep<'_>| args.print(step);
    args.evict_all(&sorted, &print, session).await?;
    println!("{} drained{}", node.full_name(), args.dry_run.suffix());
    Ok(())
}

impl DrainArgs {
    /// Returns the flags of a drain from the dashboard. `force` also takes pods without a controller or with local data.
    pub fn of_dashboard(force: bool) -> Self {
        DrainArgs {
            ignore_daemonsets: true,
            delete_emptydir_data: force,
            force,
            grace_period: -1,
            timeout: DASHBOARD_TIMEOUT,
            is_dashboard: true,
            ..DrainArgs::default()
        }
    }

    /// Drains a node, and passes on its steps in place of printing them.
    pub async fn drain_with(&self, node: &Doc, tell: &impl AsyncFn(DrainStep<'_>), session: &Session) -> Result<()> {
        self.check(node, session).await?;
        tell(DrainStep::Cordoning).await;
        session.merge(&node.key(), &cordon::patch(true), 0).await?;
        let sorted = self.pods_or_uncordon(node, session).await?;
        tell(DrainStep::Cordoned).await;
        self.evict_all(&sorted, tell, session).await
    }

    /// Fails before anything is changed, if a pod needs a flag or the user may not evict it.
    async fn check(&self, node: &Doc, session: &Session) -> Result<()> {
        let sorted = self.pods(node, session).await?;
        if self.dry_run == DryRun::Client {
            return Ok(());
        }
        let trials = sorted.evict.iter().map(|pod| {
            session.delete(rpc::DeleteRequest {
                dry_run: true,
                ..self.eviction(pod)
            })
        });
        let mut errors = join_all(trials).await.into_iter().filter_map(Result::err);
        errors.find(failure::is_forbidden).map_or(Ok(()), Err)
    }

    /// A pod that needs a flag can arrive between the check and the cordon. The node is then left as it was.
    async fn pods_or_uncordon(&self, node: &Doc, session: &Session) -> Result<Sorted> {
        let sorted = self.pods(node, session).await;
        let was_cordoned = Node::new(&node.value).spec().unschedulable();
        if sorted.is_err() && !was_cordoned && self.dry_run == DryRun::None {
            let uncordoned = session.merge(&node.key(), &cordon::patch(false), 0).await;
            uncordoned.context("the node stays cordoned")?;
        }
        sorted
    }

    /// Returns the steps of a drain. All nodes are cordoned first, so the plan shows where their pods end up.
    pub async fn change(&self, nodes: &[Doc], session: &Session) -> Result<Change<'static>> {
        let mut change = cordon::change(nodes, true);
        for node in nodes {
            for pod in self.pods(node, session).await.with_context(|| unable(node))?.evict {
                change.write(&pod.key(), Call::Delete(self.eviction(&pod))).done = Some("evicted");
            }
        }
        Ok(change)
    }

    async fn pods(&self, node: &Doc, session: &Session) -> Result<Sorted> {
        let selection = rpc::Selection::of("pods")
            .with_labels(self.pod_selector.clone().unwrap_or_default())
            .with_fields(format!("spec.nodeName={}", node.name()));
        self.sort(session.list(&selection).await?.objects)
    }

    fn eviction(&self, pod: &Doc) -> rpc::DeleteRequest {
        rpc::DeleteRequest {
            grace_period_seconds: u32::try_from(self.grace_period).ok(),
            evict: !self.disable_eviction,
            dry_run: self.dry_run == DryRun::Server,
            ..rpc::DeleteRequest::of(&pod.key(), pod.uid())
        }
    }

    async fn evict_all(&self, sorted: &Sorted, tell: &impl AsyncFn(DrainStep<'_>), session: &Session) -> Result<()> {
        let awaited = RefCell::new(BTreeMap::new());
        let objects = || Vec::from_iter(awaited.borrow().values().cloned());
        let tell = async |step: DrainStep<'_>| {
            note_awaited(&step, &mut awaited.borrow_mut());
            tell(step).await;
        };

        let printed = || if self.is_dashboard { Vec::new() } else { objects() };
        let evictions = join_all(sorted.evict.iter().map(|pod| evict(pod, self, &tell, session)));
        let explained = sampan_health::explain_changing(&printed, session, evictions);
        let Ok(results) = within(self.timeout, explained).await else {
            return Err(TimedOut::of(&objects(), session).await.error(format!(
                "timed out waiting for pods to terminate after {:?}; the node stays cordoned",
                self.timeout
            )));
        };
        results.into_iter().collect()
    }

    fn print(&self, step: DrainStep<'_>) {
        match step {
            DrainStep::Selected(pod) => println!("evicting pod {}{}", pod.key().path(), self.dry_run.suffix()),
            DrainStep::Blocked(pod, error) => {
                let retry = match self.dry_run {
                    DryRun::None => format!(" (will retry after {EVICTION_RETRY_DELAY:?})"),
                    _ => String::new(),
                };
                let what = format!("pods/\"{}\" -n \"{}\"", pod.name(), pod.namespace());
                terminal::error_line(&format!("error when evicting {what}{retry}: {error:#}"));
            }
            DrainStep::Gone(pod) => println!("{} evicted", pod.full_name()),
            DrainStep::Cordoning | DrainStep::Cordoned | DrainStep::Evicting(_) | DrainStep::Terminating(_) => {}
        }
    }
}

/// Keeps, by the uid of each pod that is not gone, the object on which its eviction depends.
fn note_awaited(step: &DrainStep<'_>, awaited: &mut BTreeMap<String, Key>) {
    let (pod, object) = match step {
        DrainStep::Terminating(pod) => (pod, Some(pod.key())),
        // A budget waits for the other pods of the workload.
        DrainStep::Blocked(pod, _) => (pod, workload_of(pod)),
        DrainStep::Gone(pod) => (pod, None),
        _ => return,
    };
    awaited.remove(pod.uid());
    awaited.extend(object.map(|object| (pod.uid().to_owned(), object)));
}

/// Returns the controller of a pod, if that is of a built-in kind.
fn workload_of(pod: &Doc) -> Option<Key> {
    let owner = controller_of(&pod.value)?;
    let kind = kinds::of_manifest(owner.api_version(), owner.kind()).ok()?;
    Some(Key::new(kind.resource, pod.namespace(), owner.name()))
}

/// Evicts a pod as soon as its disruption budgets allow it, and waits until it is gone. A dry run does not wait: it
/// fails if a budget does not allow the eviction now.
async fn evict(pod: &Doc, args: &DrainArgs, tell: &impl AsyncFn(DrainStep<'_>), session: &Session) -> Result<()> {
    tell(DrainStep::Selected(pod)).await;
    if args.dry_run == DryRun::Client {
        return Ok(());
    }

    let is_dry_run = args.dry_run == DryRun::Server;
    loop {
        tell(DrainStep::Evicting(pod)).await;
        match session.delete(args.eviction(pod)).await {
            Ok(_) if is_dry_run => {}
            Ok(_) => {
                tell(DrainStep::Terminating(pod)).await;
                until_gone(pod, session).await?;
            }
            Err(error) if failure::is_not_found(&error) => {}
            Err(error) if failure::reason(&error) == Some(Reason::TooManyRequests) => {
                tell(DrainStep::Blocked(pod, &error)).await;
                if is_dry_run {
                    return Err(AlreadyReported.into());
                }
                tokio::time::sleep(EVICTION_RETRY_DELAY).await;
                continue;
            }
            Err(error) => return Err(error),
        }

        if !is_dry_run {
            tell(DrainStep::Gone(pod)).await;
        }
        return Ok(());
    }
}
