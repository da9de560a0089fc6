//! The parts that a command has installed from its binary, and that an upgrade of the servers leaves at their version.
use super::Problem;
use data_encoding::HEXLOWER;
use sampan_addons::{BACKUP_CONTROLLER, FEDERATION_CONTROLLER, SHIPPER_IMAGE, WORKER_IMAGE};
use sampan_api::views::{DaemonSet, Deployment, Plugin, PodTemplateSpec};
use sampan_manifests::doc::Doc;
use sha2::{Digest, Sha256};

pub const OUTDATED: &str = "Outdated";

const JOIN: &str = "`sampan federation join CONTEXT` for each member";
const BACK_UP: &str = "`sampan volume backup now -A`";
const SHIP: &str = "`sampan logs ship` with its flags";

/// Returns a problem for a log shipper, the controller of backups, or a federation's controller or worker, of another build than this one.
///
/// - Problem of workloads: What `logs ship`, `volume backup` or `federation join` has installed has another version than the servers
///   (`Outdated`). Only a `sampan` of the servers' build checks this.
pub fn outdated(doc: &Doc) -> Option<Problem> {
    let part = match doc.built_in_kind() {
        "Plugin" => controller(Plugin::new(&doc.value))?,
        "Deployment" => image(Deployment::new(&doc.value).spec().template())?,
        "DaemonSet" => image(DaemonSet::new(&doc.value).spec().template())?,
        _ => return None,
    };

    let message = format!(
        "it is not of this sampan's version: after an upgrade, repeat {}",
        part.command
    );
    (!hex_digest(part.component).starts_with(part.digest)).then(|| Problem::wrong(OUTDATED, &message))
}

/// An installed part.
struct Part<'a> {
    /// The digest in the cluster, or its beginning.
    digest: &'a str,
    /// The part as this build has it.
    component: &'static [u8],
    /// The command that installs it.
    command: &'static str,
}

fn controller(plugin: Plugin<'_>) -> Option<Part<'_>> {
    let (component, command) = match plugin.metadata().name() {
        _ if plugin.spec().mode() != "Active" => return None,
        "federation" => (FEDERATION_CONTROLLER, JOIN),
        backup_model::PLUGIN => (BACKUP_CONTROLLER, BACK_UP),
        _ => return None,
    };

    let digest = plugin.spec().digest().trim_start_matches("sha256:");
    Some(Part {
        digest,
        component,
        command,
    })
}

fn image(template: PodTemplateSpec<'_>) -> Option<Part<'_>> {
    // The tag is the beginning of the component's digest.
    let (repository, digest) = template.spec().containers().first()?.image().split_once(':')?;
    let mut images = [(SHIPPER_IMAGE, SHIP), (WORKER_IMAGE, JOIN)].into_iter();
    let ((_, component), command) = images.find(|((name, _), _)| *name == repository)?;
    Some(Part {
        digest,
        component,
        command,
    })
}

fn hex_digest(component: &[u8]) -> String {
    HEXLOWER.encode(&Sha256::digest(component))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn parts_of_another_build_are_named_with_their_command() {
        let advice = |image: String| {
            let spec = json!({"template": {"spec": {"containers": [{"image": image}]}}});
            let set = Doc::new(json!({"apiVersion": "apps/v1", "kind": "DaemonSet", "spec": spec})).unwrap();
            crate::of(&set).map(|problem| problem.message)
        };
        for ((repository, component), command) in [(SHIPPER_IMAGE, SHIP), (WORKER_IMAGE, JOIN)] {
            assert_eq!(advice(format!("{repository}:{}", &hex_digest(component)[..12])), None);
            assert!(advice(format!("{repository}:0123456789ab")).unwrap().ends_with(command));
        }
        assert_eq!(advice("web:1".to_owned()), None);
    }
}
