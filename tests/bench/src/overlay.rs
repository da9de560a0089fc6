//! Benchmark of the overlay between pods of two nodes, compared with a plain veth pair, the kernel's VXLAN without
//! encryption, and user-space WireGuard. Direct routes are measured afterwards, on the same pods.
use crate::{
    baseline::have,
    figure::{Figure, beside, percentile, perhaps_beside},
    process::Process,
    testbed::{
        HOSTS, Hosts, MTU, Place, Testbed,
        iperf::{self, Run, Traffic},
        output_of, until,
    },
};
use anyhow::{Result, anyhow, ensure};
use ring::aead;
use std::{fs, process::Command, sync::Arc, time::Instant};

/// Target for TCP, as a share of VXLAN's speed.
const TARGET_OF_VXLAN: f64 = 0.33;
/// Targets of direct routes, as multiples of VXLAN's speed and of the link's median round trip.
const TARGET_DIRECT_OF_VXLAN: f64 = 1.1;
const TARGET_DIRECT_ROUND_TRIP: f64 = 2.0;
/// Target of the median round trip, as a multiple of the link's.
const TARGET_ROUND_TRIP: f64 = 7.0;
/// Target as a multiple of user-space WireGuard's speed.
const TARGET_OF_PEER: f64 = 1.5;
/// Target between pods of one node, as a share of a plain veth pair's speed.
const TARGET_SAME_NODE: f64 = 0.9;

const WIREGUARD: &str = "wireguard-go";

/// Number of runs of each path, in turn with the others; the median counts.
const ROUNDS: usize = 3;

/// Kinds of traffic with their names.
const TRAFFIC: [(Traffic, &str); 3] = [
    (Traffic::Tcp(1), "TCP, 1 flow"),
    (Traffic::Tcp(8), "TCP, 8 flows"),
    (Traffic::Udp, "UDP"),
];

/// The conditions of the benchmark.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// MTU of the link between the hosts, in bytes (`overlay`)
    #[arg(long, default_value_t = MTU)]
    mtu: u16,
    /// Connect the hosts by a bridge instead of a veth pair (`overlay`)
    #[arg(long)]
    bridge: bool,
    /// Number of threads that compute meanwhile; they count in the processor time (`overlay`)
    #[arg(long, value_name = "THREADS", default_value_t = 0)]
    cpu_load: usize,
    /// TCP's congestion control (`overlay`)
    #[arg(long, value_name = "NAME", default_value = "cubic")]
    congestion: String,
}

/// Starts threads that compute until the result is dropped.
fn cpu_load(threads: usize) -> Arc<()> {
    let running = Arc::new(());
    for _ in 0..threads {
        let running = Arc::downgrade(&running);
        std::thread::spawn(move || while running.strong_count() > 0 {});
    }
    running
}

pub fn run(options: &Options) -> Result<Vec<Figure>> {
    ensure!(have("iperf3"), "iperf3 is not installed: run `apt-get install iperf3`");
    let lab = Testbed::on(Hosts::make(options.mtu, options.bridge)?)?;
    let (a, b, beside_a) = (lab.pod("a", 0)?, lab.pod("b", 1)?, lab.pod("beside", 0)?);
    let reached = || iperf::round_trips(&a, &b.address).is_ok_and(|trips| !trips.is_empty());
    until("pods of two nodes reach each other", reached)?;
    let cable = (lab.host(0), lab.host(1));
    let vxlan = vxlan(&lab)?;
    let wireguard = if have("wireguard-go") && have("wg") {
        Some(WireGuard::start(&lab)?)
    } else {
        None
    };
    let _load = cpu_load(options.cpu_load);
    let mut figures = Vec::new();
    let (ours, cable) = ((&a, &b), (&cable.0, &cable.1));
    for (traffic, name) in TRAFFIC {
        let ways = [ours, cable, (&vxlan.0, &vxlan.1)];
        let encrypted = wireguard.iter().map(|wg| (&wg.from, &wg.to));
        let ways: Vec<(&Place, &Place)> = ways.into_iter().chain(encrypted).collect();
        let runs = in_turn(&ways, traffic, options)?;
        figures.extend(of(name, runs[0], runs[1], runs[2], runs.get(3).copied()));
        eprintln!("after {name}:\n{}", lab.run(&["get", "peers", "-o", "wide"])?);
    }
    let runs = in_turn(&[(&a, &beside_a), cable], Traffic::Tcp(1), options)?;
    let (same, plain) = (runs[0], runs[1]);
    let link = if options.bridge { "a bridge" } else { "a veth pair" };
    figures.push(Figure {
        peer: beside(link, plain.speed),
        target: Some(plain.speed * TARGET_SAME_NODE),
        ..speed("two pods of one node, TCP, 1 flow", same.speed)
    });
    figures.extend(latency("round trip", ours, cable, link, TARGET_ROUND_TRIP)?);
    figures.push(cipher()?);
    trust_link(&lab)?;
    for (traffic, name) in TRAFFIC {
        let runs = in_turn(&[ours, cable, (&vxlan.0, &vxlan.1)], traffic, options)?;
        figures.push(Figure {
            peer: beside("VXLAN, plain text", runs[2].speed),
            floor: Some(runs[1].speed),
            target: Some(runs[2].speed * TARGET_DIRECT_OF_VXLAN),
            ..speed(&format!("direct routes, {name}"), runs[0].speed)
        });
    }
    figures.extend(latency(
        "direct routes, round trip",
        ours,
        cable,
        link,
        TARGET_DIRECT_ROUND_TRIP,
    )?);
    Ok(figures)
}

/// Lets the nodes route directly, and waits until both do.
fn trust_link(lab: &Testbed) -> Result<()> {
    let configuration = serde_json::json!({"apiVersion": "sampan.dev/v1", "kind": "NetworkConfiguration",
        "metadata": {"name": "default"}, "trustedNetworks": ["10.77.0.0/24"]});
    lab.apply(&configuration.to_string())?;
    let pairs = || lab.run(&["status"]).unwrap_or_default().matches("Unencrypted:").count();
    until("both nodes have direct routes", || pairs() == HOSTS.len())
}

/// Measures the overlay's cipher alone, on one thread, beside that of OpenSSL.
fn cipher() -> Result<Figure> {
    const PACKET: usize = 1400;
    let key = aead::UnboundKey::new(&aead::AES_128_GCM, &[7; 16]).map_err(|_| anyhow!("the key is refused"))?;
    let (key, mut packet) = (aead::LessSafeKey::new(key), [0; PACKET]);
    let (began, mut packets) = (Instant::now(), 0_usize);
    while began.elapsed().as_secs() < 1 {
        for _ in 0..1000 {
            let (nonce, header) = (aead::Nonce::assume_unique_for_key([0; 12]), aead::Aad::from([0; 13]));
            packets += usize::from(key.seal_in_place_separate_tag(nonce, header, &mut packet).is_ok());
        }
    }
    let ours = (packets * PACKET * 8) as f64 / began.elapsed().as_secs_f64() / 1e9;
    let line = format!("speed -mr -aead -seconds 1 -bytes {PACKET} -evp aes-128-gcm");
    let output = output_of(Command::new("openssl").args(line.split(' '))).unwrap_or_default();
    let result = output.lines().find(|line| line.starts_with("+F:"));
    let bytes_per_second = result.and_then(|line| line.rsplit(':').next()?.parse::<f64>().ok());
    Ok(Figure {
        peer: perhaps_beside("openssl speed", bytes_per_second.map(|bytes| bytes * 8.0 / 1e9)),
        ..speed("the cipher alone", ours)
    })
}

/// Returns the median run of each path.
fn in_turn(ways: &[(&Place, &Place)], traffic: Traffic, options: &Options) -> Result<Vec<Run>> {
    let mut runs: Vec<Vec<Run>> = vec![Vec::new(); ways.len()];
    for _ in 0..ROUNDS {
        for (way, runs) in ways.iter().zip(&mut runs) {
            runs.push(iperf::run(way.0, way.1, traffic, &options.congestion)?);
        }
    }
    let median = |mut runs: Vec<Run>| {
        runs.sort_by(|one, other| one.speed.total_cmp(&other.speed));
        runs[ROUNDS / 2]
    };
    Ok(runs.into_iter().map(median).collect())
}

fn speed(case: &str, value: f64) -> Figure {
    Figure {
        lower_is_better: false,
        ..Figure::new("overlay", case, value, "Gb/s")
    }
}

fn of(name: &str, ours: Run, plain: Run, vxlan: Run, encrypted: Option<Run>) -> Vec<Figure> {
    vec![
        Figure {
            peer: beside("VXLAN, plain text", vxlan.speed),
            floor: Some(plain.speed),
            target: name.starts_with("TCP").then_some(vxlan.speed * TARGET_OF_VXLAN),
            ..speed(name, ours.speed)
        },
        Figure {
            peer: perhaps_beside(WIREGUARD, encrypted.map(|run| run.speed)),
            target: encrypted.map(|run| run.speed * TARGET_OF_PEER),
            ..speed(&format!("{name}, encrypted in user space"), ours.speed)
        },
        Figure {
            peer: perhaps_beside(WIREGUARD, encrypted.map(|run| run.cpu)),
            floor: Some(plain.cpu),
            ..Figure::new("overlay", &format!("{name}, processor time"), ours.cpu, "s/GB")
        },
    ]
}

fn latency(
    case: &str,
    ours: (&Place, &Place),
    cable: (&Place, &Place),
    link: &'static str,
    target: f64,
) -> Result<Vec<Figure>> {
    let mut ours = iperf::round_trips(ours.0, &ours.1.address)?;
    let mut plain = iperf::round_trips(cable.0, &cable.1.address)?;
    let shares = [("median", 0.5), ("p99", 0.99)];
    let figure = |(name, share): (&str, f64)| Figure {
        peer: beside(link, percentile(&mut plain, share)),
        target: (name == "median").then(|| percentile(&mut plain, share) * target),
        ..Figure::new(
            "overlay",
            &format!("{case}, {name}"),
            percentile(&mut ours, share),
            "us",
        )
    };
    Ok(shares.map(figure).into())
}

/// Creates the kernel's VXLAN between the hosts.
fn vxlan(lab: &Testbed) -> Result<(Place, Place)> {
    let place = |host: usize| -> Result<Place> {
        let other = HOSTS[1 - host];
        let address = format!("10.78.0.{}", host + 1);
        let options = format!("type vxlan id 78 dev eth0 remote {other} dstport 4789");
        lab.hosts.ip(host, &format!("link add vx0 {options}"))?;
        lab.hosts.ip(host, &format!("addr add {address}/24 dev vx0"))?;
        lab.hosts.ip(host, "link set vx0 up")?;
        Ok(Place {
            address,
            ..lab.host(host)
        })
    };
    Ok((place(0)?, place(1)?))
}

/// User-space WireGuard between the hosts.
struct WireGuard {
    from: Place,
    to: Place,
    _processes: Vec<Process>,
}

impl WireGuard {
    fn start(lab: &Testbed) -> Result<Self> {
        let mut public = Vec::new();
        for host in 0..HOSTS.len() {
            let key = lab.path(&format!("wg-{host}"));
            fs::write(&key, output_of(lab.host(host).command("wg").arg("genkey"))?)?;
            let mut pubkey = Command::new("wg");
            public.push(
                output_of(pubkey.arg("pubkey").stdin(fs::File::open(&key)?))?
                    .trim()
                    .to_owned(),
            );
        }
        let mut processes = Vec::new();
        let mut place = |host: usize| -> Result<Place> {
            let (other, address, device) = (1 - host, format!("10.79.0.{}", host + 1), format!("wgb{host}"));
            let mut command = lab.host(host).command(WIREGUARD);
            let log = lab.path(&format!("wg-{host}.log"));
            processes.push(Process::start(command.args(["-f", &device]), &log)?);
            let there = || output_of(lab.host(host).command("wg").args(["show", &device])).is_ok();
            until("wireguard-go has its device", there)?;
            let key = lab.path(&format!("wg-{host}")).to_string_lossy().into_owned();
            let endpoint = format!("{}:51820", HOSTS[other]);
            let peer = [
                "peer",
                &public[other],
                "endpoint",
                &endpoint,
                "allowed-ips",
                "10.79.0.0/24",
            ];
            let own = ["set", &device, "private-key", &key, "listen-port", "51820"];
            output_of(lab.host(host).command("wg").args(own).args(peer))?;
            lab.hosts.ip(host, &format!("addr add {address}/24 dev {device}"))?;
            lab.hosts.ip(host, &format!("link set {device} up"))?;
            Ok(Place {
                address,
                ..lab.host(host)
            })
        };
        let (from, to) = (place(0)?, place(1)?);
        Ok(WireGuard {
            from,
            to,
            _processes: processes,
        })
    }
}
