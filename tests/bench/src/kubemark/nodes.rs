//! The simulated nodes. They have a runtime of their own, so that the clients which measure do not queue behind them.
use super::machines::{MAX_PODS, SERVERS, SIMULATED_RANGE};
use anyhow::{Context, Result};
use futures::{StreamExt, TryStreamExt, stream};
use sampan_agent::{AgentConfig, Simulation};
use sampan_client::ControlPlane;
use sampan_server::{
    cluster_object::Build,
    enroll::{Enroll, enroll, node_identity},
    token::{Role, Token},
};
use std::{
    net::Ipv4Addr,
    path::Path,
    sync::atomic::{AtomicU64, Ordering},
    time::{Duration, Instant},
};
use tokio::runtime::Handle;

/// Nodes that join at a time. Each holds its first lists in memory.
const JOINING: usize = 32;

static LONGEST_DELAY_MS: AtomicU64 = AtomicU64::new(0);

/// Returns the longest wait of a task for a processor since the last call. Seconds mean that the simulation is overloaded.
pub fn take_longest_delay_ms() -> u64 {
    LONGEST_DELAY_MS.swap(0, Ordering::Relaxed)
}

async fn measure_delays(runtime: Handle) {
    let mut queued = Instant::now();
    while let Ok(delay) = runtime.spawn(async move { queued.elapsed() }).await {
        LONGEST_DELAY_MS.fetch_max(delay.as_millis() as u64, Ordering::Relaxed);
        tokio::time::sleep(Duration::from_millis(100)).await;
        queued = Instant::now();
    }
}

/// Joins and starts nodes with their files in `home`, and returns their clients.
pub async fn start(count: usize, token: &Token, runtime: &Handle, home: &Path) -> Result<Vec<ControlPlane>> {
    tokio::spawn(measure_delays(runtime.clone()));
    let simulation = Simulation::new(&AgentConfig::new(home.join("shared"), "", "")).await?;
    let start_one = async |number: u32| {
        let (config, simulation) = (join(number, token, home).await?, simulation.clone());
        let plane = runtime
            .spawn(async move { simulation.start_node(config).await })
            .await??;
        while plane.watch_counts().of("services").revision == 0 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        anyhow::Ok(plane)
    };
    let started = stream::iter(1..=u32::try_from(count)?)
        .map(&start_one)
        .buffer_unordered(JOINING);
    started
        .try_collect::<Vec<_>>()
        .await
        .context("a simulated node cannot join")
}

/// Gets a certificate and a range of addresses, as `sampan join` does.
async fn join(number: u32, token: &Token, home: &Path) -> Result<AgentConfig> {
    let (name, address) = (
        format!("node-{number}"),
        Ipv4Addr::from_bits(SIMULATED_RANGE.to_bits() + number),
    );
    let data = home.join(&name);
    let request = Enroll {
        address: SERVERS[0].to_owned(),
        token: token.clone(),
        role: Role::Node,
        name,
        listen: String::new(),
        advertise: address.to_string(),
        standby: false,
        max_pods: 0,
        build: Build::this(),
    };
    let enrolled = enroll(&request, &data, &data).await?;
    let (ca_pem, keys) = node_identity(&data)?;
    Ok(AgentConfig {
        ca_pem,
        cert_pem: keys.cert_pem,
        key_pem: keys.key_pem,
        ranges: enrolled.ranges()?,
        pod_cidr: enrolled.pod_cidr,
        listen: (address, 10250).into(),
        overlay: (address, 7443).into(),
        max_pods: MAX_PODS,
        ..AgentConfig::new(data, &enrolled.name, &enrolled.servers.join(","))
    })
}
