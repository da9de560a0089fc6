//! Finds the pod and the container that a command means, and waits for containers.
use crate::{
    Session, WatchEvent,
    targets::{self, TargetArgs},
};
use anyhow::{Context, Result, bail};
use sampan_api::views::{Container, ContainerStatus, Pod};
use sampan_manifests::{doc::Doc, manifest::Files};
use sampan_output::terminal;
use serde_json::Value;

/// Annotation that names the container to use without `-c`.
const DEFAULT_CONTAINER: &str = "kubectl.kubernetes.io/default-container";

/// Gets the one object that `POD`, `TYPE/NAME` or a file names.
///
/// # Errors
/// If they name none or several, or as [`Session::get`].
pub async fn named(name: Option<&str>, files: &Files, session: &Session) -> Result<Doc> {
    let typed = name.map(|name| {
        if name.contains('/') {
            name.to_owned()
        } else {
            format!("pod/{name}")
        }
    });
    let which = TargetArgs {
        args: typed.into_iter().collect(),
        files: files.clone(),
        selector: None,
    };
    if which.is_empty() {
        bail!("pod, type/name or --filename must be specified");
    }
    let [(target, namespace)] = &which.targets(session)?[..] else {
        bail!("the files must contain exactly one object");
    };
    let name = target.name.as_deref().unwrap_or_default();
    session.get(&targets::key(target.kind, namespace, name)).await
}

/// Returns the containers of all lists.
pub fn containers(pod: &Doc) -> impl Iterator<Item = &Value> {
    marked_containers(pod).map(|(container, _)| container.json())
}

/// Returns each container with the mark that its list has in messages.
fn marked_containers(pod: &Doc) -> impl Iterator<Item = (Container<'_>, &'static str)> {
    let spec = Pod::new(&pod.value).spec();
    let lists = [
        (spec.containers().as_slice(), ""),
        (spec.ephemeral_containers().as_slice(), " (ephem)"),
        (spec.init_containers().as_slice(), " (init)"),
    ];
    lists
        .into_iter()
        .flat_map(|(list, mark)| list.iter().map(move |container| (Container::new(container), mark)))
}

/// Returns the container with a name, or the pod's default container. Says which that is if there are several.
///
/// # Errors
/// If there is no such container.
pub fn container<'a>(pod: &'a Doc, wanted: Option<&str>, quiet: bool) -> Result<&'a Value> {
    let find = |name: &str| containers(pod).find(|container| Container::new(container).name() == name);
    let names = marked_containers(pod).map(|(container, mark)| format!("{}{mark}", container.name()));
    let names = Vec::from_iter(names).join(", ");

    if let Some(wanted) = wanted {
        return find(wanted)
            .with_context(|| format!("container {wanted} is not valid for pod {}: it has {names}", pod.name()));
    }
    if let Some(default) = pod.metadata().annotations().get(DEFAULT_CONTAINER).and_then(find) {
        return Ok(default);
    }

    let first = containers(pod).next();
    let first = first.with_context(|| format!("pod {} has no containers", pod.name()))?;
    if !quiet && containers(pod).count() > 1 {
        let name = Container::new(first).name();
        terminal::note(&format!("Defaulted container \"{name}\" out of: {names}"));
    }
    Ok(first)
}

/// Returns the status of a container, or null.
pub fn status<'a>(pod: &'a Doc, container: &str) -> &'a Value {
    let status = Pod::new(&pod.value).status();
    let lists = [
        status.container_statuses(),
        status.ephemeral_container_statuses(),
        status.init_container_statuses(),
    ];
    let found = lists.into_iter().flatten().find(|status| status.name() == container);
    found.map_or(&Value::Null, ContainerStatus::json)
}

/// Refuses a pod that has ended. `action` continues "cannot".
///
/// # Errors
/// If its phase is `Succeeded` or `Failed`.
pub fn check_active(pod: &Doc, action: &str) -> Result<()> {
    match Pod::new(&pod.value).status().phase() {
        phase @ ("Succeeded" | "Failed") => bail!("cannot {action} a completed pod; current phase is {phase}"),
        _ => Ok(()),
    }
}

/// Waits until a pod meets a condition, and returns it.
///
/// # Errors
/// If it ends or is deleted before.
pub async fn wait(pod: &Doc, session: &Session, mut is_met: impl FnMut(&Doc) -> bool) -> Result<Doc> {
    if is_met(pod) {
        return Ok(pod.clone());
    }
    let name = pod.name();
    let mut watcher = session.watch_object(&pod.key(), pod.revision());
    loop {
        match watcher.next().await? {
            WatchEvent::Added(now) | WatchEvent::Modified(now) if is_met(&now) => return Ok(now),
            WatchEvent::Added(now) | WatchEvent::Modified(now) => check_active(&now, "wait for a container in")?,
            WatchEvent::Deleted(_) => bail!("pod {name} was deleted"),
            WatchEvent::Synced(_) | WatchEvent::Restarted => {}
        }
    }
}
