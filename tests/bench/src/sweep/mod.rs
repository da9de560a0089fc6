//! Benchmark of each command and each page of the dashboard, at a usual size and at ten times that, compared with kubectl on
//! kube-apiserver. Each size has new clusters, and all runs in a network namespace that reaches nothing else.
mod cases;
mod inputs;
mod page;
mod report;

use crate::{
    baseline::{self, kubernetes::Kubernetes},
    meter::Meter,
    plan,
    process::{Process, with_data_plane},
    testbed::{self, HOSTS, Testbed},
};
use anyhow::{Context, Result, bail, ensure};
use cases::{Case, Client, Table};
use http_body_util::BodyExt;
use report::{Cost, Costs, Row};
use sampan_api::rpc;
use sampan_session::Session;
use sampan_tls::Tcp;
use std::{
    env, fs,
    path::PathBuf,
    process::{Command, Stdio},
    time::Instant,
};
use tonic::{body::Body, codegen::Service, transport::Channel};

const FACTOR: usize = 10;

/// Nodes without agents must not count as lost.
const FLAGS: [&str; 2] = ["--node-monitor-grace-period", "86400"];

/// The controllers whose objects the cases read. The peer has no scheduler and no kubelet, which favours it.
const PEER_CONTROLLERS: &str = "deployment,replicaset,garbagecollector,namespace";

const FILL: &str = "sampan create -f cluster.json
sampan config kubeconfig -o $KUBECONFIG";

/// Runs the commands in `$0`. Only GNU time tells their peak memory, and only bash their processor time in milliseconds.
const TIMED: &str = r#"TIMEFORMAT='%3R %3U %3S'
{ time command time -f %M -o peak timeout 120 bash -eo pipefail -c "$0" >output 2>errors; } 2>&1 && cat peak"#;

#[derive(Debug, clap::Args)]
pub struct SweepOptions {
    /// The usual number of applications, of which all inputs are multiples (`sweep`)
    #[arg(long, default_value_t = 50)]
    applications: usize,
    /// Seed of the inputs (`sweep`)
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// File with other cases, in the format of tests/bench/src/sweep/cases.txt (`sweep`)
    #[arg(long)]
    table: Option<PathBuf>,
}

/// Runs the cases whose title contains the filter. Fails at the end if one of them has failed.
pub fn run(options: &SweepOptions, filter: &str, as_json: bool) -> Result<()> {
    ensure!(
        rustix::process::geteuid().is_root(),
        "the node needs root: run this benchmark as root"
    );
    ensure!(options.applications >= 20, "--applications must be at least 20");
    let text = match &options.table {
        Some(file) => fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))?,
        None => cases::TABLE.to_owned(),
    };
    let mut table = Table::parse(&text)?;
    table
        .cases
        .retain(|case| case.clients.iter().any(|client| title(case, *client).contains(filter)));
    ensure!(!table.cases.is_empty(), "no case contains `{filter}`");

    let usual = measure_all(&table, options.applications, options.seed)?;
    let large = measure_all(&table, FACTOR * options.applications, options.seed)?;
    let mut rows = Vec::new();
    for ((case, usual), large) in table.cases.iter().zip(usual).zip(large) {
        let both = |((client, usual), (_, large)): (Run, Run)| (client, usual.and_then(|usual| Ok([usual, large?])));
        let mut costs: Vec<(Client, Costs)> = usual.into_iter().zip(large).map(both).collect();
        let peer = costs
            .pop_if(|(client, _)| *client == Client::Peer)
            .map(|(_, costs)| costs);
        rows.extend(costs.into_iter().map(|(client, costs)| Row {
            title: title(case, client),
            job_growth: case.job_growth,
            costs,
            peer: peer.clone(),
        }));
    }
    report::print(&mut rows, as_json);

    let failed = rows.iter().filter_map(Row::failure).count();
    ensure!(failed == 0, "{failed} of {} cases have failed", rows.len());
    Ok(())
}

fn title(case: &Case<'_>, client: Client) -> String {
    let arguments = case.arguments.split(" {\"call\"").next().unwrap_or_default();
    format!("{} {arguments}", client.program())
}

/// The cost of a case for one client, or the reason of its failure.
type Run = (Client, Result<Cost, String>);

/// Returns the runs of each case at one size.
fn measure_all(table: &Table<'_>, applications: usize, seed: u64) -> Result<Vec<Vec<Run>>> {
    let lab = Testbed::single(&FLAGS)?;
    lab.host(0).inside(|| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async {
            let has_peer = table.cases.iter().any(|case| case.clients.contains(&Client::Peer));
            let runner = Runner::start(&lab, applications, has_peer).await?;
            runner.fill(table, seed).await?;

            let mut all = Vec::new();
            for (number, case) in table.cases.iter().enumerate() {
                let mut runs = Vec::new();
                for &client in case.clients.iter().filter(|client| runner.has(**client)) {
                    let cost = runner.measure(case, client, number).await;
                    let cost = cost.map_err(|error| format!("at size {applications}: {error:#}"));
                    let outcome = cost
                        .as_ref()
                        .map_or_else(String::clone, |cost| cost.value().to_string());
                    eprintln!(
                        "size {applications}, {}/{} {client:?} {}: {outcome}",
                        number + 1,
                        table.cases.len(),
                        case.arguments
                    );
                    runs.push((client, cost));
                }
                all.push(runs);
            }
            Ok(all)
        })
    })
}

/// The clusters of one size.
struct Runner<'a> {
    lab: &'a Testbed,
    applications: usize,
    /// The home and working directory of the commands, with their inputs.
    folder: PathBuf,
    rest: Channel,
    /// With its controllers.
    peer: Option<(Process, Kubernetes)>,
}

impl<'a> Runner<'a> {
    async fn start(lab: &'a Testbed, applications: usize, has_peer: bool) -> Result<Self> {
        let address = Tcp(format!("{}:6443", HOSTS[0]));
        let dialer = sampan_session::credentials(&lab.access()?)?.dialer(address, "localhost")?;
        let mut runner = Runner {
            lab,
            applications,
            folder: lab.path("sweep"),
            rest: baseline::rest_endpoint().connect_with_connector_lazy(dialer),
            peer: None,
        };
        fs::create_dir(&runner.folder)?;
        if has_peer {
            match Kubernetes::start().await? {
                Some(peer) => runner.peer = Some((peer.controllers(PEER_CONTROLLERS)?, peer)),
                None => eprintln!("kube-apiserver is not installed"),
            }
        }
        Ok(runner)
    }

    fn has(&self, client: Client) -> bool {
        client != Client::Peer || self.peer.is_some()
    }

    async fn fill(&self, table: &Table<'_>, seed: u64) -> Result<()> {
        let counts = inputs::write(&self.folder, self.applications, seed)?;
        let scheduler = sampan_builtin::component(sampan_builtin::PLUGINS, "spread");
        fs::write(
            self.folder.join("spread.wasm"),
            scheduler.context("a built-in plugin is missing")?,
        )?;

        self.shell(Client::Sampan, FILL, 0)?;
        if self.has(Client::Peer) {
            self.shell(Client::Peer, "kubectl create --validate=false -f cluster.json", 0)?;
        }
        let session = Session::open(&self.lab.access()?, baseline::TIMEOUT)?;
        let healthy = rpc::Selection::of("pods").with_labels(inputs::HEALTHY.to_owned());
        plan::report_ready(&session, counts.healthy_pods, healthy).await?;

        for commands in &table.preparations {
            self.shell(Client::Sampan, commands, 0)
                .with_context(|| (*commands).to_owned())?;
        }
        for client in [Client::Sampan, Client::Peer] {
            self.meter(client).when_idle(0.0).await?;
        }
        Ok(())
    }

    /// Returns a meter of the processes that serve a client.
    fn meter(&self, client: Client) -> Meter {
        Meter::of(match &self.peer {
            Some((controllers, peer)) if client == Client::Peer => [&peer.ids()[..], &[controllers.id()]].concat(),
            _ => with_data_plane(self.lab.process(0).id()),
        })
    }

    /// Returns a command with the variables that `cases.txt` describes.
    fn command(&self, program: &str, client: Client, number: usize) -> Result<Command> {
        let kubeconfig = match &self.peer {
            Some((_, peer)) if client == Client::Peer => peer.path("config"),
            _ => self.folder.join("kubeconfig"),
        };
        let path = format!(
            "{}:{}",
            testbed::binary()?.with_file_name("").display(),
            env::var("PATH")?
        );
        let mut command = Command::new(program);
        command
            .env_clear()
            .current_dir(&self.folder)
            .stdin(Stdio::null())
            .env("PATH", path)
            .env("HOME", &self.folder)
            .env("SAMPAN_CONFIG", self.lab.path("config-0"))
            .env("KUBECONFIG", kubeconfig)
            .env("EDITOR", "sed -i s/web:1/web:2/")
            .env("C", client.program())
            .env("N", self.applications.to_string())
            .env("NEW", format!("{client:?}-{number}").to_lowercase());
        Ok(command)
    }

    /// Runs commands, and returns what they have cost on the client's side.
    fn shell(&self, client: Client, commands: &str, number: usize) -> Result<Cost> {
        let output = self
            .command("bash", client, number)?
            .args(["-c", TIMED, commands])
            .output()?;
        if !output.status.success() {
            let errors = fs::read(self.folder.join("errors"))?;
            let errors = String::from_utf8_lossy(&errors);
            bail!("{}: {:.300}", output.status, errors.trim().replace('\n', " "));
        }

        let figures = String::from_utf8(output.stdout)?;
        let figures: Vec<f64> = figures.split_whitespace().map(str::parse).collect::<Result<_, _>>()?;
        let [wall, user, system, kilobytes] = *figures.as_array().context("`time` has printed something else")?;
        Ok(Cost {
            wall,
            client: user + system,
            peak_bytes: kilobytes * 1024.0,
            ..Cost::default()
        })
    }

    async fn measure(&self, case: &Case<'_>, client: Client, number: usize) -> Result<Cost> {
        let mut meter = self.meter(client);
        if !case.preparation.is_empty() {
            let unprepared = meter.read()?;
            self.shell(client, case.preparation, number)
                .context("in the preparation")?;
            meter.when_idle(unprepared).await?;
        }

        let calls = self.calls(client).await?;
        let before = meter.read()?;
        let mut cost = if client == Client::Dashboard {
            let began = Instant::now();
            let mut dashboard = self.command("sampan", client, number)?;
            let (client, peak_bytes) = page::open(dashboard.arg("dashboard").stderr(Stdio::null()), case.arguments)?;
            let wall = began.elapsed().as_secs_f64();
            Cost {
                wall,
                client,
                peak_bytes,
                ..Cost::default()
            }
        } else {
            self.shell(client, &format!("$C {}", case.arguments), number)?
        };
        cost.server = meter.when_idle(before).await? - before;
        cost.requests = self.calls(client).await? - calls;
        Ok(cost)
    }

    /// Returns the number of gRPC calls that Sampan's server has had. Each request of kubectl is at least one.
    async fn calls(&self, client: Client) -> Result<f64> {
        if client == Client::Peer {
            return Ok(0.0);
        }
        let mut rest = self.rest.clone();
        std::future::poll_fn(|context| rest.poll_ready(context)).await?;
        let response = rest.call(http::Request::get("/metrics").body(Body::empty())?).await?;
        ensure!(response.status().is_success(), "/metrics: {}", response.status());
        let page = response.into_body().collect().await?.to_bytes();

        let is_counted = |line: &&str| line.starts_with("sampan_call_seconds_count{") && !line.contains("Metrics");
        let counts = str::from_utf8(&page)?.lines().filter(is_counted);
        counts
            .map(|line| Ok(line.rsplit(' ').next().unwrap_or_default().parse::<f64>()?))
            .sum()
    }
}
