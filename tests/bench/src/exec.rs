//! Benchmark of the command `sampan exec`, through a server to another node, compared with `runc exec` on the same machine.
use crate::{
    figure::{Figure, percentile, perhaps_beside},
    start::Runc,
    testbed::{MTU, Testbed},
};
use anyhow::{Context, Result, ensure};
use std::{
    fs,
    io::Write,
    process::{Command, Stdio},
    time::Instant,
};

const ROUNDS: usize = 100;
const INPUT_ROUNDS: usize = 5;
const INPUT_MIB: usize = 512;

/// Name of the pod, and of runc's container.
const NAME: &str = "exec";

pub fn run() -> Result<Vec<Figure>> {
    let testbed = Testbed::start(MTU)?;
    let root = testbed.path("web");
    fs::copy("/bin/busybox", root.join("busybox")).context("this benchmark needs the package busybox-static")?;
    testbed.run(&[
        "image",
        "build",
        &root.to_string_lossy(),
        "-t",
        "bench/web:1",
        "--entrypoint",
        "/web",
    ])?;
    testbed.pod(NAME, 1)?;
    let runc = Runc::find(&testbed.path(""), &root)?;
    if let Some(runc) = &runc {
        time(&mut runc.command(&["run", "--detach", NAME]), 0)?;
    }
    let figures = testbed.host(0).inside(|| measure(&testbed, runc.as_ref()));
    if let Some(runc) = &runc {
        time(&mut runc.command(&["delete", "--force", NAME]), 0)?;
    }
    figures
}

fn measure(testbed: &Testbed, runc: Option<&Runc>) -> Result<Vec<Figure>> {
    // Both take turns, so that other load on the machine affects them alike.
    let samples = |args: &[&str], rounds, mib| {
        let (mut own, mut peer) = (Vec::new(), Vec::new());
        for _ in 0..rounds {
            own.push(time(testbed.client().args(["exec", "-i", NAME, "--"]).args(args), mib)?);
            if let Some(runc) = runc {
                peer.push(time(runc.command(&["exec", NAME]).args(args), mib)?);
            }
        }
        anyhow::Ok([own, peer])
    };
    let figure = |case: &str, samples: &[Vec<f64>; 2], share, unit, of_seconds: fn(f64) -> f64| {
        let [own, peer] = samples
            .clone()
            .map(|mut seconds| of_seconds(percentile(&mut seconds, share)));
        let peer = runc.map(|_| peer);
        Figure {
            peer: perhaps_beside("runc exec", peer),
            target: peer,
            ..Figure::new("exec", case, own, unit)
        }
    };
    let short = samples(&["/busybox", "true"], ROUNDS, 0)?;
    let latency = |name, share| {
        figure(
            &format!("`true`, start to exit of the client, {name} of {ROUNDS}"),
            &short,
            share,
            "ms",
            |seconds| seconds * 1e3,
        )
    };
    let long = samples(
        &["/busybox", "dd", "of=/dev/null", "bs=1M", "status=none"],
        INPUT_ROUNDS,
        INPUT_MIB,
    )?;
    let case = format!("{INPUT_MIB} MiB from a pipe to stdin, median of {INPUT_ROUNDS}");
    let mut throughput = figure(&case, &long, 0.5, "MiB/s", |seconds| INPUT_MIB as f64 / seconds);
    throughput.lower_is_better = false;
    Ok(vec![latency("median", 0.5), latency("p99", 0.99), throughput])
}

/// Runs a command with this many MiB of input, and returns the seconds that it took.
fn time(command: &mut Command, mib: usize) -> Result<f64> {
    let chunk = vec![b'x'; 1 << 20];
    let started = Instant::now();
    let mut child = command.stdin(Stdio::piped()).spawn()?;
    if let Some(mut stdin) = child.stdin.take() {
        (0..mib).try_for_each(|_| stdin.write_all(&chunk))?;
    }
    let status = child.wait()?;
    ensure!(status.success(), "{command:?} failed: {status}");
    Ok(started.elapsed().as_secs_f64())
}
