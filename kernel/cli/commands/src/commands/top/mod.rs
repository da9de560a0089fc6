//! `top`: shows the resources that nodes and pods use.
mod details;
mod load;

use crate::targets::{self, Scope};
use anyhow::{Context, Result, bail};
use clap::{Args, Subcommand, ValueEnum};
use load::{Load, NodeLoad, PodLoad, measure};
use sampan_api::{
    kinds, quantity,
    views::{Node, Pod},
};
use sampan_manifests::doc::Doc;
use sampan_output::{
    Table,
    formats::merged::{self, SortKey},
    terminal,
};
use sampan_session::{ContextSelection, Session, failure};
use serde_json::Value;
use std::{
    cmp::Reverse,
    collections::{HashMap, HashSet},
};

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  sampan top nodes\n  sampan top pods -A --sort-by=cpu")]
pub struct TopArgs {
    #[command(subcommand)]
    what: TopCommand,
}

#[derive(Debug, Subcommand)]
enum TopCommand {
    /// Display the resource usage of nodes
    #[command(visible_aliases = ["nodes", "no"])]
    Node(NodeArgs),
    /// Display the resource usage of pods
    #[command(visible_aliases = ["pods", "po"])]
    Pod(PodArgs),
}

#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  sampan top nodes\n  sampan top node n1\n  sampan top nodes -l disk=ssd --sort-by=memory"
)]
struct NodeArgs {
    #[command(flatten)]
    shown: SelectionArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  sampan top pods
  sampan top pods -A --sort-by=cpu
  sampan top pod web-0 --containers
  sampan top pods -l app=web -o wide")]
struct PodArgs {
    #[command(flatten)]
    shown: SelectionArgs,
    /// List pods across all namespaces
    #[arg(short = 'A', long, conflicts_with = "name")]
    all_namespaces: bool,
    /// Print the usage of each container
    #[arg(long, conflicts_with = "output")]
    containers: bool,
}

#[derive(Debug, Args)]
struct SelectionArgs {
    /// Name of the node or pod [default: all]
    name: Option<String>,
    /// Selector (label query) to filter on, as in app=web,tier!=db
    #[arg(short = 'l', long, conflicts_with = "name")]
    selector: Option<String>,
    /// Sort by CPU or memory usage, highest first [default: by name]
    #[arg(long, value_enum)]
    sort_by: Option<SortBy>,
    /// Don't print headers
    #[arg(long)]
    no_headers: bool,
    /// `wide` adds network and disk usage, and Linux pressure stall information (PSI)
    #[arg(short = 'o', long, value_parser = ["wide"])]
    output: Option<String>,
    #[command(flatten)]
    contexts: ContextSelection,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum SortBy {
    Cpu,
    Memory,
}

/// Replaces a figure that is not known.
const UNKNOWN: &str = "<unknown>";

impl TopArgs {
    pub fn contexts(&self) -> &ContextSelection {
        match &self.what {
            TopCommand::Node(args) => &args.shown.contexts,
            TopCommand::Pod(args) => &args.shown.contexts,
        }
    }
}

pub async fn run(args: &TopArgs, session: &Session) -> Result<()> {
    match &args.what {
        TopCommand::Node(args) => nodes(&args.shown, session).await,
        TopCommand::Pod(args) => pods(args, session).await,
    }
}

async fn nodes(shown: &SelectionArgs, session: &Session) -> Result<()> {
    let nodes = shown.objects("nodes", false, session).await?;
    if nodes.is_empty() {
        terminal::note_no_resources(None);
        return Ok(());
    }
    let loads = match measure(shown.name.as_deref().unwrap_or_default(), shown.is_wide(), session).await {
        Err(error) if shown.can_do_without(&error) => {
            let metrics = shown.objects("nodes.metrics.k8s.io", false, session).await?;
            metrics.iter().map(NodeLoad::of_metrics).collect()
        }
        measured => measured?,
    };
    let measured = by_name(&loads);
    let load_of = |node: &Doc| measured.get(node.name()).map(|found| found.load).unwrap_or_default();
    let keys = sort_keys(nodes.iter().map(load_of), shown.sort_by);
    merged::table(&mut node_table(&nodes, &loads, shown), !shown.no_headers, keys);
    Ok(())
}

async fn pods(args: &PodArgs, session: &Session) -> Result<()> {
    match measured_pods(args, session).await {
        Err(error) if args.shown.can_do_without(&error) => {
            let metrics = args
                .shown
                .objects("pods.metrics.k8s.io", args.all_namespaces, session)
                .await?;
            let loads = metrics.iter().map(PodLoad::of_metrics).collect();
            print_pods(loads, args);
            Ok(())
        }
        shown => shown,
    }
}

async fn measured_pods(args: &PodArgs, session: &Session) -> Result<()> {
    let pods = args.shown.objects("pods", args.all_namespaces, session).await?;
    let node = match pods.as_slice() {
        [] => {
            terminal::note_no_resources((!args.all_namespaces).then_some(session.namespace.as_str()));
            return Ok(());
        }
        // The other nodes need not be asked for a single pod.
        [pod] => match Pod::new(&pod.value).spec().node_name() {
            "" => bail!("{} is not bound to a node yet", pod.full_name()),
            node => node,
        },
        _ => "",
    };

    let mut loads: Vec<PodLoad> = measure(node, args.shown.is_wide(), session)
        .await?
        .into_iter()
        .flat_map(|node| node.pods)
        .collect();
    let wanted: HashSet<&str> = pods.iter().map(Doc::uid).collect();
    loads.retain(|load| wanted.contains(load.uid.as_str()));
    if loads.is_empty() {
        bail!("none of these pods has a running container: `sampan get pods` shows their status");
    }
    print_pods(loads, args);
    Ok(())
}

fn print_pods(loads: Vec<PodLoad>, args: &PodArgs) {
    let rows = |pod: &PodLoad| std::iter::repeat_n(pod.total(), if args.containers { pod.containers.len() } else { 1 });
    let keys = sort_keys(loads.iter().flat_map(rows), args.shown.sort_by);
    merged::table(&mut pod_table(loads, args), !args.shown.no_headers, keys);
}

impl SelectionArgs {
    fn is_wide(&self) -> bool {
        self.output.is_some()
    }

    /// Reports whether a right is missing that the objects of `metrics.k8s.io` do not need. They lack the wide columns.
    fn can_do_without(&self, error: &anyhow::Error) -> bool {
        failure::is_forbidden(error) && !self.is_wide()
    }

    /// Returns the named object, or the selected ones.
    async fn objects(&self, kind: &str, all_namespaces: bool, session: &Session) -> Result<Vec<Doc>> {
        let kind = kinds::of_resource(kind).with_context(|| format!("{kind} is no resource"))?;
        if let Some(name) = &self.name {
            return Ok(vec![session.get(&targets::key(kind, &session.namespace, name)).await?]);
        }
        let scope = Scope {
            all_namespaces,
            labels: self.selector.clone().unwrap_or_default(),
            ..Scope::default()
        };
        scope.check()?;
        scope.list(kind, session).await
    }
}

/// Returns the sort key of a load, with which the greatest comes first. It is the same for all if sorted by name.
fn order(load: Load, by: Option<SortBy>) -> Reverse<Option<u64>> {
    Reverse(match by {
        None => None,
        Some(SortBy::Cpu) => load.millicores,
        Some(SortBy::Memory) => load.memory,
    })
}

/// Returns the ascending keys of rows with these loads, in the order of their table.
fn sort_keys(loads: impl Iterator<Item = Load>, by: Option<SortBy>) -> Vec<SortKey> {
    let mut orders: Vec<_> = loads.map(|load| order(load, by)).collect();
    orders.sort();
    let key = |Reverse(used): Reverse<Option<u64>>| Some(Value::from(used.map_or(1.0, |used| -(used as f64))));
    orders.into_iter().map(key).collect()
}

fn by_name(loads: &[NodeLoad]) -> HashMap<&str, &NodeLoad> {
    loads.iter().map(|load| (load.name.as_str(), load)).collect()
}

fn node_table(nodes: &[Doc], loads: &[NodeLoad], shown: &SelectionArgs) -> Table {
    let loads = by_name(loads);
    let measured = |node: &Doc| {
        let found = loads.get(node.name());
        found.map(|found| (found.load, found.details)).unwrap_or_default()
    };
    let mut rows: Vec<_> = nodes.iter().map(|node| (measured(node), node)).collect();
    rows.sort_by_key(|((load, _), node)| (order(*load, shown.sort_by), node.name().to_owned()));

    let mut headers = vec!["NAME", "CPU(cores)", "CPU(%)", "MEMORY(bytes)", "MEMORY(%)"];
    headers.extend(shown.is_wide().then_some(details::HEADERS).into_iter().flatten());
    let mut table = Table::new(headers);
    for ((load, details), node) in rows {
        let allocatable = Node::new(&node.value).status().allocatable();
        let amount = |resource| allocatable.get(resource).and_then(Value::as_str).unwrap_or_default();
        let cores = quantity::millis(amount("cpu")).ok();
        let memory = quantity::units(amount("memory")).ok();
        let mut row = vec![
            node.name().to_owned(),
            cpu(load),
            percent(load.millicores, cores),
            mebibytes(load),
            percent(load.memory, memory),
        ];
        row.extend(shown.is_wide().then(|| details.cells()).into_iter().flatten());
        table.row(row);
    }
    table
}

fn pod_table(mut loads: Vec<PodLoad>, args: &PodArgs) -> Table {
    let by = args.shown.sort_by;
    loads.sort_by_key(|pod| (order(pod.total(), by), pod.namespace.clone(), pod.name.clone()));

    let mut headers = Vec::new();
    headers.extend(args.all_namespaces.then_some("NAMESPACE"));
    headers.extend(args.containers.then_some("POD"));
    headers.extend(["NAME", "CPU(cores)", "MEMORY(bytes)"]);
    headers.extend(args.shown.is_wide().then_some(details::HEADERS).into_iter().flatten());
    let has_sleepers = loads.iter().any(|pod| pod.is_asleep);
    headers.extend(has_sleepers.then_some("ASLEEP"));
    let mut table = Table::new(headers);

    for mut pod in loads {
        let total = (pod.name.clone(), pod.total());
        let rows = if args.containers {
            pod.containers
                .sort_by_key(|(name, load)| (order(*load, by), name.clone()));
            pod.containers
        } else {
            vec![total]
        };

        for (name, load) in rows {
            let mut row = Vec::new();
            row.extend(args.all_namespaces.then(|| pod.namespace.clone()));
            row.extend(args.containers.then(|| pod.name.clone()));
            row.extend([name, cpu(load), mebibytes(load)]);
            row.extend(args.shown.is_wide().then(|| pod.details.cells()).into_iter().flatten());
            row.extend(has_sleepers.then(|| pod.is_asleep.to_string()));
            table.row(row);
        }
    }
    table
}

fn cpu(load: Load) -> String {
    load.millicores
        .map_or_else(|| UNKNOWN.to_owned(), |cores| format!("{cores}m"))
}

fn mebibytes(load: Load) -> String {
    load.memory
        .map_or_else(|| UNKNOWN.to_owned(), |bytes| format!("{}Mi", bytes >> 20))
}

fn percent(used: Option<u64>, all: Option<i64>) -> String {
    let all = all.and_then(|all| u64::try_from(all).ok()).filter(|all| *all > 0);
    match (used, all) {
        (Some(used), Some(all)) => format!("{}%", used.saturating_mul(100) / all),
        _ => UNKNOWN.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn load(millicores: u64, mebibytes: u64) -> Load {
        Load {
            millicores: Some(millicores),
            memory: Some(mebibytes << 20),
        }
    }

    fn pod_load(name: &str, containers: Vec<(String, Load)>) -> PodLoad {
        PodLoad {
            namespace: "default".into(),
            name: name.into(),
            uid: name.into(),
            is_asleep: false,
            containers,
            details: details::Details::default(),
        }
    }

    fn args(containers: bool, sort_by: Option<SortBy>) -> PodArgs {
        PodArgs {
            shown: SelectionArgs {
                name: None,
                selector: None,
                sort_by,
                no_headers: false,
                output: None,
                contexts: ContextSelection::default(),
            },
            all_namespaces: containers,
            containers,
        }
    }

    #[test]
    fn nodes_have_shares_of_what_they_offer() {
        let node = |name: &str| {
            Doc::new(json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name},
                "status": {"allocatable": {"cpu": "2", "memory": "1000Mi"}}}))
            .unwrap()
        };
        let loads = [NodeLoad {
            name: "n2".into(),
            load: load(500, 250),
            details: details::Details::default(),
            pods: Vec::new(),
        }];
        let nodes = [node("n1"), node("n2")];
        assert_eq!(
            node_table(&nodes, &loads, &args(false, Some(SortBy::Cpu)).shown).to_text(true),
            "NAME   CPU(cores)   CPU(%)      MEMORY(bytes)   MEMORY(%)\n\
             n2     500m         25%         250Mi           25%\n\
             n1     <unknown>    <unknown>   <unknown>       <unknown>\n"
        );
    }

    #[test]
    fn pods_are_sorted_by_name_or_by_load() {
        let loads = || {
            vec![
                pod_load("b", vec![("web".into(), load(5, 10)), ("proxy".into(), load(7, 1))]),
                pod_load("a", vec![("web".into(), load(1, 99))]),
            ]
        };
        assert_eq!(
            pod_table(loads(), &args(false, None)).to_text(true),
            "NAME   CPU(cores)   MEMORY(bytes)\na      1m           99Mi\nb      12m          11Mi\n"
        );
        let by_cpu = pod_table(loads(), &args(true, Some(SortBy::Cpu))).to_text(false);
        let names: Vec<&str> = by_cpu
            .lines()
            .filter_map(|line| line.split_whitespace().nth(2))
            .collect();
        assert_eq!(names, ["proxy", "web", "web"], "{by_cpu}");
        assert!(by_cpu.starts_with("default   b "), "{by_cpu}");
        let by_memory = pod_table(loads(), &args(false, Some(SortBy::Memory))).to_text(false);
        assert!(by_memory.starts_with("a "), "{by_memory}");
    }
}
