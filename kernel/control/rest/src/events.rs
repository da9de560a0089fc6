//! Serves the kind Event in `events.k8s.io/v1`, from the stored Events of `v1`.
use sampan_api::{kinds, rpc};
use sampan_kinds::event::events_api::API_VERSION;

pub use sampan_kinds::event::events_api::{field_selector, from_stored, to_stored};

pub fn kind() -> Option<rpc::Kind> {
    kinds::of_resource("events").map(|stored| rpc::Kind {
        api_version: API_VERSION.to_owned(),
        ..stored.into()
    })
}

pub fn is_translated(kind: &rpc::Kind) -> bool {
    kind.api_version == API_VERSION
}
