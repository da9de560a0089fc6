//! Benchmark of the overlay: runs iperf3 between two hosts on one machine over the overlay, the plain veth pair and
//! Linux's VXLAN. Run `cargo run --release -p sampan-overlay --example throughput [SECONDS]` as root.
#![allow(clippy::unwrap_used, clippy::expect_used)] // A benchmark may panic.
#![allow(unsafe_code)] // To read the CPU time of ended child processes.
#[path = "../tests/mesh/stage.rs"]
mod stage;

use stage::{Host, Lab, Namespace};
use std::{
    process::{Child, Command, Stdio},
    thread,
    time::Duration,
};

/// Names of the measurements, with iperf3's arguments.
const RUNS: [(&str, &str); 4] = [
    ("TCP, 1 flow", "-P 1"),
    ("TCP, 8 flows", "-P 8"),
    ("TCP, 1 flow, back", "-P 1 -R"),
    ("UDP, 1 flow", "-u -b 0 -P 1"),
];

struct Measured {
    gigabits: f64,
    /// CPU time of both hosts and the network between them.
    cpu_per_gigabyte: f64,
    /// Share of lost UDP datagrams.
    lost: f64,
}

fn main() {
    if let Some(lacking) = stage::lacking() {
        return eprintln!("cannot measure: {lacking}");
    }

    let seconds = std::env::args().nth(1).unwrap_or_else(|| "5".to_owned());
    let lab = Lab::running(2, 1500);
    for (host, other) in [(0, 1), (1, 0)] {
        vxlan(&lab.hosts[host], &lab.hosts[other]);
    }
    until_settled(&lab.hosts[0]);

    println!(
        "{:<18} {:>8} {:>10} {:>8} {:>10} {:>14} {:>8}",
        "", "way", "Gb/s", "ratio", "CPU s/GB", "Gb/s, 2 CPUs", "lost"
    );

    for (name, arguments) in RUNS {
        let mut plain = None;
        for (way, to) in [("veth", "192.0.2.2"), ("vxlan", "10.99.0.2"), ("overlay", "10.42.2.1")] {
            let arguments = match (way, arguments.contains("-u")) {
                // Datagrams that fit the path's MTU.
                ("veth", true) => format!("{arguments} -l 1372"),
                ("vxlan", true) | ("overlay", true) => format!("{arguments} -l 1372"),
                _ => arguments.to_owned(),
            };
            let measured = measure(&lab, to, &format!("{arguments} -t {seconds}"));
            let plain = *plain.get_or_insert(measured.gigabits);
            println!(
                "{name:<18} {way:>8} {:>10.2} {:>8.2} {:>10.2} {:>14.2} {:>7.1}%",
                measured.gigabits,
                measured.gigabits / plain,
                measured.cpu_per_gigabyte,
                // The throughput if each host used one CPU for nothing else.
                2.0 * 8.0 / measured.cpu_per_gigabyte,
                measured.lost
            );
        }
    }

    println!("{:#?}", lab.hosts[0].status("n2"));
    println!("{:#?}", lab.hosts[1].status("n1"));
}

fn vxlan(host: &Host, other: &Host) {
    let number = &host.name[1..];
    let of = format!(
        "id 7 local {} remote {} dstport 4789 dev eth0",
        host.underlay, other.underlay
    );
    host.namespace.ip(&format!("link add vx0 mtu 1450 type vxlan {of}"));
    host.namespace.ip(&format!("addr add 10.99.0.{number}/24 dev vx0"));
    host.namespace.ip("link set vx0 up");
}

/// Waits until path MTU discovery has ended.
fn until_settled(host: &Host) {
    stage::until("the MTU is found", || {
        host.status("n2")
            .connected
            .is_some_and(|connected| connected.path_mtu >= 1468)
    });
}

fn iperf(namespace: &Namespace, arguments: &str) -> Child {
    Command::new("ip")
        .args(["netns", "exec", &namespace.0, "iperf3"])
        .args(arguments.split_whitespace())
        .stdout(Stdio::piped())
        .stderr(Stdio::inherit())
        .spawn()
        .expect("iperf3 is installed")
}

fn measure(lab: &Lab, to: &str, arguments: &str) -> Measured {
    let mut server = iperf(&lab.hosts[1].namespace, "-s -1");
    thread::sleep(Duration::from_millis(500));
    let before = busy();
    let client = iperf(&lab.hosts[0].namespace, &format!("-c {to} -f m {arguments}"));
    let output = client.wait_with_output().expect("iperf3 runs");
    let _ = server.kill();
    let _ = server.wait();
    let cpu = busy() - before;
    let text = String::from_utf8_lossy(&output.stdout);
    let total = |line: &&str| line.contains("receiver") && (!arguments.contains("-P 8") || line.contains("SUM"));
    let line = text.lines().rfind(total).unwrap_or_default().to_owned();
    let words: Vec<&str> = line.split_whitespace().collect();
    let unit = words.iter().position(|word| *word == "Mbits/sec");
    let megabits: f64 = unit.and_then(|at| words[at - 1].parse().ok()).unwrap_or_default();
    let seconds: f64 = arguments
        .split_whitespace()
        .next_back()
        .and_then(|word| word.parse().ok())
        .unwrap_or(1.0);
    let lost = words
        .iter()
        .find_map(|word| word.strip_prefix('(')?.strip_suffix("%)")?.parse().ok());
    Measured {
        gigabits: megabits / 1000.0,
        cpu_per_gigabyte: cpu / (megabits * seconds / 8000.0).max(0.001),
        lost: lost.unwrap_or_default(),
    }
}

/// Returns the CPU seconds of this process, which runs both overlays, and of ended children. The sender's process
/// mostly pays for the work of the Linux kernel.
fn busy() -> f64 {
    let usage = |whose| {
        // SAFETY: `rusage` has only integers.
        let mut usage: libc::rusage = unsafe { std::mem::zeroed() };
        // SAFETY: the pointer is to a `rusage` that nothing else uses.
        unsafe { libc::getrusage(whose, &raw mut usage) };
        let seconds = |time: libc::timeval| time.tv_sec as f64 + time.tv_usec as f64 / 1e6;
        seconds(usage.ru_utime) + seconds(usage.ru_stime)
    };
    usage(libc::RUSAGE_SELF) + usage(libc::RUSAGE_CHILDREN)
}
