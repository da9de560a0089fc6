//! Benchmark of a thousand CustomResourceDefinitions: the time until each is established, and the server's memory for each.
use crate::{
    baseline::{Store, sampan::Sampan},
    figure::{Figure, percentile},
};
use anyhow::{Context, Result, ensure};
use sampan_api::rpc;
use serde_json::{Map, Value, json};
use std::time::{Duration, Instant};

const BENCH: &str = "custom-resources";
const DEFINITIONS: usize = 1000;

/// Times in which the server returns the memory of its start, and that of requests.
const START: Duration = Duration::from_secs(10);
const SETTLE: Duration = Duration::from_secs(3);

pub async fn run() -> Result<Vec<Figure>> {
    let mut store = Sampan::start(1).await?;
    let session = store.session(0)?;
    let create = async |manifest: Value| -> Result<(Value, f64)> {
        let request = rpc::CreateRequest {
            json: manifest.to_string().into(),
            ..Default::default()
        };
        let started = Instant::now();
        let written = session.objects().create(request).await?.into_inner();
        let elapsed = started.elapsed().as_secs_f64() * 1000.0;
        let object = written.object.context("the response has no object")?;
        Ok((serde_json::from_slice(&object.json)?, elapsed))
    };
    // The first definition and its object also load the code for them.
    create(definition(0)).await?;
    create(object(0)).await?;
    tokio::time::sleep(START).await;
    let mut memory = async || {
        tokio::time::sleep(SETTLE).await;
        store.process(0).anonymous_memory()
    };
    let before = memory().await?;
    let (mut established, mut first) = (Vec::new(), Vec::new());
    for number in 1..=DEFINITIONS {
        let (created, elapsed) = create(definition(number)).await?;
        ensure!(
            sampan_manifests::doc::condition(&created, "Established")["status"] == "True",
            "not established: {created}"
        );
        established.push(elapsed);
    }
    let defined = memory().await?;
    for number in 1..=DEFINITIONS {
        first.push(create(object(number)).await?.1);
    }
    let used = memory().await?;
    let each = |bytes: f64| (bytes - before) / DEFINITIONS as f64 / 1000.0;
    let case = format!("{DEFINITIONS} definitions of {} bytes", definition(0).to_string().len());
    let figure = |what: &str, value, unit| Figure::new(BENCH, &format!("{case}, {what}"), value, unit);
    Ok(vec![
        figure("create to established, median", percentile(&mut established, 0.5), "ms"),
        figure("create to established, p99", percentile(&mut established, 0.99), "ms"),
        figure("first object of a kind, median", percentile(&mut first, 0.5), "ms"),
        figure("memory for each", each(defined), "kB"),
        figure(
            "memory for each, with its compiled schema and one object",
            each(used),
            "kB",
        ),
    ])
}

/// Returns a definition with twenty fields, ten of them with a default, and one rule. Ten definitions share a group.
fn definition(number: usize) -> Value {
    let field = |at: usize| match at % 2 {
        0 => json!({"type": "integer", "minimum": 0, "default": 1, "description": "A number of things."}),
        _ => json!({"type": "string", "maxLength": 63, "description": "The name of a thing."}),
    };
    let properties: Map<String, Value> = (0..20).map(|at| (format!("field{at}"), field(at))).collect();
    let rule = json!({"rule": "self.field0 <= self.field2"});
    let spec = json!({"type": "object", "properties": properties, "x-kubernetes-validations": [rule]});
    let schema = json!({"type": "object", "properties": {"spec": spec}});
    let (group, plural) = (group(number), format!("things{number}"));
    json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("{plural}.{group}")},
        "spec": {"group": group, "scope": "Namespaced", "names": {"plural": plural, "kind": format!("Thing{number}")},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}}]}})
}

fn group(number: usize) -> String {
    format!("g{}.example.com", number / 10)
}

fn object(number: usize) -> Value {
    json!({"apiVersion": format!("{}/v1", group(number)), "kind": format!("Thing{number}"),
        "metadata": {"name": "a"}, "spec": {"field1": "a"}})
}
