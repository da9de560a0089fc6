//! Benchmarks of what a mistake costs: a bad release under traffic, and a deleted namespace. Kubernetes needs further programs
//! for both, so there is no peer.
use crate::{
    autoscaling::{list, time_page},
    figure::{Figure, percentile},
    testbed::{HOSTS, IMAGE, Testbed, until},
};
use anyhow::{Result, ensure};
use serde_json::{Value, json};
use std::{
    fs,
    path::PathBuf,
    sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed},
    time::{Duration, Instant},
};

const BAD_RELEASES: usize = 20;
const ROUNDS: usize = 5;

/// 50 requests a second.
const INTERVAL: Duration = Duration::from_millis(20);

const OBJECTS: usize = 500;
const VOLUME_BYTES: [usize; 2] = [1 << 20, 1 << 30];

/// Runs a command line in the namespace `shop`.
fn run(lab: &Testbed, line: &str) -> Result<String> {
    lab.run(&Vec::from_iter(line.split(' ').chain(["-n", "shop"])))
}

fn answers(name: &str) -> bool {
    time_page(name, "/cart", (HOSTS[0], 80)).is_ok()
}

/// Returns a Deployment with a claim, a Service and an Ingress.
fn application(name: &str) -> [Value; 4] {
    let metadata = json!({"name": name, "namespace": "shop"});
    let labels = json!({"app": name});
    let container = json!({"name": "web", "image": IMAGE, "volumeMounts": [{"name": "data", "mountPath": "/data"}]});
    let pod = json!({"terminationGracePeriodSeconds": 1, "containers": [container],
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": name}}]});
    let path =
        json!({"path": "/", "pathType": "Prefix", "backend": {"service": {"name": name, "port": {"number": 80}}}});
    [
        json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata,
            "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "2Gi"}}}}),
        json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": {"replicas": 2,
            "selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}}}),
        json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata,
            "spec": {"selector": labels, "ports": [{"port": 80, "targetPort": 8080}]}}),
        json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": metadata,
            "spec": {"rules": [{"host": format!("{name}.example"), "http": {"paths": [path]}}]}}),
    ]
}

fn start(names: &[String]) -> Result<Testbed> {
    let lab = Testbed::single(&[])?;
    lab.run(&["create", "namespace", "shop"])?;
    lab.apply(&list(&Vec::from_iter(names.iter().flat_map(|name| application(name)))))?;
    until_all_answer(&lab, names)?;
    Ok(lab)
}

fn until_all_answer(lab: &Testbed, names: &[String]) -> Result<()> {
    let wait = |name: &String| until(&format!("{name} answers"), || answers(name));
    lab.host(0).inside(|| names.iter().try_for_each(wait))
}

/// Returns the median of the seconds that a good release takes.
fn good_releases(lab: &Testbed, label: &str) -> Result<f64> {
    let mut times = Vec::new();
    for round in 0..ROUNDS {
        let began = Instant::now();
        run(lab, &format!("set env deploy/web VERSION={label}-{round}"))?;
        run(lab, "rollout status deploy/web")?;
        times.push(began.elapsed().as_secs_f64());
    }
    Ok(percentile(&mut times, 0.5))
}

/// Returns the requests that each bad release has cost.
fn bad_releases(lab: &Testbed, failed: &AtomicU32) -> Result<Vec<f64>> {
    let mut costs = Vec::new();
    for round in 0..BAD_RELEASES {
        failed.store(0, Relaxed);
        run(lab, &format!("set env deploy/web BROKEN={round}"))?;
        ensure!(
            run(lab, "rollout status deploy/web").is_err(),
            "a bad release has passed"
        );
        until("its pod is gone", || {
            run(lab, "get pods -o name").is_ok_and(|pods| pods.lines().count() == 2)
        })?;
        costs.push(f64::from(failed.load(Relaxed)));
    }
    Ok(costs)
}

fn send_requests(failed: &AtomicU32, is_over: &AtomicBool) {
    let mut due = Instant::now();
    while !is_over.load(Relaxed) {
        failed.fetch_add(u32::from(!answers("web")), Relaxed);
        due += INTERVAL;
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
    }
}

pub fn rollouts() -> Result<Vec<Figure>> {
    let lab = start(&["web".to_owned()])?;
    run(&lab, "annotate deploy/web rollout.sampan.dev/judge=false")?;
    let unjudged = good_releases(&lab, "unjudged")?;
    run(&lab, "annotate deploy/web rollout.sampan.dev/judge-")?;
    let quiet = good_releases(&lab, "quiet")?;

    let failed = AtomicU32::new(0);
    let is_over = AtomicBool::new(false);
    let measure = || anyhow::Ok((good_releases(&lab, "busy")?, bad_releases(&lab, &failed)?));
    let (busy, mut costs) = lab.host(0).inside(|| {
        std::thread::scope(|scope| {
            scope.spawn(|| send_requests(&failed, &is_over));
            let measured = measure();
            is_over.store(true, Relaxed);
            measured
        })
    })?;

    let time = |case: &str, seconds: f64, allowance: f64| Figure {
        floor: Some(unjudged),
        target: Some(unjudged + allowance),
        ..Figure::new(
            "rollouts",
            &format!("a good release {case}, median of {ROUNDS}"),
            seconds,
            "s",
        )
    };
    let mut cost = |word: &str, share: f64| Figure {
        target: Some(10.0),
        ..Figure::new(
            "rollouts",
            &format!("a bad release, {word} of {BAD_RELEASES}"),
            percentile(&mut costs, share),
            "failed requests",
        )
    };
    Ok(vec![
        time("without traffic", quiet, 2.0),
        time("at 50 requests a second", busy, 15.0),
        cost("median", 0.5),
        cost("worst", 1.0),
    ])
}

/// Returns Secrets and ConfigMaps, in turn.
fn settings(count: usize) -> Vec<Value> {
    let object = |number: usize| {
        let (kind, field) = [("Secret", "stringData"), ("ConfigMap", "data")][number % 2];
        json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": format!("s{number}"), "namespace": "shop"},
            field: {"text": "x".repeat(2000)}})
    };
    (0..count).map(object).collect()
}

/// Returns a file in the volume of a claim.
fn file_of(lab: &Testbed, claim: &str) -> Result<PathBuf> {
    let volume = run(lab, &format!("get pvc/{claim} -o jsonpath={{.spec.volumeName}}"))?;
    Ok(lab.data(0).join("node/volumes").join(volume.trim()).join("files/rows"))
}

pub fn undo() -> Result<Vec<Figure>> {
    let names = Vec::from_iter((0..10).map(|number| format!("web-{number}")));
    let lab = start(&names)?;
    lab.apply(&list(&settings(OBJECTS - names.len() * application("").len())))?;

    let mut figures = Vec::new();
    for bytes in VOLUME_BYTES {
        let file = file_of(&lab, &names[0])?;
        fs::write(&file, vec![1; bytes])?;
        fs::File::open(file)?.sync_all()?;

        let mut times = Vec::new();
        for _ in 0..ROUNDS {
            lab.run(&["delete", "namespace", "shop"])?;
            until("the volumes are gone", || {
                lab.run(&["get", "pv", "-o", "name"])
                    .is_ok_and(|all| all.trim().is_empty())
            })?;

            let began = Instant::now();
            lab.run(&["undo", "namespace/shop"])?;
            until_all_answer(&lab, &names)?;
            times.push(began.elapsed().as_secs_f64());
            ensure!(
                fs::metadata(file_of(&lab, &names[0])?)?.len() == bytes as u64,
                "the data is not back"
            );
        }

        let case = format!(
            "{OBJECTS} objects and {} MiB, from undo until all answer, median of {ROUNDS}",
            bytes >> 20
        );
        figures.push(Figure {
            target: Some(5.0),
            ..Figure::new("undo", &case, percentile(&mut times, 0.5), "s")
        });
    }
    Ok(figures)
}
