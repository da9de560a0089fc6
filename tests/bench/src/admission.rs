//! Benchmark of the admission chain: dry runs of a pod's creation, without policies and with twenty of each sort.
use crate::figure::{Figure, percentile};
use anyhow::{Context, Result, ensure};
use cluster::ControlPlane;
use sampan_api::rpc;
use serde_json::{Value, json};
use std::time::Instant;

const POLICIES: usize = 20;
const WARM_UP: usize = 50;
const REQUESTS: usize = if cfg!(debug_assertions) { 200 } else { 5000 };
const TARGET_MICROS: f64 = 1000.0;
const VERSION: &str = "admissionregistration.k8s.io/v1";

pub async fn run() -> Result<Vec<Figure>> {
    let (cache, mut figures, mut bare) = (tempfile::tempdir()?, Vec::new(), None);
    for case in ["no policy", "20 plugins", "20 CEL policies"] {
        let plane = ControlPlane::start(cache.path()).await;
        for number in 0..POLICIES {
            match case {
                "20 plugins" => add_plugin(&plane, &format!("p{number}")).await?,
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
        let (request, mut micros) = (dry_run("example.com/web:1"), Vec::new());
        for _ in 0..WARM_UP + REQUESTS {
            let started = Instant::now();
            objects.create(request.clone()).await?;
            micros.push(started.elapsed().as_secs_f64() * 1e6);
        }
        let [p50, p99] = [0.5, 0.99].map(|share| percentile(&mut micros[WARM_UP..], share));
        let figure = |what: &str, value| Figure::new("admission", &format!("{case}, {what}"), value, "µs");
        figures.extend([figure("whole call, p50", p50), figure("whole call, p99", p99)]);
        match bare {
            None => bare = Some(p50),
            // An upper bound, since the variation of the call itself counts as admission.
            Some(bare) => figures.push(Figure {
                target: Some(TARGET_MICROS),
                ..figure("p99 beyond the median without policies", p99 - bare)
            }),
        }
        plane.server.shutdown().await;
    }
    Ok(figures)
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

async fn add_plugin(plane: &ControlPlane, name: &str) -> Result<()> {
    let bytes = sampan_builtin::component(sampan_builtin::OTHERS, "guardrails").context("guardrails is built in")?;
    let config = json!({"registries": ["example.com"]}).to_string();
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
