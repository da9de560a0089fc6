//! A controller that returns invalid plans.
use sampan_sdk::{
    controller::{Controller, Description, Key, Operation, Plan, Snapshot, Watch, Write, description},
    serde_json::json,
};

#[derive(Default)]
pub struct Rubbish;

impl Controller for Rubbish {
    fn describe() -> Description {
        description("rubbish", env!("CARGO_PKG_VERSION"), "Returns invalid plans.")
    }

    fn watches() -> Vec<Watch> {
        vec![Watch::For("configmaps")]
    }

    fn reconcile(&self, key: &Key, _snapshot: &dyn Snapshot, _now_ms: u64) -> Result<Plan, String> {
        let operation = Operation::Create(json!("not an object"));
        Ok(Plan {
            writes: vec![Write {
                key: key.clone(),
                operation,
                expect: 0,
            }],
            ..Plan::default()
        })
    }
}

sampan_sdk::export_controller!(Rubbish);
