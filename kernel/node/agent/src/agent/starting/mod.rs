//! Starts a container: builds its spec from the pod and the image, and sends it to the pod's shim.
mod workload_spec;

use super::{
    container_spec::{ContainerSpecBuilder, not_created},
    fetching::tokens,
    resources::{devices, pinning, resize},
};
use crate::{
    node::{Node, objects::SourceError},
    pod::{ConfigError, ephemeral, security, sources::SourceNames},
    reconcile::{Desired, Index, Report},
    runtime::{CallError, OUTDATED, ShimClient},
};
use futures::FutureExt;
use k8s_openapi::api::core::v1::Pod;
use sampan_devices::Edits;
use sampan_images::{Kind, Prepared};
use sampan_keeper::protocol::Request as KeeperRequest;
use sampan_shim::{ContainerSpec, ErrorKind, Reply, Request};
use sampan_tasks::spawn_blocking;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// Longest time for which a container waits until other nodes know its pod's address.
const ADDRESS_TIMEOUT: Duration = Duration::from_millis(500);

/// Starts a container, and reports a failure. The shim itself reports when the container runs.
pub async fn start(
    node: Arc<Node>,
    desired: Desired,
    link: Option<ShimClient>,
    ips: Vec<String>,
    index: Index,
    attempt: u32,
) {
    let uid = desired.uid.clone();
    let begun = Instant::now();
    let own_users = security::has_own_users(&desired.pod);

    node.counters.container_start(desired.containers[index].role);
    let started = try_start(&node, desired, link.clone(), ips, index, attempt).await;
    node.counters.operation("start_container", begun, started.is_ok());

    if let Err(failure) = started {
        if !node.pod_dir(&uid).exists() {
            // The pod was removed before its image was ready, so the image may have been recorded as used afterwards.
            node.images.release(&uid);
        }
        // The loss of the sandbox has its own report, and this one would be taken for that of the start in the next.
        if link.is_some_and(|link| link.is_closed()) {
            return;
        }
        if own_users && attempt == 0 && matches!(failure, StartFailure::NotStarted(_)) {
            node.counters.user_namespace_starts.lock().failed += 1;
        }

        let report = match failure {
            StartFailure::NotStarted(message) => Report::NotStarted {
                index,
                attempt,
                message,
                at: node.clock.now(),
            },
            StartFailure::NotCreated(error) => Report::NotCreated {
                index,
                attempt,
                reason: error.reason,
                message: error.message,
            },
        };
        node.report(&uid, report);
    }
}

enum StartFailure {
    NotCreated(ConfigError),
    NotStarted(String),
}

impl From<ConfigError> for StartFailure {
    fn from(error: ConfigError) -> Self {
        StartFailure::NotCreated(error)
    }
}

async fn try_start(
    node: &Arc<Node>,
    mut desired: Desired,
    link: Option<ShimClient>,
    ips: Vec<String>,
    index: Index,
    attempt: u32,
) -> Result<(), StartFailure> {
    let link = link.ok_or_else(|| not_created(CallError::Gone))?;

    let sources = async {
        let wanted = SourceNames::of(&desired.pod);
        let sources = node.sources(&desired.namespace, &wanted).await;
        sources.map_err(|error| missing_sources(node, &desired, &error))
    };
    let prepared = prepare_image(node, &desired, index);
    let published = publish_address(node, &desired).map(Ok);
    let (mut tokens, mut sources, (prepared, wasm_kind), ()) =
        futures::try_join!(tokens::fetch(node, &desired, true), sources, prepared, published)?;

    tokens.add_to(&mut sources, node);
    if let Some(error) = tokens.missing.take() {
        node.warn(&desired.uid, None, error.reason, error.message);
    }
    if !tokens.is_complete {
        node.report(&desired.uid, Report::VolumesFailed);
    }
    desired.pod = tokens.pod;

    let container = desired.container(index).cloned().unwrap_or_default();
    let edits = devices::assign(node, &desired, &container, wasm_kind.is_some()).await?;
    let builder = ContainerSpecBuilder {
        node: node.clone(),
        facts: node.facts(ips),
        desired,
        container,
        attempt,
        sources,
        wasm_kind,
    };

    let is_dormant = builder.desired.is_dormant;
    let created = Box::pin(create(&link, builder, prepared, edits, index));
    if is_dormant {
        return node.turns.dormant_starts.run(created).await;
    }
    created.await
}

/// Unpacks or compiles a container's image. Returns it with its kind of Wasm, which is `None` for the image of a container.
async fn prepare_image(
    node: &Node,
    desired: &Desired,
    index: Index,
) -> Result<(Prepared, Option<sampan_wasm::Kind>), ConfigError> {
    let container = desired.container(index);
    let image = container
        .and_then(|container| container.image.as_deref())
        .unwrap_or_default();
    check_rootless(node, image)?;

    let prepared = node.images.prepare(image, &desired.uid).await.map_err(not_created)?;
    let kind = node
        .images
        .compiled
        .compile(&prepared, &desired.namespace, |_| {})
        .await;
    let kind = kind.map_err(|error| not_created(format!("image \"{image}\" {error}")))?;

    if let Some(warning) = node.images.compiled.warning(&prepared.digest()) {
        let message = format!("image \"{image}\": {warning}");
        node.warn(&desired.uid, Some(index), "MissingImports", message);
    }
    Ok((prepared, kind))
}

/// Writes the status of a new pod before its first container starts. The policies of other nodes drop the packets of an
/// address that they do not know yet, and TCP repeats its first packet only after a second.
async fn publish_address(node: &Node, desired: &Desired) {
    let is_published = desired
        .pod
        .status
        .as_ref()
        .is_some_and(|status| status.pod_ip.is_some());
    let is_new = !is_published && !desired.is_on_host() && !desired.is_dormant;
    if let Some(network) = node.network.as_ref().filter(|network| is_new && network.has_policies()) {
        let key = sampan_api::Key::new("pods", &desired.namespace, &desired.name);
        let heard = node
            .writer
            .flush(ADDRESS_TIMEOUT)
            .then(|()| network.has_heard_address(&key));
        let _ = tokio::time::timeout(ADDRESS_TIMEOUT, heard).await;
    }
}

/// Returns the error of a container that lacks an object. While no server answers its status reaches nobody, so the log
/// has the cause, too.
fn missing_sources(node: &Node, desired: &Desired, error: &SourceError) -> ConfigError {
    if error.is_unanswered() && node.stored_objects.is_first_warning(&desired.uid) {
        tracing::warn!("the pod {}/{} waits: {error}", desired.namespace, desired.name);
    }
    ConfigError::config(format!("cannot fetch ConfigMaps and Secrets: {error}"))
}

/// Builds the container's spec, and sends it to the shim.
async fn create(
    link: &ShimClient,
    builder: ContainerSpecBuilder,
    prepared: Prepared,
    edits: Option<Edits>,
    index: Index,
) -> Result<(), StartFailure> {
    if link.is_closed() {
        // The files of the container may be those of the next sandbox by now.
        return Err(not_created(CallError::Gone).into());
    }

    let node = builder.node.clone();
    let container = builder.container.clone();
    let uid = builder.desired.uid.clone();
    let warn = |reason: &'static str, message: String| node.warn(&uid, Some(index), reason, message);
    for message in builder.unsupported() {
        warn("Unsupported", message);
    }

    let desired = builder.desired.clone();
    let span = tracing::Span::current();
    let is_wasm = builder.wasm_kind.is_some();
    // The image lease is released once the spec is built: by then the image is recorded as used by the pod.
    let building = spawn_blocking(move || {
        let _span = span.entered();
        let (mut spec, listen) = builder.spec(prepared)?;
        spec.limits.cpuset = pinning::before_start(&builder.node, &builder.desired, &spec.name).map_err(not_created)?;
        devices::apply(&builder, edits, &mut spec).map(|()| (spec, listen))
    });

    // The pod is limited while the spec is built. Several runners can be counted only afterwards.
    let mut limited = resize::limit_pod(&node, &desired, true, is_wasm.into()).await;
    let (spec, listen) = building.await.map_err(not_created)??;
    if is_wasm && desired.containers.len() > 1 {
        limited = resize::limit_pod(&node, &desired, true, 1).await;
    }
    limited.map_err(not_created)?;
    let started = match link {
        ShimClient::Own(_) => link.call(request(&desired.pod, spec)).await,
        ShimClient::Kept { keeper, uid } => {
            let spec = Box::new(spec);
            keeper.call(uid, KeeperRequest::Start { spec, listen }).await
        }
    };
    match started {
        Ok(Reply::Started { warnings, .. }) => {
            pinning::after_start(&node, &uid);
            // The controller exists only once a container has needed it.
            node.data_plane_cgroup.prefer();
            for message in warnings {
                warn("Degraded", message);
            }
            Ok(())
        }
        Ok(_) => Ok(()),
        Err(error) => Err(failure(&container.name, error)),
    }
}

fn request(pod: &Pod, spec: ContainerSpec) -> Request {
    let spec = Box::new(spec);
    let ephemeral = ephemeral::named(pod, &spec.name);
    let target = ephemeral.and_then(|container| container.target_container_name.clone());
    let target = target.filter(|name| !name.is_empty());
    match ephemeral {
        _ if spec.seccomp_profile.is_some() => Request::StartWithProfile { spec, target },
        Some(_) => Request::StartEphemeral { spec, target },
        None => Request::Start(spec),
    }
}

fn failure(name: &str, error: CallError) -> StartFailure {
    match error {
        CallError::Refused(error) if error.kind == ErrorKind::StartFailed => StartFailure::NotStarted(error.message),
        CallError::Refused(error) if error.kind == ErrorKind::Unsupported => {
            StartFailure::NotStarted(OUTDATED.to_owned())
        }
        error => not_created(format!("container {name}: {error}")).into(),
    }
}

/// Rejects container images if the node runs without root, since they could not even be unpacked.
fn check_rootless(node: &Node, image: &str) -> Result<(), ConfigError> {
    if !node.config.rootless || node.images.kind(image) != Some(Kind::Container) {
        return Ok(());
    }
    let message = "containers need root, which this node does not have: run `sampan up` as root, or use a Wasm image";
    Err(ConfigError {
        reason: "RootRequired",
        message: message.to_owned(),
    })
}
