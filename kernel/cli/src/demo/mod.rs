//! `demo`: shows the features of Sampan on a temporary cluster, and checks the results.
mod bad_release;
mod client;
mod load_test;
mod pod_history;
mod report;
mod steps;
mod swaps;

use anyhow::{Context, Error, Result, anyhow};
use client::Client;
use pod_history::PodHistory;
use report::{Point, Report, say};
use sampan_api::dual_stack::ClusterRanges;
use sampan_commands::commands::image::demo as images;
use sampan_daemon::{
    compile,
    up::{Cluster, Settings},
};
use sampan_hosts::{Namespace, leftovers};
use sampan_session::channel;
use std::{fs, path::Path, process::ExitCode, sync::Arc, time::Instant};
use steps::{App, DemoSteps};
use tempfile::TempDir;
use tokio::{
    signal::unix::{Signal, SignalKind, signal},
    sync::{Mutex, watch},
};

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  sudo sampan demo\n  sampan demo              # without root: Wasm only")]
pub struct DemoArgs {
    /// Use rootless mode, which runs only Wasm workloads, even when started as root
    #[arg(long)]
    rootless: bool,
}

/// Moves this process to a new network namespace, so that the demo does not touch the host's network. Must be called
/// before any thread is started. Without root the demo has no pod network.
pub fn enter_own_network(args: &DemoArgs) {
    if args.rootless || !rustix::process::geteuid().is_root() {
        return;
    }
    if let Err(error) = Namespace::new().and_then(|own| own.enter()) {
        tracing::warn!(%error, "cannot create a network namespace: the demo uses the host's network");
    }
}

/// Runs the demo. The exit code is 0 only if every point was seen that was not skipped.
pub async fn run(args: DemoArgs) -> Result<ExitCode> {
    // From now on a signal only ends the steps, so that the cluster is removed in any case.
    let signals = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()].map(signal);
    let signals = signals.into_iter().collect::<Result<Vec<_>, _>>()?;

    let home = tempfile::Builder::new()
        .prefix("sampan-demo-")
        .tempdir()
        .context("cannot create a temporary directory")?;
    let mut report = Report::new();
    say(&format!("A cluster with one node, in {}:", home.path().display()));

    let settings = settings(&args, home.path())?;
    let cgroup = settings.cgroup.clone();
    let rootless = settings.rootless;
    let cluster = start(settings, &mut report).await?;

    let client = Client::new(channel(&cluster.access())?);
    let (mut report, outcome) = run_demo(client, report, home.path(), rootless, signals).await;
    stop(cluster, home, &cgroup, &mut report).await?;

    report.print();
    if !sampan_api::version::IS_OPTIMISED {
        say("These times are from an unoptimised build. For real clusters, build with `cargo build --release`.");
    }

    outcome.context("the demo failed")?;
    Ok(if report.good() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

fn settings(args: &DemoArgs, home: &Path) -> Result<Settings> {
    let mut settings = Settings::new(home.join("data"));
    settings.rootless |= args.rootless;
    settings.name = "demo".to_owned();
    settings.compiler = compile::in_child_process();

    // Avoids conflicts with a cluster on this host, and with other demos.
    let number = std::process::id();
    settings.cgroup = format!("sampan-demo-{number}");

    // The same for the pod range, which must not overlap with the range of Services either.
    let pods = format!("10.{}.{}.0/24", 112 + number / 256 % 16, number % 256);
    settings.ranges = Some(ClusterRanges::read(&pods, "").map_err(Error::msg)?);
    Ok(settings)
}

async fn start(settings: Settings, report: &mut Report) -> Result<Cluster> {
    if settings.rootless {
        let why = "containers need root; run the demo as root to see it";
        report.leave_out(Point::ContainerAnswers, why);
        let why = "the pod network needs root; run the demo as root to see it";
        report.leave_out(Point::ServiceBalances, why);
    }

    let step = report.step("start the control plane and the node");
    let started = Instant::now();
    let cluster = Cluster::start(settings).await?;
    let took = started.elapsed().as_secs_f64() * 1000.0;
    step.done("ready");

    report.check(Point::ClusterStarts, true, format!("ready after {took:.0} ms"));
    Ok(cluster)
}

/// Stops the cluster, removes its directory, and reports what it has left on the host.
async fn stop(cluster: Cluster, home: TempDir, cgroup: &str, report: &mut Report) -> Result<()> {
    let step = report.step("stop the cluster, and check for leftovers");
    let data = home.path().join("data");
    cluster.stop(true).await;
    sampan_daemon::in_container::unmount_layers(&data);

    let left = what_is_left(&data, cgroup).await;
    home.close().context("cannot remove the temporary directory")?;
    step.done(if left.is_empty() { "nothing" } else { "something" });

    let seen = if left.is_empty() {
        "no process, mount, interface or cgroup".to_owned()
    } else {
        left.join("; ")
    };
    report.check(Point::NothingIsLeft, left.is_empty(), seen);
    Ok(())
}

/// Runs all steps on the started cluster, or those before one of the signals.
async fn run_demo(
    client: Client,
    report: Report,
    home: &Path,
    rootless: bool,
    mut signals: Vec<Signal>,
) -> (Report, Result<()>) {
    let (web, web_ready) = watch::channel(Vec::new());
    let (hello, hello_ready) = watch::channel(Vec::new());
    let history = Arc::new(Mutex::new(PodHistory::default()));
    let watcher = {
        let client = client.clone();
        let history = history.clone();
        tokio::spawn(async move { client.watch_pods(history, [("web", web), ("hello", hello)]).await })
    };

    let mut apps = vec![App::hello(hello_ready)];
    if !rootless {
        apps.insert(0, App::web(web_ready));
    }
    let mut demo = DemoSteps {
        client,
        report,
        history,
        apps,
        front: None,
    };

    let interrupted = futures::future::select_all(signals.iter_mut().map(|signal| Box::pin(signal.recv())));
    let outcome = tokio::select! {
        outcome = run_steps(&mut demo, home, rootless) => outcome,
        _ = interrupted => Err(anyhow!("it was interrupted")),
    };
    watcher.abort();
    (demo.report, outcome)
}

async fn run_steps(demo: &mut DemoSteps, home: &Path, rootless: bool) -> Result<()> {
    load_images(demo, home, rootless).await?;
    demo.deployments().await?;
    if !rootless {
        demo.service().await?;
    }
    demo.dormant().await?;
    demo.job().await?;
    demo.swaps().await?;
    demo.hostile().await?;
    demo.plan().await?;
    demo.bad_release().await?;
    demo.undo().await?;
    demo.delete_all().await
}

/// Builds the demo's images from embedded files, and loads them onto the node.
async fn load_images(demo: &DemoSteps, home: &Path, rootless: bool) -> Result<()> {
    let step = demo.report.step("build and load the images");
    let images = images::ALL.iter().filter(|image| !rootless || image.is_wasm());
    let count = images.clone().count();
    for image in images {
        let archive = fs::read(image.pack(home).await?)?;
        let loaded = demo.client.load_image(archive).await;
        loaded.with_context(|| format!("cannot load {}", image.name))?;
    }
    step.done(&format!("{count} images"));
    Ok(())
}

/// Returns the leftovers of the cluster on the host. Retries, since the kernel needs a moment to clean up.
async fn what_is_left(data: &Path, cgroup: &str) -> Vec<String> {
    let mut left = Vec::new();
    for _ in 0..40 {
        left = leftovers::traces(data, [cgroup.to_owned()]);
        left.extend(leftovers::interfaces(data));
        if left.is_empty() {
            break;
        }
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    left
}
