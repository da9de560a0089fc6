//! Dormant pods: the first answer of one that sleeps, the memory of many, and many that wake at once.
use super::{
    BENCH, PORT, ROUNDS, SETTLE, count_up, memory_figures, running_pods,
    usage::{Memory, processes_of_user},
};
use crate::{
    autoscaling::{WORKLOADS, list, load_component, objects, prepare, scale_to_zero, time_request},
    figure::{Figure, beside, percentile},
    testbed::{Testbed, until},
};
use anyhow::{Context, Result, anyhow, ensure};
use serde_json::json;
use std::{
    sync::Barrier,
    thread,
    time::{Duration, Instant},
};

/// The pods' user. Its processes are the pods that are awake: to ask the node for them would cost it memory.
const USER: u32 = 7777;

/// Pods that wake at once.
pub const BURST: usize = 200;

/// Time in which the node finishes the work of the benchmark's own commands.
const QUIET: Duration = Duration::from_millis(300);

const TARGET_KB: f64 = 150.0;

/// The target as a share of a container's wake.
const TARGET_WAKE: f64 = 0.06;

/// Wakes a dormant pod, and then a container from zero replicas, both at their cluster IPs.
pub fn first_answer() -> Result<Vec<Figure>> {
    let lab = start(10)?;
    let [(container, image, container_at, _), (wasm, _, wasm_at, _)] = WORKLOADS;
    let (mut peer, mut own) = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        wait_for_sleep(&lab)?;
        own.push(measure(&lab, wasm, wasm_at)?);
    }
    // Only now, since its autoscaler writes a status some time after each round.
    prepare(&lab, container, image, container_at)?;
    for _ in 0..ROUNDS {
        scale_to_zero(&lab, container)?;
        peer.push(measure(&lab, container, container_at)?);
    }
    let figure = |part: usize, what: &str, unit, share: f64| {
        let [own, peer] =
            [&own, &peer].map(|rounds| percentile(&mut Vec::from_iter(rounds.iter().map(|round| round[part])), 0.5));
        Figure {
            peer: beside("a container", peer),
            target: Some(peer * share),
            ..Figure::new(BENCH, &format!("sleeping pod, {what}, median of {ROUNDS}"), own, unit)
        }
    };
    Ok(vec![
        figure(0, "first answer", "ms", TARGET_WAKE),
        figure(1, "committed by a wake", "revisions", 0.0),
    ])
}

/// Returns the milliseconds of a request, and the revisions that the cluster has committed around it.
fn measure(lab: &Testbed, name: &str, address: &str) -> Result<[f64; 2]> {
    let before = commit(lab)?;
    thread::sleep(QUIET);
    let took = lab.host(0).inside(|| time_request(name, (address, 80)))?;
    thread::sleep(QUIET);
    Ok([took, commit(lab)? - before - 1.0])
}

/// Writes an object, and returns its revision.
fn commit(lab: &Testbed) -> Result<f64> {
    let data = json!({"at": format!("{:?}", Instant::now())});
    lab.apply(
        &json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "mark"}, "data": data}).to_string(),
    )?;
    let revision = lab.run(&["get", "configmap/mark", "-o", "jsonpath={.metadata.resourceVersion}"])?;
    Ok(revision.trim().parse()?)
}

/// Measures pods that have answered one request each, and sleep again. What the first pod costs is not counted.
pub fn memory(pods: usize) -> Result<Vec<Figure>> {
    let lab = start(pods)?;
    thread::sleep(SETTLE);
    let (before, began) = (Memory::of(&lab)?, Instant::now());
    let addresses = scale(&lab, pods)?;
    let took = began.elapsed().as_secs_f64();
    let ask = |address: &String| time_request("wasm", (address.as_str(), PORT)).map(drop);
    lab.host(0).inside(|| addresses.iter().try_for_each(ask))?;
    wait_for_sleep(&lab)?;
    let cpu = lab.process(0).cpu()?;
    thread::sleep(SETTLE);
    let load = (lab.process(0).cpu()? - cpu) / SETTLE.as_secs_f64() * 100.0;
    let growth = Memory::of(&lab)?.since(before);
    let mut figures = memory_figures("sleeping pods", (addresses.len(), pods), growth, TARGET_KB);
    let last = addresses.last().context("no pod runs")?;
    let answer = lab.host(0).inside(|| time_request("wasm", (last.as_str(), PORT)))?;
    figures.extend([
        Figure::new(BENCH, "sleeping pods, start of all", took, "s"),
        Figure::new(BENCH, "sleeping pods, CPU of server and agent", load, "% of a core"),
        Figure::new(BENCH, "sleeping pods, first answer of the last", answer, "ms"),
    ]);
    Ok(figures)
}

/// Sends one request to each sleeping pod at the same moment, and repeats none.
pub fn burst(pods: usize) -> Result<Vec<Figure>> {
    let lab = start(pods)?;
    let addresses = scale(&lab, pods)?;
    ensure!(addresses.len() == pods, "only {} of {pods} pods run", addresses.len());
    wait_for_sleep(&lab)?;
    let barrier = Barrier::new(pods);
    let ask = |address: &str| {
        lab.host(0).inside(|| {
            barrier.wait();
            time_request("wasm", (address, PORT))
        })
    };
    let mut answered = Vec::new();
    thread::scope(|scope| {
        for client in Vec::from_iter(addresses.iter().map(|address| scope.spawn(move || ask(address)))) {
            match client.join().unwrap_or_else(|_| Err(anyhow!("its thread panicked"))) {
                Ok(took) => answered.push(took),
                Err(error) => eprintln!("a request failed: {error:#}"),
            }
        }
    });
    let figure =
        |what: &str, value, unit| Figure::new(BENCH, &format!("{pods} pods wake at once, {what}"), value, unit);
    Ok(vec![
        Figure {
            target: Some(0.0),
            ..figure("failed", (pods - answered.len()) as f64, "requests")
        },
        figure("median answer", percentile(&mut answered, 0.5), "ms"),
        figure("slowest answer", percentile(&mut answered, 1.0), "ms"),
    ])
}

/// Starts a node with the Deployment `wasm` of one sleeping pod, and its Service.
fn start(max_pods: usize) -> Result<Testbed> {
    let lab = Testbed::single(&["--max-pods", &max_pods.to_string()])?;
    load_component(&lab)?;
    let (name, image, address, _) = WORKLOADS[1];
    let [mut deployment, service, ..] = objects(name, image, address, 1, json!({"replicas": 1}));
    let template = &mut deployment["spec"]["template"];
    template["metadata"]["annotations"] = json!({"wasm.sampan.dev/idle-seconds": "1"});
    template["spec"]["runtimeClassName"] = "wasm-dormant".into();
    template["spec"]["securityContext"] = json!({"runAsUser": USER});
    lab.apply(&list(&[deployment, service]))?;
    lab.run(&["rollout", "status", "deploy/wasm"])?;
    until("a request wakes the pod", || {
        let answer = lab.host(0).inside(|| time_request(name, (address, 80)));
        answer.is_ok() && processes_of_user(&lab, USER).is_ok_and(|awake| awake == 1)
    })?;
    wait_for_sleep(&lab)?;
    Ok(lab)
}

/// Returns the addresses of the pods once they are ready, or no more get ready.
fn scale(lab: &Testbed, pods: usize) -> Result<Vec<String>> {
    lab.run(&["scale", "deploy/wasm", &format!("--replicas={pods}")])?;
    let ready = ["get", "deploy/wasm", "-o", "jsonpath={.status.readyReplicas}"];
    count_up(pods, || Ok(lab.run(&ready)?.trim().parse().unwrap_or(0)))?;
    running_pods(lab)
}

fn wait_for_sleep(lab: &Testbed) -> Result<()> {
    until("the pods sleep", || {
        processes_of_user(lab, USER).is_ok_and(|awake| awake == 0)
    })
}
