//! Benchmark of the admission chain: dry runs of a pod's creation, without policies and with twenty of each sort.
pub mod rego;

use crate::figure::{Figure, percentile};
use anyhow::{Context, Result, ensure};
use cluster::ControlPlane;
use sampan_api::rpc;
use serde_json::{Value, json};
use std::time::Instant;

const POLICIES: usize = 20;
const WARM_UP: usize = 50;
const REQUESTS: usize = if cfg!(debug_assertions) { 200 } else { 5000 };
const VERSION: &str = "admissionregistration.k8s.io/v1";

pub async fn run() -> Result<Vec<Figure>> {
    let (cache, mut figures) = (tempfile::tempdir()?, Vec::new());
    for case in [
        "no policy",
        "20 plugins",
        "20 plugins that also mutate",
        "20 CEL policies",
    ] {
        let plane = ControlPlane::start(cache.path()).await;
        for number in 0..POLICIES {
            match case {
                "20 plugins" => add_plugin(&plane, number, json!({})).await?,
                // The first adds the label, and the others find it.
                "20 plugins that also mutate" => add_plugin(&plane, number, json!({"team": "none"})).await?,
                "20 CEL policies" => add_policy(&plane, &format!("p{number}")).await,
                _ => {}
            }
        }
        let mut objects = plane.objects();
        let is_refused = objects.create(dry_run("elsewhere.example/web:1")).await.is_err();
        ensure!(
            is_refused == (case != "no policy"),
            "{case}: the policies are not in force"
        );
        figures.extend(measure(&plane, case).await?);
        plane.server.shutdown().await;
    }
    Ok(figures)
}

async fn measure(plane: &ControlPlane, case: &str) -> Result<Vec<Figure>> {
    let (mut objects, request, mut micros) = (plane.objects(), dry_run("example.com/web:1"), Vec::new());
    for _ in 0..WARM_UP {
        objects.create(request.clone()).await?;
    }
    let before = reviews();
    for _ in 0..REQUESTS {
        let started = Instant::now();
        objects.create(request.clone()).await?;
        micros.push(started.elapsed().as_secs_f64() * 1e6);
    }
    let after = reviews();
    let [count, seconds, in_time] = std::array::from_fn(|at| after[at] - before[at]);
    let figure = |what: &str, value, unit| Figure::new("admission", &format!("{case}, {what}"), value, unit);
    let mut figures = vec![
        figure("whole call, p50", percentile(&mut micros, 0.5), "µs"),
        figure("whole call, p99", percentile(&mut micros, 0.99), "µs"),
    ];
    if case != "no policy" {
        ensure!(count >= REQUESTS as f64, "{case}: the server has timed {count} reviews");
        figures.push(figure("admission, mean", seconds / count * 1e6, "µs"));
        figures.push(Figure {
            // The 99th percentile is then below 1 ms.
            target: Some(1.0),
            ..figure(
                "admission, over 1 ms",
                (1.0 - in_time / count) * 100.0,
                "% of the calls",
            )
        });
    }
    Ok(figures)
}

/// Returns the server's number of reviews so far, their seconds, and the number of those that took up to 1 ms.
fn reviews() -> [f64; 3] {
    let text = sampan_metrics::text();
    ["count", "sum", r#"bucket{le="0.001"}"#].map(|series| {
        let name = format!("sampan_admission_seconds_{series} ");
        let value = text.lines().find_map(|line| line.strip_prefix(&name)?.parse().ok());
        value.unwrap_or_default()
    })
}

fn dry_run(image: &str) -> rpc::CreateRequest {
    let resources = json!({"requests": {"cpu": "100m", "memory": "64Mi"}, "limits": {"memory": "128Mi"}});
    let container =
        |name| json!({"name": name, "image": image, "resources": resources, "ports": [{"containerPort": 80}]});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web", "labels": {"app": "web"}},
        "spec": {"containers": [container("web"), container("proxy")]}});
    rpc::CreateRequest {
        json: pod.to_string().into(),
        dry_run: true,
        ..Default::default()
    }
}

async fn add_plugin(plane: &ControlPlane, number: usize, labels: Value) -> Result<()> {
    let name = &format!("p{number}");
    let bytes = sampan_builtin::component(test_plugins::OTHERS, "guardrails").context("guardrails is built in")?;
    let config = json!({"registries": ["example.com"], "labels": labels}).to_string();
    activate(plane, name, bytes.to_vec(), config).await
}

async fn activate(plane: &ControlPlane, name: &str, bytes: Vec<u8>, config: String) -> Result<()> {
    let header = rpc::PluginHeader {
        name: name.to_owned(),
        config,
        ..Default::default()
    };
    let chunk = rpc::PluginChunk {
        header: Some(header),
        data: bytes.into(),
    };
    plane.plugins().load(futures::stream::iter([chunk])).await?;
    plane
        .plugins()
        .activate(rpc::PluginRequest { name: name.to_owned() })
        .await?;
    let is_active = |plane: &ControlPlane| plane.plugin(name).1["conditions"][0]["status"] == "True";
    plane.until("the plugin is active", is_active).await;
    Ok(())
}

async fn add_policy(plane: &ControlPlane, name: &str) {
    let object = |kind: &str, spec: Value| json!({"apiVersion": VERSION, "kind": kind, "metadata": {"name": name}, "spec": spec});
    let rule = json!({"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]});
    let validation = json!({"expression": "object.spec.containers.all(c, c.image.startsWith('example.com/'))"});
    let policy = json!({"matchConstraints": {"resourceRules": [rule]}, "validations": [validation]});
    plane.create(object("ValidatingAdmissionPolicy", policy)).await;
    plane
        .create(object(
            "ValidatingAdmissionPolicyBinding",
            json!({"policyName": name, "validationActions": ["Deny"]}),
        ))
        .await;
}
