//! Benchmarks of autoscalers on two nodes: the first answer of a workload without replicas, and a load that comes and goes.
use crate::{
    figure::{Figure, percentile},
    process::Process,
    testbed::{HOSTS, MTU, Testbed, until},
};
use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
    path::PathBuf,
    time::{Duration, Instant},
};

const ROUNDS: usize = 10;

/// The workloads: name, image, cluster IP, and the target for the first answer in milliseconds.
pub const WORKLOADS: [(&str, &str, &str, f64); 2] = [
    ("container", "bench/web:1", "10.96.0.81", 150.0),
    ("wasm", "bench/hello:1", "10.96.0.82", 20.0),
];

const MAX_REPLICAS: u32 = 10;

/// Time for which the load lasts once all replicas run, and for which they are watched after they have fallen.
const STEADY: Duration = Duration::from_secs(8);

pub fn from_zero() -> Result<Vec<Figure>> {
    let lab = Testbed::start(MTU)?;
    load_component(&lab)?;
    let mut figures = Vec::new();
    for (name, image, address, target) in WORKLOADS {
        prepare(&lab, name, image, address)?;
        for (way, host) in [("cluster IP", address), ("Ingress", HOSTS[0])] {
            let mut samples = (0..ROUNDS)
                .map(|_| wake(&lab, name, host))
                .collect::<Result<Vec<_>>>()?;
            for (word, share) in [("median", 0.5), ("slowest", 1.0)] {
                let case = format!("{name}, {way}, connect to answer, {word} of {ROUNDS}");
                figures.push(Figure {
                    target: Some(target),
                    ..Figure::new("scale-from-zero", &case, percentile(&mut samples, share), "ms")
                });
            }
        }
    }
    Ok(figures)
}

/// Builds the image of the Wasm workload, and returns the component's file.
pub fn load_component(lab: &Testbed) -> Result<PathBuf> {
    let component = lab.path("hello.wasm");
    fs::write(&component, sampan_builtin::HELLO)?;
    lab.run(&["image", "build", &component.to_string_lossy(), "-t", WORKLOADS[1].1])?;
    Ok(component)
}

/// Creates a workload, and waits until a connection can wake it.
pub fn prepare(lab: &Testbed, name: &str, image: &str, address: &str) -> Result<()> {
    // Each node starts the image once, so that none compiles or unpacks it in a round.
    lab.apply(&manifest(name, image, address, 0, json!({"replicas": 2})))?;
    lab.run(&["rollout", "status", &format!("deploy/{name}")])?;
    let has_slice = |names: String| names.contains(&format!("{name}-wake-"));
    until("the Service can wake", || {
        lab.run(&["get", "endpointslices", "-o", "name"]).is_ok_and(has_slice)
    })
}

/// Scales a workload to zero, and returns the milliseconds that a request to it takes then.
pub fn wake(lab: &Testbed, name: &str, host: &str) -> Result<f64> {
    scale_to_zero(lab, name)?;
    lab.host(0).inside(|| time_request(name, (host, 80)))
}

pub fn scale_to_zero(lab: &Testbed, name: &str) -> Result<()> {
    lab.run(&["scale", &format!("deploy/{name}"), "--replicas=0"])?;
    let pods = ["get", "pods", "-l", &format!("app={name}"), "-o", "name"];
    until("the pods are gone", || {
        lab.run(&pods).is_ok_and(|names| names.is_empty())
    })?;
    // The nodes remove the pods' sandboxes meanwhile.
    std::thread::sleep(Duration::from_millis(300));
    Ok(())
}

/// Returns the milliseconds from the start of a connection to the end of a workload's answer.
pub fn time_request(name: &str, address: (&str, u16)) -> Result<f64> {
    time_page(name, "/", address)
}

pub fn time_page(name: &str, path: &str, address: (&str, u16)) -> Result<f64> {
    let started = Instant::now();
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(Duration::from_secs(40)))?;
    stream.write_all(format!("GET {path} HTTP/1.1\r\nHost: {name}.example\r\nConnection: close\r\n\r\n").as_bytes())?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    ensure!(
        answer.starts_with("HTTP/1.1 200") && answer.contains("hello from"),
        "{name} answered: {answer}"
    );
    Ok(started.elapsed().as_secs_f64() * 1000.0)
}

pub fn under_load() -> Result<Vec<Figure>> {
    let (lab, (name, image, address, _)) = (Testbed::start(MTU)?, WORKLOADS[0]);
    let resources = json!({"requests": {"cpu": "20m"}, "limits": {"cpu": "100m"}});
    lab.apply(&manifest(
        name,
        image,
        address,
        1,
        json!({"replicas": 1, "resources": resources}),
    ))?;
    lab.run(&["rollout", "status", &format!("deploy/{name}")])?;
    let mut ab = lab.host(0).command("ab");
    // `-r` goes on after a connection that a new pod refuses: it has no readiness probe.
    ab.args([
        "-r",
        "-c",
        "20",
        "-t",
        "60",
        "-n",
        "10000000",
        "-H",
        "Connection: close",
        &format!("http://{address}/"),
    ]);
    let mut load = Process::start(&mut ab, &lab.path("ab"))?;
    let mut seen = vec![1];
    let up = follow(&lab, name, MAX_REPLICAS, &mut seen).context("`ab` is in the package apache2-utils")?;
    load.kill()?;
    let down = follow(&lab, name, 1, &mut seen)?;
    let turns = seen
        .windows(3)
        .filter(|three| (three[0] < three[1]) != (three[1] < three[2]));
    let figure = |case: &str, value: f64, unit| Figure::new("autoscale", case, value, unit);
    Ok(vec![
        figure("start of `ab` to 10 replicas, a sample each second", up, "s"),
        figure("end of `ab` to 1 replica, a window of 5 s", down, "s"),
        Figure {
            target: Some(1.0),
            ..figure(
                &format!("changes of direction in {seen:?}"),
                turns.count() as f64,
                "turns",
            )
        },
    ])
}

/// Records the replicas until they have reached a number, and for some time more. Returns the seconds until they did.
fn follow(lab: &Testbed, name: &str, wanted: u32, seen: &mut Vec<u32>) -> Result<f64> {
    let (started, mut reached) = (Instant::now(), None);
    until(&format!("there are {wanted} replicas"), || {
        let replicas = lab.run(&["get", "deploy", name, "-o", "jsonpath={.spec.replicas}"]);
        seen.extend(replicas.ok().and_then(|replicas| replicas.parse::<u32>().ok()));
        seen.dedup();
        if seen.last() == Some(&wanted) {
            reached.get_or_insert_with(|| started.elapsed());
        }
        std::thread::sleep(Duration::from_millis(200));
        reached.is_some_and(|reached| started.elapsed() > reached + STEADY)
    })?;
    Ok(reached.unwrap_or_default().as_secs_f64())
}

fn manifest(name: &str, image: &str, address: &str, min: u32, size: Value) -> String {
    list(&objects(name, image, address, min, size))
}

/// Returns the manifest of several objects.
pub fn list(items: &[Value]) -> String {
    json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string()
}

/// Returns a Deployment with its Service, Ingress and autoscaler. `size` has its replicas and its container's resources.
pub fn objects(name: &str, image: &str, address: &str, min: u32, mut size: Value) -> [Value; 4] {
    let object = |version: &str, kind: &str, spec: Value| {
        let metadata = json!({"name": name, "annotations": {"sampan.dev/sample-seconds": "1"}});
        json!({"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec})
    };
    let labels = json!({"app": name});
    let container =
        json!({"name": "c", "image": image, "imagePullPolicy": "Never", "resources": size["resources"].take()});
    let pod = json!({"terminationGracePeriodSeconds": 0, "containers": [container]});
    let workload = json!({"replicas": size["replicas"], "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": pod}});
    let service = json!({"clusterIP": address, "selector": labels, "ports": [{"port": 80, "targetPort": 8080}]});
    let path =
        json!({"path": "/", "pathType": "Prefix", "backend": {"service": {"name": name, "port": {"number": 80}}}});
    let ingress = json!({"rules": [{"host": format!("{name}.example"), "http": {"paths": [path]}}]});
    let behavior = json!({"scaleUp": {"policies": [{"type": "Pods", "value": 3, "periodSeconds": 1}]},
        "scaleDown": {"stabilizationWindowSeconds": if min == 0 { 300 } else { 5 }}});
    let target = json!({"type": "AverageValue", "averageValue": if min == 0 { "1" } else { "10m" }});
    let autoscaler = json!({"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": name}, "minReplicas": min,
        "maxReplicas": MAX_REPLICAS, "metrics": [{"type": "Resource", "resource": {"name": "cpu", "target": target}}],
        "behavior": behavior});
    [
        object("apps/v1", "Deployment", workload),
        object("v1", "Service", service),
        object("networking.k8s.io/v1", "Ingress", ingress),
        object("autoscaling/v2", "HorizontalPodAutoscaler", autoscaler),
    ]
}
