//! Benchmark of the calls of storage drivers in Wasm, each with a fresh instance and the check of its answer, as a node makes
//! them.
use crate::figure::{Figure, percentile};
use anyhow::{Context, Result};
use sampan_api::plugin::{World, mounts};
use sampan_node_plugins::storage::{AccessMode, Node, Request, StoragePlugin, Volume};
use sampan_sandbox::{CallError, PluginEngine};
use std::time::Instant;

const CALLS: usize = 2000;

const DRIVERS: [(&str, &[(&str, &str)]); 3] = [
    ("local", &[]),
    ("image", &[("fsType", "ext4")]),
    ("shared", &[("server", "files.example"), ("share", "/volumes")]),
];

pub fn run() -> Result<Vec<Figure>> {
    let engine = PluginEngine::compiled_by(Default::default(), None, sampan_node_plugins::WORLDS)
        .map_err(|error| anyhow::anyhow!("{error:#}"))?;
    let (grants, mut figures) = ([mounts::NFS.to_owned()], Vec::new());
    for (driver, parameters) in DRIVERS {
        let bytes = sampan_builtin::component(sampan_builtin::PLUGINS, &format!("volume-{driver}"));
        let (bytes, limits) = (bytes.context("no such driver")?, engine.limits(World::Storage));
        let loaded = engine.load(World::Storage, bytes, &serde_json::Value::Null, limits)?;
        let request = request(parameters);
        let layout = StoragePlugin::new(&loaded)?.create(&request, None)?;
        let create = measure(|| StoragePlugin::new(&loaded)?.create(&request, None))?;
        let stage = measure(|| StoragePlugin::new(&loaded)?.stage(&request, &layout, 0, &grants))?;
        for (call, mut samples) in [("create", create), ("stage", stage)] {
            for (share, name) in [(0.5, "median"), (0.99, "p99")] {
                let what = format!("{driver}: {call} with a fresh instance, {name}");
                figures.push(Figure::new("drivers", &what, percentile(&mut samples, share), "µs"));
            }
        }
    }
    Ok(figures)
}

/// Returns the microseconds of each call.
fn measure<T>(call: impl Fn() -> Result<T, CallError>) -> Result<Vec<f64>> {
    let sample = |_| {
        let started = Instant::now();
        call()?;
        Ok(started.elapsed().as_secs_f64() * 1e6)
    };
    (0..CALLS).map(sample).collect()
}

fn request(parameters: &[(&str, &str)]) -> Request {
    let parameters = parameters.iter().map(|&(key, value)| (key.into(), value.into()));
    Request {
        token: "pvc-1/create".to_owned(),
        volume: Volume {
            name: "pvc-1".to_owned(),
            bytes: 1 << 30,
            access_modes: vec![AccessMode::ReadWriteOnce],
            parameters: parameters.collect(),
            mount_options: Vec::new(),
        },
        node: Node {
            name: "n1".to_owned(),
            can_mount: true,
            file_systems: vec!["ext4".to_owned()],
            has_quotas: false,
            has_nfs: true,
            free_bytes: 100 << 30,
            memory_bytes: 16 << 30,
        },
    }
}
