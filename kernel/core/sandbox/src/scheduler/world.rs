//! The bindings of the contract, whose types the kernel uses.
mod bindings {
    #![allow(missing_docs, clippy::all, rust_2018_idioms)]
    wasmtime::component::bindgen!({
        path: ["../../../wit/lifecycle", "../../../wit/scheduler/0.2"],
        world: "sampan:scheduler/scheduler",
        // Recordings are serialised, and compared with other generated types of this contract.
        additional_derives: [PartialEq, Eq, Hash, PartialOrd, Ord, serde::Serialize, serde::Deserialize],
    });
}

pub use bindings::{Scheduler as SchedulerWorld, sampan::scheduler::types};

crate::world!(
    Scheduler,
    SchedulerPre,
    policy: "sampan:scheduler/policy@0.2.0",
    imports: ["sampan:scheduler/types@0.2.0"],
    deadline_ms: 200
);

#[allow(clippy::derivable_impls)] // The type is generated.
impl Default for types::Resources {
    fn default() -> Self {
        types::Resources {
            milli_cpu: 0,
            memory: 0,
            ephemeral_storage: 0,
        }
    }
}

#[allow(clippy::derivable_impls)] // The type is generated.
impl Default for types::Changes {
    fn default() -> Self {
        types::Changes {
            symbols: Vec::new(),
            namespaces: Vec::new(),
            namespaces_gone: Vec::new(),
            budgets: Vec::new(),
            budgets_gone: Vec::new(),
            classes: Vec::new(),
            nodes_gone: Vec::new(),
            nodes: Vec::new(),
            released: Vec::new(),
            bound: Vec::new(),
            ending: Vec::new(),
            nominated: Vec::new(),
            nominated_no_more: Vec::new(),
            classes_gone: Vec::new(),
        }
    }
}
