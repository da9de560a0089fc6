//! The resource `bindings`: the older form of `pods/NAME/binding`, in which the body names the pod.
use crate::{body, status::Failure};
use sampan_api::{rpc, views::metadata_of};

pub const RESOURCE: &str = "bindings";

pub fn kind() -> rpc::Kind {
    rpc::Kind {
        api_version: "v1".to_owned(),
        kind: "Binding".to_owned(),
        resource: RESOURCE.to_owned(),
        plural: RESOURCE.to_owned(),
        singular: "binding".to_owned(),
        namespaced: true,
        verbs: vec!["create".to_owned()],
        ..Default::default()
    }
}

/// Returns the name of a Binding's pod.
pub fn pod_name(json: &[u8]) -> Result<String, Failure> {
    match metadata_of(&body::parse(json)?).name() {
        "" => Err(Failure::bad_request(
            "a Binding needs the name of its pod in metadata.name",
        )),
        name => Ok(name.to_owned()),
    }
}
