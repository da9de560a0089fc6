//! Benchmark of a cold start: from the creation of a pod whose image is in a registry on another host, until it runs. The peer,
//! containerd, only pulls and unpacks.
mod images;

use crate::{
    baseline::have,
    figure::{Figure, percentile, perhaps_beside},
    process::Process,
    testbed::{HOSTS, Testbed, output_of, until},
};
use anyhow::{Result, ensure};
use images::{Image, SHAPES};
use serde_json::json;
use std::{fs, net::TcpStream, time::Instant};

/// The rate of the limited link, in bits per second.
const LIMITED_RATE: f64 = 200e6;

/// Targets: a share of containerd's time, or a multiple of the limit where that is longer.
const TARGET_OF_PEER: f64 = 0.5;
const TARGET_OF_LIMIT: f64 = 1.2;

/// Runs of each side on the fast link, in turn; the median counts. On the limited link each runs once.
const ROUNDS: usize = 3;

/// Runs the cases whose names contain `case`.
pub fn run(case: &str) -> Result<Vec<Figure>> {
    for program in ["docker-registry", "skopeo"] {
        ensure!(
            have(program),
            "{program} is not installed: run `apt-get install {program}`"
        );
    }
    let address = format!("{}:5000", HOSTS[1]);
    let lab = Testbed::single(&["--insecure-registry", &address])?;
    let _registry = start_registry(&lab, &address)?;
    let mut figures = Vec::new();
    for shape in SHAPES {
        let tars = shape.tars()?;
        for format in ["gzip", "zstd"] {
            let links = [("fast", None), ("200 Mbit/s", Some(LIMITED_RATE))];
            let mut cases =
                Vec::from(links.map(|(link, rate)| (format!("{} files, {format}, {link}", shape.name), rate)));
            cases.retain(|(name, _)| name.contains(case));
            if cases.is_empty() {
                continue;
            }
            let name = format!("{address}/{}:{format}", shape.name);
            let image = images::push(&tars, format, name, &lab.host(1), &lab.path("layout"))?;
            eprintln!("{} has {} MB", image.name, image.compressed_bytes / 1_000_000);
            for (name, rate) in cases {
                figures.push(measure(&lab, &image, &name, rate)?);
            }
        }
    }
    Ok(figures)
}

fn start_registry(lab: &Testbed, address: &str) -> Result<Process> {
    let config = json!({"version": "0.1", "log": {"level": "error"}, "http": {"addr": address},
        "storage": {"filesystem": {"rootdirectory": lab.path("registry")}}});
    fs::write(lab.path("registry.yaml"), config.to_string())?;
    let mut command = lab.host(1).command("docker-registry");
    let registry = Process::start(
        command.arg("serve").arg(lab.path("registry.yaml")),
        &lab.path("registry.log"),
    )?;
    until("the registry listens", || {
        lab.host(0).inside(|| Ok(TcpStream::connect(address)?)).is_ok()
    })?;
    Ok(registry)
}

fn measure(lab: &Testbed, image: &Image, case: &str, rate: Option<f64>) -> Result<Figure> {
    let shape_link = |line: &str| output_of(lab.host(1).command("tc").args(line.split(' ')));
    if let Some(rate) = rate {
        shape_link(&format!(
            "qdisc add dev eth0 root tbf rate {rate}bit burst 256kb latency 50ms"
        ))?;
    }
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for _ in 0..rate.map_or(ROUNDS, |_| 1) {
        ours.push(start_pod(lab, &image.name)?);
        if have("containerd") {
            theirs.push(pull_with_containerd(lab, &image.name)?);
        }
    }
    if rate.is_some() {
        shape_link("qdisc del dev eth0 root")?;
    }
    let transfer = rate.map_or(0.0, |rate| image.compressed_bytes as f64 * 8.0 / rate);
    let limit = transfer.max(image.decompression);
    let peer = (!theirs.is_empty()).then(|| percentile(&mut theirs, 0.5));
    Ok(Figure {
        peer: perhaps_beside("containerd", peer),
        floor: Some(limit),
        target: peer.map(|peer| (peer * TARGET_OF_PEER).max(limit * TARGET_OF_LIMIT)),
        ..Figure::new("pull", case, percentile(&mut ours, 0.5), "s")
    })
}

/// Returns the seconds that the work takes, after the writes of earlier work have reached the disk.
fn timed(lab: &Testbed, work: impl FnOnce() -> Result<String>) -> Result<f64> {
    rustix::fs::syncfs(fs::File::open(lab.path(""))?)?;
    let began = Instant::now();
    work()?;
    Ok(began.elapsed().as_secs_f64())
}

fn start_pod(lab: &Testbed, image: &str) -> Result<f64> {
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "cold"},
        "spec": {"terminationGracePeriodSeconds": 1, "containers": [{"name": "web", "image": image}]}});
    let seconds = timed(lab, || {
        lab.apply(&pod.to_string())?;
        lab.run(&["wait", "pod/cold", "--for=condition=Ready", "--timeout=120s"])
    })?;
    lab.run(&["delete", "pod", "cold"])?;
    until("the image is removed", || lab.run(&["image", "rm", image]).is_ok())?;
    Ok(seconds)
}

fn pull_with_containerd(lab: &Testbed, image: &str) -> Result<f64> {
    let home = lab.path("containerd");
    let (config, socket) = (home.join("config.toml"), home.join("socket"));
    fs::create_dir(&home)?;
    let settings = format!(
        "version = 2\nroot = {:?}\nstate = {:?}\n\
         disabled_plugins = [\"io.containerd.grpc.v1.cri\", \"io.containerd.internal.v1.opt\"]\n[grpc]\naddress = {socket:?}\n",
        home.join("root"),
        home.join("state"),
    );
    fs::write(&config, settings)?;
    let mut daemon = Process::start(
        lab.host(0).command("containerd").arg("--config").arg(config),
        &home.join("log"),
    )?;
    let ctr = |args: &[&str]| output_of(lab.host(0).command("ctr").arg("--address").arg(&socket).args(args));
    until("containerd answers", || socket.exists() && ctr(&["version"]).is_ok())?;
    let seconds = timed(lab, || ctr(&["image", "pull", "--plain-http", image]))?;
    daemon.stop()?;
    fs::remove_dir_all(&home)?;
    Ok(seconds)
}
