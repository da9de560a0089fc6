//! The runtime of simulated nodes, whose containers start and stop at once.
use crate::{
    agent::{actions, fetching::tokens, pod_entry::PodEntry},
    node::Node,
    pod::sources::SourceNames,
    reconcile::{Action, Desired, Exit, Image, Index, Report},
    runtime::container_id,
};
use sampan_images::Digest;
use sampan_tasks::supervision::spawn_loop;
use std::sync::Arc;

/// Reports the result that an action would have on a machine.
pub fn perform(node: &Arc<Node>, entry: &PodEntry, action: Action) {
    let desired = &entry.desired;
    let report = match action {
        Action::EnsureImage { index } => {
            let name = desired.containers[index].image.clone();
            let id = format!("{name}@{}", Digest::of(name.as_bytes()));
            let image = Image { id, name };
            let pulled = None;
            Report::ImageReady { index, image, pulled }
        }
        Action::CreateSandbox => match node.addresses.lock().claim(&desired.uid) {
            Ok(addresses) => Report::SandboxReady { ips: addresses.texts() },
            Err(error) => Report::SandboxFailed {
                message: error.to_string(),
            },
        },
        Action::RemoveSandbox => {
            node.addresses.lock().release(&desired.uid);
            Report::SandboxRemoved
        }
        Action::Start { index, attempt } => {
            spawn_loop(start(node.clone(), desired.clone(), index, attempt));
            return;
        }
        Action::Stop { index } | Action::Kill { index } => {
            let attempt = entry.actual.containers[index].attempt;
            let now = node.clock.now();
            let exit = Exit {
                started_at: now,
                finished_at: now,
                ..Exit::default()
            };
            Report::Exited { index, attempt, exit }
        }
        Action::UpdateVolumes => {
            let node = node.clone();
            let desired = desired.clone();
            spawn_loop(async move { node.volume_sources(&desired).await.is_ok() });
            Report::VolumesUpdated
        }
        Action::MeasureStorage | Action::Forget => return actions::perform(node, entry, action),
        _ => {
            return node.warn(
                &desired.uid,
                None,
                "NotSimulated",
                format!("a simulated node skips {action:?}"),
            );
        }
    };

    node.report(&desired.uid, report);
}

/// Asks the servers for all that a container's start needs.
async fn start(node: Arc<Node>, desired: Desired, index: Index, attempt: u32) {
    let wanted = SourceNames::of(&desired.pod);
    let report = match futures::join!(
        tokens::fetch(&node, &desired, true),
        node.sources(&desired.namespace, &wanted)
    ) {
        (Ok(_), Ok(_)) => Report::Started {
            index,
            attempt,
            container_id: container_id(&desired.uid, &desired.containers[index].name, attempt),
            at: node.clock.now(),
        },
        _ => Report::NotCreated {
            index,
            attempt,
            reason: "CreateContainerConfigError",
            message: "cannot fetch the pod's tokens, ConfigMaps or Secrets".to_owned(),
        },
    };
    node.report(&desired.uid, report);
}
