//! Measures the memory of controllers that have no objects.
use crate::{figure::Figure, process::megabytes};
use anyhow::{Context, Result, ensure};
use cluster::ControlPlane;
use sampan_api::plugin::{Mode, PluginSpec, World};
use serde_json::json;
use std::{path::Path, time::Duration};

const CONTROLLERS: usize = 100;
const TARGET_MB: f64 = 50.0;

/// Time in which the loops start, and the allocator returns freed memory.
const SETTLE: Duration = Duration::from_secs(2);

pub async fn measure(cache: &Path) -> Result<Vec<Figure>> {
    let plane = ControlPlane::start(cache).await;
    let bytes = sampan_builtin::component(sampan_builtin::PLUGINS, "statefulset").context("no such plugin")?;
    let digest = plane.server.replica().put_blob(bytes.into()).await?;
    tokio::time::sleep(SETTLE).await;
    let before = megabytes(std::process::id(), "Pss:")?;
    let names: Vec<String> = (0..CONTROLLERS).map(|number| format!("idle-{number}")).collect();
    for name in &names {
        let spec = PluginSpec {
            world: World::Controller,
            digest: digest.clone(),
            slot: name.clone(),
            mode: Mode::Active,
            grants: sampan_api::plugin::access::default_grants(),
            ..PluginSpec::default()
        };
        plane
            .create(json!({"apiVersion": "sampan.dev/v1", "kind": "Plugin", "metadata": {"name": name}, "spec": spec}))
            .await;
    }
    // The server loads the plugins one after the other.
    let mut used = 0.0;
    loop {
        tokio::time::sleep(SETTLE).await;
        let earlier = std::mem::replace(&mut used, megabytes(std::process::id(), "Pss:")? - before);
        if used < earlier + 1.0 {
            break;
        }
    }
    let has_failed = names.iter().any(|name| plane.plugin(name).1["phase"] == "Failed");
    ensure!(!has_failed, "a controller was not loaded");
    plane.server.shutdown().await;
    Ok(vec![
        Figure {
            target: Some(TARGET_MB),
            ..Figure::new(
                "controllers",
                &format!("{CONTROLLERS} idle copies of `statefulset`, PSS"),
                used,
                "MB",
            )
        },
        Figure::new(
            "controllers",
            "each idle controller, PSS",
            used * 1000.0 / CONTROLLERS as f64,
            "kB",
        ),
    ])
}
