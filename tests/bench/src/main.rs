//! Benchmarks: `cargo run --release -p bench -- NAME [--json]`. Each prints its results, their targets, and the results
//! of a peer in the same run; a missing peer is reported.
mod admission;
mod autoscaling;
mod backups;
mod baseline;
mod controllers;
mod custom_resources;
mod dns;
mod drivers;
mod exec;
mod failover;
mod federation;
mod figure;
mod first_start;
mod footprint;
mod growth;
mod kube_api;
mod kubemark;
mod meter;
mod mistakes;
mod observe;
mod overlay;
mod placement;
mod plan;
mod probes;
mod process;
mod proxy;
mod pull;
mod restart;
mod scheduler;
mod service;
mod snapshot;
mod start;
mod storage;
mod store;
mod swap;
mod sweep;
mod testbed;
mod up;
mod wasm;
mod wasm_density;
mod watch;

use clap::{Parser, ValueEnum};
use sampan_data_plane::supervisor;
use std::process::ExitCode;
#[cfg(test)]
use workspace_hack as _;

/// The available benchmarks.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum Bench {
    /// Container start, compared with runc, and the time from `apply` to a running pod (needs root)
    Start,
    /// Time of claims and snapshots, and fio and pgbench in volumes, compared with the node's file system (needs root)
    Storage,
    /// Time of a volume's backups and restore, compared with plain restic, and the pause of its pod (needs root)
    Backups,
    /// Latency of `sampan exec` beside `runc exec`, and throughput of `exec`, `cp`, `port-forward` and `logs` (needs root)
    Exec,
    /// Memory and CPU of an idle cluster, and the size of the binary
    Footprint,
    /// Processor time and memory for ten times the objects of each kind, as a ratio (needs root)
    Growth,
    /// Time, memory and requests of each command and each page of the dashboard, and their growth with ten times the input,
    /// compared with kubectl on kube-apiserver (needs root, GNU time, curl and a static busybox)
    Sweep,
    /// Punctuality of all kinds of probes with 200 pods on a node (needs root and a static busybox)
    Probes,
    /// Speed and memory of the log shipper, compared with rsyslog, and the processor time of a scrape of a node (needs
    /// root)
    Observe,
    /// Time per pod in the scheduler plugin, compared with the same code natively
    Placement,
    /// Pause without bindings while the scheduler is swapped under load
    Swap,
    /// Time from an empty directory to a ready node
    Up,
    /// Time from `sampan up` on an empty directory to a Deployment's first answer, with its image present (needs root)
    FirstStart,
    /// Time from an image in a registry to a running pod, compared with containerd (needs root)
    Pull,
    /// Time of a call to a storage driver
    Drivers,
    /// Instantiation and throughput of a Wasm command
    Wasm,
    /// Memory of running and sleeping Wasm pods and of workloads without replicas; the first answer, compared with a
    /// container; the processor time of a request, compared with `wasmtime serve` (needs root)
    WasmDensity,
    /// Time and throughput from a pod's creation to its binding, in the cases of Kubernetes' scheduler_perf
    Scheduler,
    /// Time and memory per node and per pod with very many of them
    Scale,
    /// Latencies, bytes and memory of three servers with simulated nodes and a real one, through a rollout and faults (needs
    /// root)
    Fleet,
    /// Objects per second of the controllers of workloads, compared with kube-controller-manager; the delay of 1,000
    /// CronJobs that are due together; the memory of idle controllers
    Controllers,
    /// Time of plans with 500 and with 15,000 pods, and the latency of other writes meanwhile
    Plan,
    /// Time of a good release, and the requests that a bad one fails (needs root)
    Rollouts,
    /// Time until a deleted namespace with 500 objects answers again (needs root)
    Undo,
    /// Time until a CustomResourceDefinition is established, and memory for each, with a thousand of them
    CustomResources,
    /// Latency of a write with twenty admission plugins, and with twenty policies in CEL
    Admission,
    /// Time that a Rego policy adds to a write, as a plugin and in a webhook (needs opa)
    Rego,
    /// Time from a connection to a workload without replicas to its answer (needs root)
    ScaleFromZero,
    /// An autoscaler that follows a load of `ab` from 1 to 10 replicas and back (needs root)
    Autoscale,
    /// Durable puts, linearizable reads and lists, compared with etcd
    Store,
    /// Requests, lists and watches of the Kubernetes API, compared with kube-apiserver on etcd
    KubeApi,
    /// Ten thousand watchers of one change, compared with etcd
    Watch,
    /// Time from the leader's death to the next write, compared with etcd
    Failover,
    /// Time from a change in a hub until 20 members have it
    Federation,
    /// Memory and restart time with a million objects, compared with etcd
    Restart,
    /// Saving and restoring a snapshot, compared with etcd
    Snapshot,
    /// Throughput between pods of two nodes, compared with VXLAN, user-space WireGuard and a plain veth pair (needs
    /// root)
    Overlay,
    /// Connection time of Services, and the time until a new endpoint is used (needs root)
    Service,
    /// DNS queries per second for names of the cluster (needs root)
    Dns,
    /// Requests per second of the proxy, compared with nginx and Traefik, and the time until a new route answers (needs root,
    /// nginx and wrk)
    Proxy,
}

#[derive(Debug, Parser)]
struct Args {
    #[arg(value_enum)]
    bench: Bench,
    /// Run only cases whose name contains this text (`store`, `scheduler`, `storage`, `backups`, `wasm-density`, `proxy`, `observe` and
    /// `sweep`)
    #[arg(long, default_value = "")]
    case: String,
    /// Number of Jobs that `footprint` creates and deletes, after which it waits for eleven minutes
    #[arg(long, default_value_t = 0)]
    jobs: usize,
    /// Number of nodes [default: 5000 for `scheduler` and `swap`, 100000 for `scale`, 500 for `fleet`]
    #[arg(long)]
    nodes: Option<usize>,
    /// Number of pods [default: at most 10000 for `scheduler`, 1000000 for `scale`, 200 for `probes`, 2000 for
    /// `wasm-density`, 250 for `observe`]
    #[arg(long)]
    pods: Option<usize>,
    /// Number of routes to which `proxy` adds more
    #[arg(long, default_value_t = proxy::ROUTES)]
    routes: usize,
    #[command(flatten)]
    overlay: overlay::Options,
    #[command(flatten)]
    density: wasm_density::DensityOptions,
    #[command(flatten)]
    growth: growth::GrowthOptions,
    #[command(flatten)]
    sweep: sweep::SweepOptions,
    #[command(flatten)]
    fleet: kubemark::FleetOptions,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
}

/// The same allocator as in `sampan`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[allow(unsafe_code)]
fn main() -> anyhow::Result<ExitCode> {
    // A node in this process starts its data plane from this binary. That forks, so it must come before the runtime.
    if let [_, command, data] = &Vec::from_iter(std::env::args_os())[..]
        && command == supervisor::COMMAND
    {
        // SAFETY: the process has just begun.
        return Ok(unsafe { supervisor::run(data.as_ref(), || {}) });
    }
    run().map(|()| ExitCode::SUCCESS)
}

#[tokio::main]
async fn run() -> anyhow::Result<()> {
    let args = Args::parse();
    sampan_tls::install_provider();
    let figures = match args.bench {
        Bench::Start => start::run().await?,
        Bench::Exec => tokio::task::spawn_blocking(exec::run).await??,
        Bench::Footprint => tokio::task::spawn_blocking(move || footprint::run(args.jobs)).await??,
        Bench::Growth => return tokio::task::spawn_blocking(move || growth::run(&args.growth, args.json)).await?,
        Bench::Sweep => {
            return tokio::task::spawn_blocking(move || sweep::run(&args.sweep, &args.case, args.json)).await?;
        }
        Bench::Placement => tokio::task::spawn_blocking(placement::run).await??,
        Bench::Probes => probes::run(args.pods.unwrap_or(probes::PODS)).await?,
        Bench::Observe => {
            let pods = args.pods.unwrap_or(observe::PODS);
            tokio::task::spawn_blocking(move || observe::run(&args.case, pods)).await??
        }
        Bench::Swap => swap::run(args.nodes.unwrap_or(scheduler::NODES)).await?,
        Bench::Storage => storage::run(&args.case).await?,
        Bench::Backups => tokio::task::spawn_blocking(move || backups::run(&args.case)).await??,
        Bench::Up => up::run().await?,
        Bench::FirstStart => tokio::task::spawn_blocking(first_start::run).await??,
        Bench::Pull => tokio::task::spawn_blocking(move || pull::run(&args.case)).await??,
        Bench::Drivers => tokio::task::spawn_blocking(drivers::run).await??,
        Bench::Wasm => tokio::task::spawn_blocking(wasm::run).await??,
        Bench::WasmDensity => {
            let pods = args.pods.unwrap_or(wasm_density::PODS);
            tokio::task::spawn_blocking(move || wasm_density::run(&args.case, pods, &args.density)).await??
        }
        Bench::Scheduler => {
            let nodes = args.nodes.unwrap_or(scheduler::NODES);
            scheduler::run(&args.case, nodes, args.pods.unwrap_or(scheduler::PODS)).await?
        }
        Bench::Scale => {
            let nodes = args.nodes.unwrap_or(scheduler::scale::NODES);
            scheduler::scale::run(nodes, args.pods.unwrap_or(scheduler::scale::PODS)).await?
        }
        Bench::Fleet => {
            let nodes = args.nodes.unwrap_or(kubemark::NODES);
            return tokio::task::spawn_blocking(move || kubemark::run(nodes, &args.fleet, args.json)).await?;
        }
        Bench::Admission => admission::run().await?,
        Bench::Rego => admission::rego::run().await?,
        Bench::Controllers => controllers::run().await?,
        Bench::Plan => plan::run(args.pods).await?,
        Bench::Rollouts => tokio::task::spawn_blocking(mistakes::rollouts).await??,
        Bench::Undo => tokio::task::spawn_blocking(mistakes::undo).await??,
        Bench::CustomResources => custom_resources::run().await?,
        Bench::ScaleFromZero => tokio::task::spawn_blocking(autoscaling::from_zero).await??,
        Bench::Autoscale => tokio::task::spawn_blocking(autoscaling::under_load).await??,
        Bench::Store => store::run(&args.case).await?,
        Bench::KubeApi => kube_api::run(args.pods.unwrap_or(kube_api::PODS)).await?,
        Bench::Watch => watch::run().await?,
        Bench::Failover => failover::run().await?,
        Bench::Federation => federation::run().await?,
        Bench::Restart => restart::run().await?,
        Bench::Snapshot => snapshot::run().await?,
        Bench::Overlay => tokio::task::spawn_blocking(move || overlay::run(&args.overlay)).await??,
        Bench::Service => tokio::task::spawn_blocking(service::run).await??,
        Bench::Proxy => tokio::task::spawn_blocking(move || proxy::run(&args.case, args.routes)).await??,
        Bench::Dns => tokio::task::spawn_blocking(dns::run).await??,
    };
    figures.iter().for_each(|figure| figure.print(args.json));
    Ok(())
}
