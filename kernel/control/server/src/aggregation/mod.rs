//! APIServices: extension servers that answer for a version of an API group.
//!
//! Every server asks them for their resources in the background (`availability`), so discovery never waits for one. `proxy`
//! sends requests on; `local` lists the versions that the servers serve themselves.
mod availability;
mod local;
mod namespaces;
mod proxy;

pub use availability::{add_availability, follow};
pub use local::{LOOP, plans};
pub use proxy::{AdapterClient, Extensions};

use sampan_objects::api_services::{
    AVAILABLE, ApiServiceSpec, ExtensionResources, METRICS, RESOURCE, is_available, key_of,
};
