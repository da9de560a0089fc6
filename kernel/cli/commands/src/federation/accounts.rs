//! Writes the hub's account in a member, and removes rights that a join has replaced.
use crate::{
    any_object::metadata_of,
    federation::objects::{self, RBAC},
    kube_api::{Client, rest},
};
use anyhow::Result;
use federation_model::{NAMESPACE, TOKEN_SECONDS, account_name, token_path, views::ManagedClusterSpec};
use sampan_api::views::{Deployment, TokenRequest};
use serde_json::{Value, json};

/// The account that all workers of version 0.3 share.
const SHARED_ACCOUNT: &str = "worker";

/// Gives a hub the rights in a member that the spec of its ManagedCluster needs, and no others. Returns its role.
pub async fn grant(member: &Client, hub_id: &str, spec: ManagedClusterSpec<'_>) -> Result<Value> {
    let role = member.apply(&objects::member_role(hub_id, spec)).await?;
    let mut wanted = Vec::from(objects::member_account(&role));
    for namespace in spec.namespaces() {
        wanted.push(objects::namespace(namespace));
        wanted.extend(objects::namespace_rights(&role, namespace, spec));
    }
    for object in &wanted {
        member.apply(object).await?;
    }

    let roles = format!(
        "/apis/{RBAC}/v1/roles?fieldSelector=metadata.name%3D{}",
        account_name(hub_id)
    );
    let roles = member.list(&roles).await?;
    let granted = roles.iter().map(|one| metadata_of(one).namespace());
    for former in Vec::from_iter(granted.filter(|namespace| !spec.namespaces().contains(namespace))) {
        remove(member, &objects::namespace_rights(&role, former, spec)).await?;
    }
    Ok(role)
}

/// Returns a new token for the role of [`grant`]. Earlier ones end, since they have the uid of the account that it replaces.
pub async fn replace_token(member: &Client, hub_id: &str, role: &Value) -> Result<String> {
    let [account, _] = objects::member_account(role);
    member.delete(&rest::path(&account)).await?;
    member.apply(&account).await?;
    let spec = json!({"expirationSeconds": TOKEN_SECONDS});
    let request = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": spec});
    let issued = member.post(&token_path(hub_id), &request).await?;
    Ok(TokenRequest::new(&issued).status().token().to_owned())
}

/// Removes the shared account from a hub once no worker has it.
pub async fn remove_shared(hub: &Client) -> Result<()> {
    let workers = hub
        .list(&format!("/apis/apps/v1/namespaces/{NAMESPACE}/deployments"))
        .await?;
    let has_it =
        |worker: &Value| Deployment::new(worker).spec().template().spec().service_account_name() == SHARED_ACCOUNT;
    if workers.iter().any(has_it) {
        return Ok(());
    }
    remove(hub, &objects::hub_account(SHARED_ACCOUNT, Vec::new(), Vec::new())).await
}

/// Bindings go first, so that a repeated join still finds their roles.
async fn remove(client: &Client, objects: &[Value]) -> Result<()> {
    for object in objects.iter().rev() {
        client.delete(&rest::path(object)).await?;
    }
    Ok(())
}
