//! A controller that misbehaves on ConfigMaps, each as its field `data.how` says; for `select` it counts those with a
//! label. It marks all others as seen.
use sampan_sdk::{
    controller::{Controller, Description, Key, Plan, Query, Snapshot, Watch, description, log},
    serde_json::json,
};

/// A test replaces this text in the component, and so gets a version that traps on every object.
const BUILD: &str = "this build works";

#[derive(Default)]
pub struct Hostile;

impl Controller for Hostile {
    const TRACKS_READS: bool = false;

    fn describe() -> Description {
        description("hostile", env!("CARGO_PKG_VERSION"), "Misbehaves on some objects.")
    }

    fn watches() -> Vec<Watch> {
        vec![Watch::For("configmaps")]
    }

    fn reconcile(&self, key: &Key, snapshot: &dyn Snapshot, _now_ms: u64) -> Result<Plan, String> {
        assert!(std::hint::black_box(BUILD).ends_with("works"), "a broken version");
        let mut plan = Plan::default();
        let Some(map) = snapshot.get(key) else { return Ok(plan) };
        let data = &map.json["data"];
        match data["how"].as_str().unwrap_or_default() {
            "trap" => panic!("as intended"),
            // Its own write triggers it again.
            "fight" => {
                let count = data["count"]
                    .as_str()
                    .and_then(|count| count.parse().ok())
                    .unwrap_or(0_u64);
                plan.patch(&map, json!({"data": {"count": (count + 1).to_string()}}));
            }
            // Each new object triggers it again.
            "multiply" => {
                let metadata = json!({"generateName": "copy-", "namespace": key.namespace});
                let copy = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data});
                plan.create("configmaps", &key.namespace, copy);
            }
            "spy" => {
                let secret = snapshot.get(&Key::new("secrets", &key.namespace, &key.name));
                plan.patch(&map, json!({"data": {"found": secret.is_some().to_string()}}));
            }
            "select" => {
                let marked = Query::all("configmaps").matching_selector("marked,!hidden")?;
                plan.patch(&map, json!({"data": {"found": snapshot.count(&marked).to_string()}}));
            }
            _ => {
                log::info(format_args!("saw {}", key.name));
                plan.patch(&map, json!({"data": {"seen": "yes"}}));
            }
        }
        Ok(plan)
    }
}

sampan_sdk::export_controller!(Hostile);
