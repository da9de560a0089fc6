//! The plugins of a server: slots, swaps, shadows and rollbacks, and the code that calls them.
//!
//! Plugins never run inside the state machine: the leader calls them on a snapshot and replicates their decisions.
//! [`PluginRegistry`] loads plugins and assigns them to slots. A [`PolicyLoop`] drives the handler of one slot, such as a
//! [`ControllerLoop`]. Admission and conversion plugins have no loop: requests call them.
mod computing;
mod controllers;
mod conversion;
mod events;
mod on_request;
mod policy_loop;
mod registry;
mod slot_instances;
#[cfg(test)]
mod tests;

pub use computing::computing;
pub use controllers::{ControlPlane, ControllerLoop, Documents, ReviewResult, restart_controller};
pub use conversion::{ConversionError, ConversionPlugins};
pub use events::{EventRecorder, PendingEvent};
pub use on_request::{Instances, RequestPlugins, RequestWorld, Slot, Slots};
pub use policy_loop::{PolicyHandler, PolicyLoop, reconcile_span};
pub use registry::{
    DefaultPlugin, LoadedPlugin, PluginRegistry,
    comparison::{DifferingDecision, MAX_DIFFERENCES, Report as ComparisonReport, Side},
    load_failures, modes, pause_between_passes,
};
pub use sampan_api::plugin::BUILTIN;
pub use slot_instances::{Role, SlotInstances};
