//! Benchmark of the command `sampan exec`, through a server to another node, compared with `runc exec` on the same machine.
use crate::{
    figure::{Figure, percentile, perhaps_beside},
    start::Runc,
    testbed::{MTU, Testbed},
};
use anyhow::{Context, Result, ensure};
use std::{
    fs,
    io::{self, Read, Write},
    net::{TcpListener, TcpStream},
    process::{Command, Stdio},
    thread::{self, JoinHandle},
    time::Instant,
};

const ROUNDS: usize = 100;
const INPUT_ROUNDS: usize = 5;
const INPUT_MIB: usize = 512;
const RELAY_CHUNK: usize = 256 << 10;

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
    let mut relayed = (0..INPUT_ROUNDS).map(|_| relay()).collect::<Result<Vec<_>>>()?;
    throughput.floor = Some(INPUT_MIB as f64 / percentile(&mut relayed, 0.5));
    Ok(vec![latency("median", 0.5), latency("p99", 0.99), throughput])
}

/// Returns the seconds that the input takes on the way of a session, without TLS and gRPC: through a pipe, two TCP
/// connections and another pipe.
fn relay() -> Result<f64> {
    let connection = || {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let sender = TcpStream::connect(listener.local_addr()?)?;
        anyhow::Ok((listener.accept()?.0, sender))
    };
    let pipe = || {
        let (receiver, sender) = io::pipe()?;
        rustix::pipe::fcntl_setpipe_size(&sender, RELAY_CHUNK)?;
        anyhow::Ok((receiver, sender))
    };
    let (client, server, node, process) = (pipe()?, connection()?, connection()?, pipe()?);
    let started = Instant::now();
    let copies = [
        copy(client.0, server.1),
        copy(server.0, node.1),
        copy(node.0, process.1),
        copy(process.0, io::sink()),
    ];
    let (mut stdin, chunk) = (client.1, vec![b'x'; 1 << 20]);
    (0..INPUT_MIB).try_for_each(|_| stdin.write_all(&chunk))?;
    drop(stdin);
    for copy in copies {
        copy.join().ok().context("a relay has panicked")??;
    }
    Ok(started.elapsed().as_secs_f64())
}

/// Copies on a thread, through its memory. `io::copy` would splice, which no relay with TLS can.
fn copy(mut from: impl Read + Send + 'static, mut to: impl Write + Send + 'static) -> JoinHandle<io::Result<()>> {
    thread::spawn(move || {
        let mut buffer = vec![0; RELAY_CHUNK];
        loop {
            match from.read(&mut buffer)? {
                0 => return Ok(()),
                length => to.write_all(&buffer[..length])?,
            }
        }
    })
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
