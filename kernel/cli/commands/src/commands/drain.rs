//! `drain`: cordons a node, evicts its pods as their disruption budgets allow, and waits until they are gone.
use super::{
    cordon,
    delete::until_gone,
    plan::{Change, PlanFlags},
    write_args::DryRun,
};
use crate::{any_object::controller_of, time_limit::within};
use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use sampan_api::{
    Reason,
    pod_model::is_finished,
    rpc::{self, write_request::Call},
    views::{Pod, Volume},
};
use sampan_manifests::doc::Doc;
use sampan_output::terminal;
use sampan_printers::age;
use sampan_session::{
    Session,
    failure::{self, AlreadyReported, ErrorTracker},
};
use std::{process::ExitCode, time::Duration};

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
    /// True if nothing is printed about the pods.
    #[arg(skip)]
    is_quiet: bool,
}

/// Delay before a retry if the disruption budget does not allow the eviction.
pub const EVICTION_RETRY_DELAY: Duration = Duration::from_secs(5);

/// The time after which a drain from the dashboard gives up.
const DASHBOARD_TIMEOUT: Duration = Duration::from_secs(240);

/// The pods of a node, by what happens to them.
#[derive(Default)]
struct Sorted {
    evict: Vec<Doc>,
    ignored: Vec<String>,
    daemons: Vec<String>,
    unmanaged: Vec<String>,
    with_data: Vec<String>,
}

pub async fn run(args: DrainArgs, session: &Session) -> Result<ExitCode> {
    let mut errors = ErrorTracker::default();
    let nodes = cordon::nodes(&args.nodes, args.selector.as_deref(), session, &mut errors).await?;
    if args.planning.plan {
        let change = args.change(&nodes, session).await?;
        return change.show(args.planning.output.as_ref(), session, errors).await;
    }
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
    let sorted = args.pods(node, session).await?;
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
    args.evict_all(&sorted, session).await?;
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
            is_quiet: true,
            ..DrainArgs::default()
        }
    }

    /// Drains a node, and prints nothing.
    pub async fn drain_quietly(&self, node: &Doc, session: &Session) -> Result<()> {
        session.merge(&node.key(), &cordon::patch(true), 0).await?;
        self.evict_all(&self.pods(node, session).await?, session).await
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

    async fn evict_all(&self, sorted: &Sorted, session: &Session) -> Result<()> {
        let evictions = sorted.evict.iter().map(|pod| evict(pod, self, session));
        let Ok(results) = within(self.timeout, futures::future::join_all(evictions)).await else {
            bail!(
                "timed out waiting for pods to terminate after {:?}; the node stays cordoned",
                self.timeout
            );
        };
        results.into_iter().collect()
    }

    /// # Errors
    /// If there are pods that need another flag to be deleted; names the pods and the flags.
    fn sort(&self, pods: Vec<Doc>) -> Result<Sorted> {
        let mut sorted = Sorted::default();
        for pod in pods {
            let view = Pod::new(&pod.value);
            if view
                .metadata()
                .annotations()
                .contains_key("kubernetes.io/config.mirror")
            {
                continue;
            }

            let path = pod.key().path();
            let owner = controller_of(&pod.value);
            if owner.is_some_and(|owner| owner.kind() == "DaemonSet") {
                let list = if self.ignore_daemonsets {
                    &mut sorted.ignored
                } else {
                    &mut sorted.daemons
                };
                list.push(path);
                continue;
            }

            let finished = is_finished(view.status().phase());
            if owner.is_none() && !finished {
                sorted.unmanaged.push(path.clone());
            }
            let is_empty_dir = |volume: Volume<'_>| volume.json().get(Volume::EMPTY_DIR.name).is_some();
            if !finished && !self.delete_emptydir_data && view.spec().volumes().iter().any(is_empty_dir) {
                sorted.with_data.push(path);
            }
            sorted.evict.push(pod);
        }

        self.check_flags(&sorted)?;
        Ok(sorted)
    }

    fn check_flags(&self, sorted: &Sorted) -> Result<()> {
        let mut reasons = Vec::new();
        if !sorted.daemons.is_empty() {
            reasons.push(format!(
                "cannot delete DaemonSet-managed Pods (use --ignore-daemonsets to ignore): {}",
                sorted.daemons.join(", ")
            ));
        }
        if !sorted.with_data.is_empty() {
            reasons.push(format!(
                "cannot delete Pods with local storage (use --delete-emptydir-data to override): {}",
                sorted.with_data.join(", ")
            ));
        }
        if !sorted.unmanaged.is_empty() && !self.force {
            reasons.push(format!(
                "cannot delete Pods that declare no controller (use --force to override): {}",
                sorted.unmanaged.join(", ")
            ));
        }

        ensure!(reasons.is_empty(), "{}", reasons.join("\n"));
        Ok(())
    }
}

/// Evicts a pod as soon as its disruption budgets allow it, and waits until it is gone. A dry run does not wait: it
/// fails if a budget does not allow the eviction now.
async fn evict(pod: &Doc, args: &DrainArgs, session: &Session) -> Result<()> {
    if !args.is_quiet {
        println!("evicting pod {}{}", pod.key().path(), args.dry_run.suffix());
    }
    if args.dry_run == DryRun::Client {
        return Ok(());
    }

    let is_dry_run = args.dry_run == DryRun::Server;
    loop {
        match session.delete(args.eviction(pod)).await {
            Ok(_) if is_dry_run => {}
            Ok(_) => until_gone(pod, session).await?,
            Err(error) if failure::is_not_found(&error) => {}
            Err(error) if failure::reason(&error) == Some(Reason::TooManyRequests) => {
                let what = format!("error when evicting pods/\"{}\" -n \"{}\"", pod.name(), pod.namespace());
                if is_dry_run {
                    terminal::error_line(&format!("{what}: {error:#}"));
                    return Err(AlreadyReported.into());
                }
                terminal::error_line(&format!(
                    "{what} (will retry after {EVICTION_RETRY_DELAY:?}): {error:#}"
                ));
                tokio::time::sleep(EVICTION_RETRY_DELAY).await;
                continue;
            }
            Err(error) => return Err(error),
        }

        if !is_dry_run && !args.is_quiet {
            println!("{} evicted", pod.full_name());
        }
        return Ok(());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;
    use serde_json::json;
    use test_support::manifests::PodManifest;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: DrainArgs,
    }

    fn owned_pod(name: &str, owner: Option<&str>, spec: serde_json::Value) -> Doc {
        let owners = owner
            .map(|kind| json!([{"kind": kind, "name": "x", "controller": true}]))
            .unwrap_or_default();
        let pod = PodManifest::named(name).namespace("default").spec(spec);
        Doc::new(pod.metadata(json!({"ownerReferences": owners})).json()).unwrap()
    }

    #[test]
    fn pods_that_would_be_lost_need_a_flag() {
        let pods = || {
            vec![
                owned_pod("kept", Some("ReplicaSet"), json!({})),
                owned_pod("alone", None, json!({})),
                owned_pod("data", Some("Job"), json!({"volumes": [{"name": "v", "emptyDir": {}}]})),
                owned_pod("daemon", Some("DaemonSet"), json!({})),
            ]
        };
        let sort = |line: &[&str]| Line::parse_from(["drain", "n1"].iter().chain(line)).args.sort(pods());
        let Err(error) = sort(&[]) else {
            panic!("everything would be lost")
        };
        for word in [
            "--ignore-daemonsets",
            "--delete-emptydir-data",
            "--force",
            "default/alone",
        ] {
            assert!(error.to_string().contains(word), "{error}");
        }
        let sorted = sort(&["--ignore-daemonsets", "--delete-emptydir-data", "--force"]).unwrap();
        assert_eq!(
            sorted.evict.iter().map(Doc::name).collect::<Vec<_>>(),
            ["kept", "alone", "data"]
        );
    }
}
