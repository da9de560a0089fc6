//! Gets images for a pod, with the credentials of its Secrets and of its ServiceAccount.
use super::tokens;
use crate::{
    images::{ImagePullError, PresentImage, PullRights},
    node::Node,
    pod::sources::{SourceNames, volumes_of},
    reconcile::Desired,
};
use k8s_openapi::api::core::v1::{ContainerStatus, ServiceAccountTokenProjection};
use sampan_api::{ApiError, Key};
use sampan_images::{Auth, PodAccount, Reference};

/// Ensures that an image is present, and that the pod may use it. With `is_restart`, the pod has had an image of this name.
pub async fn ensure(
    node: &Node,
    desired: &Desired,
    image: &str,
    policy: &str,
    is_restart: bool,
    pulling: impl FnOnce() + Send,
) -> Result<PresentImage, ImagePullError> {
    let PullSecrets {
        mut auths,
        is_unanswered,
    } = pull_secrets(node, desired).await;
    if let Ok(reference) = image.parse() {
        auths.extend(account_auths(node, desired, &reference).await);
    }

    let has_had_image = has_had(node, desired, image);
    let rights = |auths| PullRights {
        auths,
        has_had_image,
        is_restart: is_restart || has_had_image,
    };
    let ensured = node.images.ensure(image, policy, rights(auths), pulling).await;

    if ensured.is_err()
        && is_unanswered
        && has_had_image
        && let Ok(mut present) = node.images.ensure(image, "Never", rights(Vec::new()), || {}).await
    {
        let warning = "no server answers for the pull secrets; using the image that the pod had before";
        present.warning = Some(warning.to_owned());
        return Ok(present);
    }
    ensured
}

/// Returns whether a container of the pod has run, so that the pod has had the images of its volumes.
pub fn has_run(desired: &Desired) -> bool {
    statuses(desired).any(|container| container.container_id.is_some())
}

fn statuses(desired: &Desired) -> impl Iterator<Item = &ContainerStatus> {
    desired.pod.status.iter().flat_map(|status| {
        let init = &status.init_container_statuses;
        let main = &status.container_statuses;
        init.iter().chain(main).flatten()
    })
}

/// Returns whether a pod has had the present image of this name. Its status has no ids of volumes, which count once a
/// container has run.
fn has_had(node: &Node, desired: &Desired, name: &str) -> bool {
    let Some(id) = node.images.id(name) else {
        return false;
    };
    let mut volumes = volumes_of(&desired.pod).filter_map(|volume| volume.image.as_ref());
    let is_volume = volumes.any(|source| source.reference.as_deref() == Some(name));
    statuses(desired).any(|container| container.image_id == id) || (is_volume && has_run(desired))
}

/// Returns a source of credentials for each audience that the image's providers want a token for.
async fn account_auths(node: &Node, desired: &Desired, image: &Reference) -> Vec<Auth> {
    let of_node = &node.config.registries.auth;
    let mut auths = Vec::new();
    for audience in of_node.audiences(image) {
        match Box::pin(account(node, desired, audience)).await {
            Ok(account) => auths.push(of_node.for_account(account)),
            Err(error) => {
                let message = format!(
                    "a credential provider gets no token, for which nodes need the verb \
                     request-serviceaccounts-token-audience on the resource {audience}: {error}"
                );
                node.warn(&desired.uid, None, "FailedToRetrieveImagePullSecret", message);
            }
        }
    }
    auths
}

async fn account(node: &Node, desired: &Desired, audience: &str) -> Result<PodAccount, ApiError> {
    let wanted = ServiceAccountTokenProjection {
        audience: Some(audience.to_owned()),
        ..Default::default()
    };
    let token = tokens::request_in_time(node, desired, &wanted).await?;
    let key = Key::new("serviceaccounts", &desired.namespace, tokens::account_name(desired));
    let account = node.plane.get(&key).await?.ok_or_else(|| ApiError::not_found(&key))?;
    Ok(PodAccount {
        uid: account.metadata.uid,
        annotations: (*account.metadata.annotations).clone(),
        audience: audience.to_owned(),
        token,
    })
}

/// The credentials for the pulls of a pod.
#[derive(Default)]
struct PullSecrets {
    auths: Vec<Auth>,
    /// True if they are missing because no server answers.
    is_unanswered: bool,
}

/// Returns the credentials of the pod's `imagePullSecrets`. Secrets that are missing or cannot be fetched are skipped with
/// an event, as in Kubernetes.
async fn pull_secrets(node: &Node, desired: &Desired) -> PullSecrets {
    let wanted = SourceNames::of_pulls(&desired.pod);
    if wanted.is_empty() {
        return PullSecrets::default();
    }

    let warn = |message: String| node.warn(&desired.uid, None, "FailedToRetrieveImagePullSecret", message);
    let sources = match node.pull_sources(&desired.namespace, &wanted).await {
        Ok(sources) => sources,
        Err(error) => {
            tracing::warn!(%error, "cannot fetch the pull secrets");
            warn(format!(
                "the pull secrets cannot be fetched, so a pull may be refused: {error}"
            ));
            return PullSecrets {
                auths: Vec::new(),
                is_unanswered: error.is_unanswered(),
            };
        }
    };

    let missing = wanted
        .secrets
        .iter()
        .filter(|name| !sources.secrets.contains_key(*name));
    let missing = Vec::from_iter(missing.map(String::as_str)).join(", ");
    if !missing.is_empty() {
        warn(format!(
            "the pull secrets {missing} do not exist in this namespace, so a pull may be refused"
        ));
    }

    let configs = sources.secrets.values().filter_map(|secret| {
        let data = secret.data.as_ref()?;
        let config = data.get(".dockerconfigjson").or_else(|| data.get(".dockercfg"))?;
        Some(Auth::Config(config.0.clone()))
    });
    PullSecrets {
        auths: configs.collect(),
        is_unanswered: false,
    }
}
