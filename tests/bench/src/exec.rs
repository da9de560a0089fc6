//! Benchmark of `sampan exec` through a server to another node, compared with `runc exec` on the same machine, and of all streams
//! on that path, compared with its limit.
mod streams;

use crate::{
    figure::{Figure, percentile, perhaps_beside},
    start::Runc,
    testbed::{MTU, Place, Testbed},
};
use anyhow::{Context, Result, ensure};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use std::{
    fs,
    io::{self, Read, Write},
    net::{TcpListener, TcpStream},
    os::unix::fs::symlink,
    process::{Command, Stdio},
    thread::{self, JoinHandle},
    time::Instant,
};
use streams::{READER, Stream, Streams};

const ROUNDS: usize = 100;
const INPUT_ROUNDS: usize = 3;
const INPUT_MIB: usize = 512;
const RELAY_CHUNK: usize = 256 << 10;
const TLS_RECORD: usize = 16 << 10;

/// The share of the limit that a stream of `sampan` should reach.
const TARGET: f64 = 0.7;

/// Name of the pod, and of runc's container.
const NAME: &str = "exec";

pub fn run() -> Result<Vec<Figure>> {
    let testbed = Testbed::start(MTU)?;
    let root = testbed.path("web");
    ["bin", "tmp"]
        .iter()
        .try_for_each(|name| fs::create_dir(root.join(name)))?;
    fs::copy("/bin/busybox", root.join("bin/busybox")).context("this benchmark needs the package busybox-static")?;
    ["bin/tar", "bin/test"]
        .iter()
        .try_for_each(|name| symlink("busybox", root.join(name)))?;
    testbed.run(&[
        "image",
        "build",
        &root.to_string_lossy(),
        "-t",
        "bench/web:1",
        "--entrypoint",
        "/web",
    ])?;
    let pod = testbed.pod(NAME, 1)?;
    let runc = Runc::find(&testbed.path(""), &root)?;
    if let Some(runc) = &runc {
        time(&mut runc.command(&["run", "--detach", NAME]), 0)?;
    }
    let figures = testbed.host(0).inside(|| {
        Ok([
            latency(&testbed, runc.as_ref())?,
            throughput(&testbed, &pod, runc.as_ref())?,
        ]
        .concat())
    });
    if let Some(runc) = &runc {
        time(&mut runc.command(&["delete", "--force", NAME]), 0)?;
    }
    figures
}

fn latency(testbed: &Testbed, runc: Option<&Runc>) -> Result<Vec<Figure>> {
    // Both take turns, so that other load on the machine affects them alike.
    let args = ["/bin/busybox", "true"];
    let (mut own, mut peer) = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        own.push(time(testbed.client().args(["exec", "-i", NAME, "--"]).args(args), 0)?);
        if let Some(runc) = runc {
            peer.push(time(runc.command(&["exec", NAME]).args(args), 0)?);
        }
    }

    let figures = [("median", 0.5), ("p99", 0.99)].map(|(name, share)| {
        let case = format!("`true`, start to exit of the client, {name} of {ROUNDS}");
        let peer = runc.map(|_| percentile(&mut peer, share) * 1e3);
        Figure {
            peer: perhaps_beside("runc exec", peer),
            target: peer,
            ..Figure::new("exec", &case, percentile(&mut own, share) * 1e3, "ms")
        }
    });
    Ok(figures.into())
}

fn throughput(testbed: &Testbed, pod: &Place, runc: Option<&Runc>) -> Result<Vec<Figure>> {
    let streams = Streams::prepare(testbed, pod)?;
    let kubeconfig = testbed.path("kubeconfig");
    testbed.run(&["config", "kubeconfig", "-o", &kubeconfig.to_string_lossy()])?;
    let kubectl = || {
        let mut command = Command::new("kubectl");
        command
            .env("KUBECONFIG", &kubeconfig)
            .env("KUBECACHEDIR", testbed.path("cache"));
        command
    };
    let has_kubectl = kubectl().args(["version", "--client"]).output().is_ok();

    let mut figures = Vec::new();
    for (stream, name) in Stream::ALL {
        let mib = stream.mib();
        let is_stdin = stream == Stream::Stdin;

        // All take turns, so that other load on the machine affects them alike.
        let mut rates: [Vec<f64>; 5] = Default::default();
        for _ in 0..INPUT_ROUNDS {
            let [limit, own, by_kubectl, encrypted, local] = &mut rates;
            limit.push(INPUT_MIB as f64 / relay(0)?);
            own.push(mib as f64 / streams.time(stream, testbed.client())?);
            if has_kubectl {
                by_kubectl.push(mib as f64 / streams.time(stream, kubectl())?);
            }
            if is_stdin {
                encrypted.push(INPUT_MIB as f64 / relay(1)?);
            }
            if let Some(runc) = runc.filter(|_| is_stdin) {
                local.push(mib as f64 / time(runc.command(&["exec", NAME]).args(READER), mib)?);
            }
        }

        let [limit, own, by_kubectl, encrypted, local] = rates.map(|mut rates| percentile(&mut rates, 0.5));
        let figure = |through: &str, rate| {
            let case = format!("{mib} MiB {name}{through}, median of {INPUT_ROUNDS}");
            Figure {
                lower_is_better: false,
                floor: Some(limit),
                ..Figure::new("exec", &case, rate, "MiB/s")
            }
        };
        figures.push(Figure {
            peer: perhaps_beside("runc exec", runc.map(|_| local)).filter(|_| is_stdin),
            target: Some(TARGET * limit),
            ..figure("", own)
        });
        figures.extend(has_kubectl.then(|| figure(", by kubectl", by_kubectl)));
        figures.extend(is_stdin.then(|| figure(", by the limit's relay with the cipher of TLS", encrypted)));
    }
    Ok(figures)
}

/// Returns the seconds that the input takes on the way of a session, without TLS and gRPC: through a pipe, two TCP
/// connections and another pipe. Each end of a connection applies TLS's cipher to the bytes `passes` times.
fn relay(passes: usize) -> Result<f64> {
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
        copy(client.0, server.1, passes),
        copy(server.0, node.1, 2 * passes),
        copy(node.0, process.1, passes),
        copy(process.0, io::sink(), 0),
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
fn copy(
    mut from: impl Read + Send + 'static,
    mut to: impl Write + Send + 'static,
    passes: usize,
) -> JoinHandle<Result<()>> {
    thread::spawn(move || {
        let key = UnboundKey::new(&AES_256_GCM, &[0; 32]).ok().context("no key")?;
        let key = LessSafeKey::new(key);
        let mut buffer = vec![0; RELAY_CHUNK];
        while let length @ 1.. = from.read(&mut buffer)? {
            for record in buffer[..length].chunks_mut(TLS_RECORD) {
                for _ in 0..passes {
                    let nonce = Nonce::assume_unique_for_key([0; 12]);
                    ensure!(key.seal_in_place_separate_tag(nonce, Aad::empty(), record).is_ok());
                }
            }
            to.write_all(&buffer[..length])?;
        }
        Ok(())
    })
}

/// Runs a command with this many MiB of input, and returns the seconds that it took.
fn time(command: &mut Command, mib: usize) -> Result<f64> {
    let started = Instant::now();
    let mut child = command.stdin(Stdio::piped()).spawn()?;
    if let Some(stdin) = child.stdin.take().filter(|_| mib > 0) {
        streams::send(stdin, mib)?;
    }
    let status = child.wait()?;
    ensure!(status.success(), "{command:?} failed: {status}");
    Ok(started.elapsed().as_secs_f64())
}
