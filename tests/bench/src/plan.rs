//! Benchmark of plans on a server with running pods on nodes without agents, and of the writes of another client meanwhile.
//! No other program makes such plans, so there is no peer.
use crate::{
    baseline::{Store, sampan::Sampan, until},
    figure::{Figure, percentile},
    scheduler::cluster::node,
};
use anyhow::{Result, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use sampan_api::rpc::{self, plan_step::Action, write::Operation, write_request::Call};
use sampan_session::{Session, WriteOptions};
use serde_json::{Value, json};
use std::{
    net::Ipv4Addr,
    pin::pin,
    time::{Duration, Instant},
};

/// The numbers of pods, each with the goal in milliseconds.
const SIZES: [(usize, f64); 2] = [(500, 300.0), (15_000, 3000.0)];

const PODS_OF_NODE: usize = 30;
const REPLICAS: usize = 10;
const PODS_OF_NAMESPACE: usize = 500;
const ROUNDS: usize = 5;

/// The delay between two writes of the other client.
const WRITE_INTERVAL: Duration = Duration::from_millis(2);

pub async fn run(pods: Option<usize>) -> Result<Vec<Figure>> {
    let mut figures = Vec::new();
    for (size, goal) in SIZES
        .into_iter()
        .filter(|(size, _)| pods.is_none_or(|pods| pods == *size))
    {
        let store = Sampan::start(1).await?;
        let session = store.session(0)?;
        fill(&session, size).await?;
        store.rests().await?;
        let figure = |case: &str, value| Figure::new("plan", &format!("{size} pods, {case}"), value, "ms");
        let mut beside_plans = Vec::new();
        for (case, steps) in cases(&session).await? {
            let mut times = Vec::new();
            for _ in 0..ROUNDS {
                times.push(plan(&session, &steps).await?);
            }
            figures.push(Figure {
                target: Some(goal),
                ..figure(case, percentile(&mut times, 0.5))
            });
            beside_plans.extend(writes_during(&session, plan(&session, &steps)).await?);
        }
        let pause = async {
            tokio::time::sleep(Duration::from_secs(2)).await;
            Ok(0.0)
        };
        for (when, mut times) in [
            ("during plans", beside_plans),
            ("without a plan", writes_during(&session, pause).await?),
        ] {
            for (name, share) in [("median", 0.5), ("p99", 0.99)] {
                figures.push(figure(
                    &format!("a write {when}, {name}"),
                    percentile(&mut times, share),
                ));
            }
        }
    }
    ensure!(!figures.is_empty(), "--pods must be 500 or 15000");
    Ok(figures)
}

/// Returns the Deployment with this number, and its Service.
fn application(number: usize, version: u32) -> [Value; 2] {
    let (name, namespace) = (
        format!("app-{number}"),
        format!("team-{}", number * REPLICAS / PODS_OF_NAMESPACE),
    );
    let (metadata, labels) = (json!({"name": name, "namespace": namespace}), json!({"app": name}));
    let container =
        json!({"name": "web", "image": format!("web:{version}"), "resources": {"requests": {"cpu": "10m"}}});
    let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [container]}});
    [
        json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata,
            "spec": {"replicas": REPLICAS, "selector": {"matchLabels": labels}, "template": template}}),
        json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": {"selector": labels, "ports": [{"port": 80}]}}),
    ]
}

/// Creates the nodes and the applications, and reports their pods as ready.
async fn fill(session: &Session, pods: usize) -> Result<()> {
    let (writer, options) = (session.writer(), WriteOptions::default());
    for number in 0..pods.div_ceil(PODS_OF_NODE) {
        writer.commit(node(&format!("node-{number}"), None)).await?;
    }
    for number in 0..pods / PODS_OF_NAMESPACE {
        let namespace =
            json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": format!("team-{number}")}});
        session.apply(&namespace, options).await?;
    }
    let objects = stream::iter((0..pods / REPLICAS).flat_map(|number| application(number, 1)));
    let applies = objects.map(async |object| session.apply(&object, options).await.map(drop));
    applies.buffer_unordered(50).try_collect::<()>().await?;
    report_ready(session, pods, rpc::Selection::of("pods")).await
}

/// Waits until so many of the selected pods are bound, and reports them as ready, as their agents would.
pub async fn report_ready(session: &Session, pods: usize, selection: rpc::Selection) -> Result<()> {
    let writer = session.writer();
    let bound = selection.with_fields("spec.nodeName!=".to_owned());
    let are_bound = || async { session.list(&bound).await.is_ok_and(|list| list.objects.len() == pods) };
    until("all pods are bound", are_bound).await?;
    let pods = session.list(&bound).await?.objects;
    let starts = pods
        .iter()
        .zip(Ipv4Addr::new(10, 64, 0, 1).to_bits()..)
        .map(|(pod, address)| {
            let (ip, ready) = (
                Ipv4Addr::from_bits(address),
                json!({"type": "Ready", "status": "True", "lastTransitionTime": "2026-01-01T00:00:00Z"}),
            );
            let status =
                json!({"status": {"phase": "Running", "podIP": ip, "podIPs": [{"ip": ip}], "conditions": [ready]}});
            let write = rpc::Write {
                key: Some((&pod.key()).into()),
                expect: 0,
                operation: Some(Operation::MergeStatus(status.to_string().into())),
            };
            writer.commit(rpc::Plan { writes: vec![write] })
        });
    stream::iter(starts)
        .buffer_unordered(1000)
        .try_for_each(async |_| Ok(()))
        .await?;
    Ok(())
}

async fn cases(session: &Session) -> Result<[(&'static str, Vec<Action>); 4]> {
    let write = |call| Action::Write(rpc::WriteRequest { call: Some(call) });
    let apply = Call::Apply(session.apply_request(&application(0, 2)[0], WriteOptions::default()));
    let cordon = Call::Patch(rpc::PatchRequest {
        key: Some((&sampan_api::Key::new("nodes", "", "node-0")).into()),
        r#type: rpc::PatchType::Merge.into(),
        patch: json!({"spec": {"unschedulable": true}}).to_string().into(),
        ..Default::default()
    });
    let pods = session
        .list(&rpc::Selection::of("pods").with_fields("spec.nodeName=node-0".to_owned()))
        .await?;
    let evictions = pods.objects.iter().map(|pod| {
        Call::Delete(rpc::DeleteRequest {
            evict: true,
            ..rpc::DeleteRequest::of(&pod.key(), "")
        })
    });
    let deletion = Call::Delete(rpc::DeleteRequest::of(
        &sampan_api::Key::new("namespaces", "", "team-0"),
        "",
    ));
    Ok([
        ("a rollout of 10 pods", vec![write(apply)]),
        ("a drain", [cordon].into_iter().chain(evictions).map(write).collect()),
        ("a lost node", vec![Action::LoseNode("node-0".to_owned())]),
        ("the deletion of a namespace with 500 pods", vec![write(deletion)]),
    ])
}

/// Returns the milliseconds of a plan, which must be complete and have effects.
async fn plan(session: &Session, actions: &[Action]) -> Result<f64> {
    let step = |action: &Action| rpc::PlanStep {
        action: Some(action.clone()),
        waits: false,
    };
    let (steps, began) = (actions.iter().map(step).collect(), Instant::now());
    let report = session.planning().run(rpc::PlanRequest { steps }).await?.into_inner();
    let is_refused = report.results.iter().any(|result| result.failure.is_some());
    ensure!(
        !is_refused && report.incomplete.is_empty() && !report.workloads.is_empty(),
        "{report:?}"
    );
    Ok(began.elapsed().as_secs_f64() * 1e3)
}

/// Returns the milliseconds of each write that is made until the work is done.
async fn writes_during(session: &Session, work: impl Future<Output = Result<f64>>) -> Result<Vec<f64>> {
    let (mut work, mut times) = (pin!(work), Vec::new());
    loop {
        let data = json!({"time": format!("{:?}", Instant::now())});
        let object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "other"}, "data": data});
        tokio::select! {
            done = &mut work => return done.map(|_| times),
            () = tokio::time::sleep(WRITE_INTERVAL) => {}
        }
        let began = Instant::now();
        session.apply(&object, WriteOptions::default()).await?;
        times.push(began.elapsed().as_secs_f64() * 1e3);
    }
}
