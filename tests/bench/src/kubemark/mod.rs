//! Benchmark of a whole cluster, as Kubernetes' kubemark does it: three servers, many simulated nodes in this process, and
//! one real node, which shows whether those receive what an agent does. Each phase prints its figures when it ends.
mod limits;
mod machines;
mod nodes;
mod observer;
mod phases;
mod probe;
mod report;
mod workloads;

use crate::figure::Figure;
use anyhow::{Context, Result, ensure};
use limits::Limits;
use machines::{Hosts, Machines};
use phases::SimulatedCluster;
use probe::Probe;
use report::Sample;
use rustix::process::{Resource, getrlimit};
use sampan_client::ControlPlane;
use std::{
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::runtime::{Handle, Runtime};

pub const NODES: usize = 500;
const MAX_NODES: usize = 32_000;

/// Time in which the replaced pods end, and the length of the idle phase after it.
const SETTLING_TIME: Duration = Duration::from_secs(5);
const IDLE: Duration = Duration::from_secs(20);

/// The rollout of a small cluster is stretched to this time, so that the probe gets enough samples.
const MIN_ROLLOUT_SECONDS: f64 = 20.0;

#[derive(Debug, clap::Args)]
pub struct FleetOptions {
    /// The binary of the servers and the real node (`fleet`) [default: `sampan` beside this one]
    #[arg(long, value_name = "FILE")]
    sampan: Option<PathBuf>,
    /// Number of namespaces with Services and NetworkPolicies, which each node receives (`fleet`) [default: all, one for
    /// 100 nodes]
    #[arg(long, value_name = "COUNT")]
    service_namespaces: Option<usize>,
    /// Pods for each node. With fewer, more nodes fit on a machine (`fleet`)
    #[arg(long, value_name = "PODS", default_value_t = 30, value_parser = clap::value_parser!(u8).range(1..=30))]
    pods_per_node: u8,
    /// Most pods that the rollout replaces in a second (`fleet`)
    #[arg(long, value_name = "PODS", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    rollout_rate: u32,
    /// Time limit of each phase (`fleet`)
    #[arg(long, value_name = "SECONDS", default_value_t = 600)]
    phase_seconds: u64,
    /// Keep the logs of the servers and the real node, in a new directory within this one (`fleet`)
    #[arg(long, value_name = "DIR")]
    keep_logs: Option<PathBuf>,
}

#[derive(Clone, Copy, PartialEq)]
enum Phase {
    Join,
    Pods,
    Services,
    Rollout,
    Idle,
    LostLeader,
    Restart,
}

const PHASES: [(Phase, &str); 7] = [
    (Phase::Join, "join"),
    (Phase::Pods, "pods"),
    (Phase::Services, "services"),
    (Phase::Rollout, "rollout"),
    (Phase::Idle, "idle"),
    (Phase::LostLeader, "lost leader"),
    (Phase::Restart, "restart"),
];

struct Benchmark<'a> {
    nodes: usize,
    options: &'a FleetOptions,
    as_json: bool,
    /// The runtime and the directory of the simulated nodes.
    runtime: &'a Handle,
    home: &'a Path,
}

pub fn run(nodes: usize, options: &FleetOptions, as_json: bool) -> Result<()> {
    ensure!(
        (1..=MAX_NODES).contains(&nodes),
        "--nodes must be from 1 to {MAX_NODES}"
    );
    sampan_daemon::up::raise_file_limit();
    // A node has two connections while it changes its server.
    let files = 2 * nodes as u64 + 500;
    ensure!(
        getrlimit(Resource::Nofile).current.is_none_or(|most| most >= files),
        "{nodes} nodes need {files} open files: raise `ulimit -Hn`"
    );
    let binary = options.sampan.clone().map_or_else(crate::testbed::binary, Ok)?;
    let binary = binary
        .canonicalize()
        .with_context(|| format!("--sampan {}", binary.display()))?;
    let parent = options.keep_logs.clone().unwrap_or_else(std::env::temp_dir);
    let mut logs = std::fs::create_dir_all(&parent)
        .and_then(|()| tempfile::tempdir_in(&parent))
        .with_context(|| format!("cannot create a directory for the logs in {}", parent.display()))?;
    logs.disable_cleanup(options.keep_logs.is_some());
    let hosts = Hosts::make()?;
    // The syncs of thousands of joins would otherwise delay those of the servers.
    let home = tempfile::tempdir_in("/dev/shm")?;
    // The threads of a runtime stay in the network namespace in which it was made.
    let simulated = hosts.simulated.run(Runtime::new)?;
    let benchmark = Benchmark {
        nodes,
        options,
        as_json,
        runtime: simulated.handle(),
        home: home.path(),
    };
    let result = hosts
        .servers
        .run(|| Ok(Runtime::new()?.block_on(benchmark.run(&hosts, binary, logs.path()))));
    simulated.shutdown_background();
    result?.with_context(|| format!("the benchmark has stopped; the logs are in {}", logs.keep().display()))
}

impl Benchmark<'_> {
    async fn run(&self, hosts: &Hosts, binary: PathBuf, logs: &Path) -> Result<()> {
        let mut limits = Limits::new(Duration::from_secs(self.options.phase_seconds))?;
        let starting = || {
            format!(
                "the start of the servers and the real node, with logs in {}",
                logs.display()
            )
        };
        let machines = limits.run(Machines::start(hosts, binary, logs), starting).await?;
        let access = machines.access()?;
        let connect = || {
            anyhow::Ok(ControlPlane::new(
                &access.server,
                sampan_session::credentials(&access)?,
            )?)
        };
        let (progress, probe) = (
            observer::start(&connect()?),
            Probe::new(machines.session()?, &connect()?),
        );
        let mut fleet = SimulatedCluster {
            session: machines.session()?,
            machines,
            nodes: Vec::new(),
            progress: progress.clone(),
            figures: Vec::new(),
            sentinel: 0,
        };
        for (phase, name) in PHASES {
            if phase == Phase::Idle {
                tokio::time::sleep(SETTLING_TIME).await;
            }
            let (before, deaths) = (Sample::take(&fleet.machines, &fleet.nodes)?, progress.borrow().deaths);
            let describe = || {
                let now = progress.borrow();
                let services = now.services.len();
                format!(
                    "{name}: {} nodes ready, {} declared dead, {} pods started, {services} Services",
                    now.ready.len(),
                    now.deaths,
                    now.pods
                )
            };
            let result = limits.run(self.measure(phase, &mut fleet, &probe), describe).await;
            let deaths = report::figure("declared dead", (progress.borrow().deaths - deaths) as f64, "nodes");
            fleet.figures.push(Figure {
                target: Some(0.0),
                ..deaths
            });
            let name = format!("{name}{}", if result.is_ok() { "" } else { " (unfinished)" });
            result.and(self.print(&name, &mut fleet, &before))?;
        }
        Ok(())
    }

    async fn measure(&self, phase: Phase, fleet: &mut SimulatedCluster<'_>, probe: &Probe) -> Result<()> {
        if matches!(phase, Phase::Join | Phase::Idle) {
            return self.work(phase, fleet).await;
        }
        let latencies = probe.clone().during(self.work(phase, fleet)).await?;
        // The objectives hold for a steady rate of changes, not for a cluster that is filled at full speed or has no leader.
        fleet
            .figures
            .extend(report::latencies(latencies, phase == Phase::Rollout));
        Ok(())
    }

    async fn work(&self, phase: Phase, fleet: &mut SimulatedCluster<'_>) -> Result<()> {
        let full_nodes = (self.nodes * usize::from(self.options.pods_per_node)).div_ceil(workloads::PODS_OF_NODE);
        let all = workloads::of(full_nodes, self.options.service_namespaces.unwrap_or(usize::MAX));
        match phase {
            Phase::Join => {
                let token = fleet.machines.token("node")?.parse()?;
                fleet.nodes = nodes::start(self.nodes, &token, self.runtime, self.home).await?;
                fleet.until_current().await?;
            }
            Phase::Pods => fleet.create_pods(&all).await?,
            Phase::Services => fleet.create_services(&all).await?,
            Phase::Rollout => {
                let stretched = (full_nodes * workloads::PODS_OF_NODE / 10) as f64 / MIN_ROLLOUT_SECONDS;
                let rate = stretched.min(self.options.rollout_rate.into());
                fleet.roll_out(&workloads::tenth(&all), "2", rate).await?;
            }
            Phase::Idle => tokio::time::sleep(IDLE).await,
            Phase::LostLeader => fleet.lose_leader().await?,
            Phase::Restart => fleet.restart_servers().await?,
        }
        Ok(())
    }

    fn print(&self, phase: &str, fleet: &mut SimulatedCluster<'_>, before: &Sample) -> Result<()> {
        let after = Sample::take(&fleet.machines, &fleet.nodes)?;
        fleet.figures.extend(after.since(before, self.nodes));
        fleet.figures.extend(report::sizes(&fleet.machines)?);
        let delay = nodes::take_longest_delay_ms() as f64;
        fleet
            .figures
            .push(report::figure("longest delay in the simulation", delay, "ms"));
        for mut figure in fleet.figures.drain(..) {
            figure.case = format!("{} nodes, {phase}, {}", self.nodes, figure.case);
            figure.print(self.as_json);
        }
        let missing = after.not_simulated();
        ensure!(
            missing.is_empty(),
            "only the real node watches {missing:?}: the simulation is outdated"
        );
        Ok(())
    }
}
