//! Moves bytes through each kind of stream, with `sampan` or kubectl. The caller's thread is on the first host.
use super::NAME;
use crate::{
    process::Process,
    testbed::{Place, Testbed, output_of, until},
};
use anyhow::{Context, Result, ensure};
use std::{
    fs::{self, File},
    io::{BufWriter, Read, Write},
    net::{TcpListener, TcpStream},
    process::{Command, Stdio},
    thread,
    time::Instant,
};

/// Size of a file, of a log's text and of a forwarded stream.
const MIB: usize = 128;

/// Length of the text of a line in the log, with its end.
const LINE_BYTES: usize = 128;

/// The port that is forwarded, here and in the pod.
const PORT: u16 = 7000;

/// The commands that read stdin and write stdout.
pub const READER: [&str; 5] = ["/bin/busybox", "dd", "of=/dev/null", "bs=1M", "status=none"];
const WRITER: [&str; 5] = ["/bin/busybox", "dd", "if=/dev/zero", "bs=1M", "status=none"];

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Stream {
    Stdin,
    Stdout,
    CopyTo,
    CopyFrom,
    ForwardTo,
    ForwardFrom,
    Logs,
}

impl Stream {
    /// The file that is copied from the pod is the one that was copied to it.
    pub const ALL: [(Stream, &str); 7] = [
        (Stream::Stdin, "from a pipe to stdin"),
        (Stream::Stdout, "from stdout to a pipe"),
        (Stream::CopyTo, "of a file with `cp` to the pod"),
        (Stream::CopyFrom, "of a file with `cp` from the pod"),
        (Stream::ForwardTo, "with `port-forward` to the pod"),
        (Stream::ForwardFrom, "with `port-forward` from the pod"),
        (Stream::Logs, "of `logs` in lines of 128 bytes"),
    ];

    pub fn mib(self) -> usize {
        match self {
            Stream::Stdin | Stream::Stdout => super::INPUT_MIB,
            _ => MIB,
        }
    }
}

/// The pod's end of the streams.
pub struct Streams<'a> {
    testbed: &'a Testbed,
    listener: TcpListener,
}

impl<'a> Streams<'a> {
    /// Writes the file and the log, and listens in the pod.
    pub fn prepare(testbed: &'a Testbed, pod: &Place) -> Result<Self> {
        send(File::create(testbed.path("sent"))?, MIB)?;

        // A container's own log is rotated away long before it has this size.
        let uid = testbed.run(&["get", "pod", NAME, "-o", "jsonpath={.metadata.uid}"])?;
        let logs = testbed.data(1).join("node/pods").join(uid.trim()).join("logs/web");
        let mut log = BufWriter::new(File::create(logs.join("0.log.20260101-000000"))?);
        let line = format!(
            "2026-01-01T00:00:00.000000000Z stdout F {}\n",
            "x".repeat(LINE_BYTES - 1)
        );
        (0..(MIB << 20) / LINE_BYTES).try_for_each(|_| log.write_all(line.as_bytes()))?;
        log.into_inner()?.sync_all()?;

        let listener = pod.inside(|| Ok(TcpListener::bind(("127.0.0.1", PORT))?))?;
        Ok(Streams { testbed, listener })
    }

    /// Returns the seconds that a stream takes: from the start to the exit of the client, or of a forwarded connection.
    pub fn time(&self, stream: Stream, mut client: Command) -> Result<f64> {
        let mib = stream.mib();
        let remote = format!("{NAME}:/tmp/copy");
        let started = Instant::now();
        match stream {
            Stream::Stdin => return super::time(client.args(["exec", "-i", NAME, "--"]).args(READER), mib),
            Stream::Stdout => {
                let command = client.args(["exec", NAME, "--"]).args(WRITER);
                receive_output(command.arg(format!("count={mib}")), mib)?;
            }
            Stream::CopyTo => drop(output_of(client.arg("cp").arg(self.testbed.path("sent")).arg(remote))?),
            Stream::CopyFrom => {
                let received = self.testbed.path("received");
                output_of(client.arg("cp").arg(remote).arg(&received))?;
                let seconds = started.elapsed().as_secs_f64();
                ensure!(
                    received.metadata()?.len() == (mib << 20) as u64,
                    "the copy is incomplete"
                );
                fs::remove_file(received)?;
                return Ok(seconds);
            }
            Stream::ForwardTo | Stream::ForwardFrom => return self.forward(stream, client),
            Stream::Logs => receive_output(client.args(["logs", NAME]), mib)?,
        }
        Ok(started.elapsed().as_secs_f64())
    }

    fn forward(&self, stream: Stream, mut client: Command) -> Result<f64> {
        client.args(["port-forward", "--address=127.0.0.1", NAME, &PORT.to_string()]);
        let _forwarding = Process::start(&mut client, &self.testbed.path("forward.log"))?;
        let mut near = None;
        until("the port is forwarded", || {
            near = TcpStream::connect(("127.0.0.1", PORT)).ok();
            near.is_some()
        })?;
        let near = near.context("no connection")?;
        let far = self.listener.accept()?.0;

        let (sender, receiver) = match stream {
            Stream::ForwardTo => (near, far),
            _ => (far, near),
        };
        let started = Instant::now();
        let sending = thread::spawn(move || send(sender, MIB));
        receive(receiver, MIB)?;
        sending.join().ok().context("the sender has panicked")??;
        Ok(started.elapsed().as_secs_f64())
    }
}

pub fn send(mut to: impl Write, mib: usize) -> Result<()> {
    let chunk = vec![b'x'; 1 << 20];
    Ok((0..mib).try_for_each(|_| to.write_all(&chunk))?)
}

/// Reads to the end, and fails if there are fewer bytes.
fn receive(mut from: impl Read, mib: usize) -> Result<()> {
    let mut buffer = vec![0; super::RELAY_CHUNK];
    let mut received = 0;
    while let length @ 1.. = from.read(&mut buffer)? {
        received += length;
    }
    ensure!(received >= mib << 20, "only {received} bytes have arrived");
    Ok(())
}

fn receive_output(command: &mut Command, mib: usize) -> Result<()> {
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?;
    let received = receive(child.stdout.take().context("no output")?, mib);
    let status = child.wait()?;
    ensure!(status.success(), "{command:?} failed: {status}");
    received
}
