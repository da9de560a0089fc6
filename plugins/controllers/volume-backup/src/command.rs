//! The pod of the command that runs before a backup. It is a copy of the application's container, so it needs no right to `exec`.

use backup_model::job;
use sampan_sdk::{
    Value,
    controller::Object,
    serde_json::json,
    views::{Container, PodSpec, PodStatus, Volume},
};
use serde::Deserialize;

/// The fields that the command's pod has from the application's. Labels are not among them, or Services would lead to it.
const OF_POD: [&str; 11] = [
    PodSpec::AUTOMOUNT_SERVICE_ACCOUNT_TOKEN.name,
    PodSpec::DNS_CONFIG.name,
    PodSpec::DNS_POLICY.name,
    PodSpec::HOST_ALIASES.name,
    PodSpec::HOST_NETWORK.name,
    PodSpec::HOST_USERS.name,
    PodSpec::IMAGE_PULL_SECRETS.name,
    PodSpec::NODE_NAME.name,
    PodSpec::SECURITY_CONTEXT.name,
    PodSpec::SERVICE_ACCOUNT_NAME.name,
    PodSpec::TOLERATIONS.name,
];

const OF_CONTAINER: [&str; 6] = [
    Container::ENV_FROM.name,
    Container::IMAGE.name,
    Container::IMAGE_PULL_POLICY.name,
    Container::SECURITY_CONTEXT.name,
    Container::VOLUME_MOUNTS.name,
    Container::WORKING_DIR.name,
];

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub struct Before {
    command: String,
    /// Empty stands for the first container that mounts the claim.
    container: String,
}

/// Returns the spec of the command's pod. `user` is the application's pod.
pub fn pod(before: &Before, user: &Object, claim: &str) -> Result<Value, String> {
    let original = original(before, user, claim)?;
    let status = PodStatus::new(user.status());
    if !status.has(PodStatus::POD_IP) || user.phase() != "Running" {
        return Err(format!("the command needs the pod {}, which does not run", user.name()));
    }

    let mut container = copy(original.json(), &OF_CONTAINER);
    container[Container::ENV] = variables(original, status.pod_ip());
    container[Container::NAME] = job::CONTAINER.into();
    container[Container::COMMAND] = job::shell(&before.command, &[]).into();

    let own_volume = |volume: Volume<'_>| {
        if volume.ephemeral().is_set() {
            json!({"name": volume.name(), "emptyDir": {}})
        } else {
            volume.json().clone()
        }
    };
    let volumes = PodSpec::new(user.spec()).volumes().iter();
    let mut pod = copy(user.spec(), &OF_POD);
    pod[PodSpec::VOLUMES] = volumes
        .filter(|volume| mounts(original, *volume))
        .map(own_volume)
        .collect();
    pod[PodSpec::CONTAINERS] = json!([container]);
    Ok(pod)
}

/// Returns the application's container of which the command runs in a copy.
fn original<'a>(before: &Before, user: &'a Object, claim: &str) -> Result<Container<'a>, String> {
    let name = user.name();
    let spec = PodSpec::new(user.spec());
    let mut containers = spec.containers().iter();
    let is_of_claim = |volume: &Volume<'_>| volume.persistent_volume_claim().claim_name() == claim;
    let mounts_claim = |container: &Container<'_>| {
        spec.volumes()
            .iter()
            .filter(is_of_claim)
            .any(|volume| mounts(*container, volume))
    };

    match before.container.as_str() {
        "" => containers.find(mounts_claim).ok_or_else(|| {
            format!("no container of the pod {name} mounts the claim: name the container of the command")
        }),
        wanted => containers
            .find(|container| container.name() == wanted)
            .ok_or_else(|| format!("the pod {name} has no container {wanted}")),
    }
}

fn mounts(container: Container<'_>, volume: Volume<'_>) -> bool {
    container
        .volume_mounts()
        .iter()
        .any(|mount| mount.name() == volume.name())
}

fn copy(of: &Value, fields: &[&str]) -> Value {
    fields.iter().map(|field| (*field, of[field].clone())).collect()
}

/// Returns the variables of a container, after the `POD_IP` of the application.
fn variables(container: Container<'_>, address: &str) -> Value {
    let own = container.env().iter().filter(|variable| variable.name() != "POD_IP");
    // These variables may name containers that the copy lacks.
    let own = own.filter(|variable| !variable.value_from().resource_field_ref().is_set());
    let pod_ip = json!({"name": "POD_IP", "value": address});
    [pod_ip]
        .into_iter()
        .chain(own.map(|variable| variable.json().clone()))
        .collect()
}
