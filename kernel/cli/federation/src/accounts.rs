//! Writes the hub's account in a member, and removes rights that a join has replaced.
use crate::{
    objects::{self, RBAC},
    rest::{self, Client},
};
use anyhow::Result;
use federation_model::{NAMESPACE, account_name, items, text};
use serde_json::Value;

/// The account that all workers of version 0.3 share.
const SHARED_ACCOUNT: &str = "worker";

/// Gives a hub the rights in a member that the spec of its ManagedCluster needs, and no others.
pub async fn grant(member: &Client, hub_id: &str, spec: &Value) -> Result<()> {
    let role = member.apply(&objects::member_role(hub_id, spec)).await?;
    let mut wanted = Vec::from(objects::member_account(&role));
    let namespaces = Vec::from_iter(items(&spec["namespaces"]).iter().map(text));
    for namespace in &namespaces {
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
    let granted = roles.iter().map(|one| text(&one["metadata"]["namespace"]));
    for former in Vec::from_iter(granted.filter(|namespace| !namespaces.contains(namespace))) {
        remove(member, &objects::namespace_rights(&role, former, spec)).await?;
    }
    Ok(())
}

/// Removes the shared account from a hub once no worker has it.
pub async fn remove_shared(hub: &Client) -> Result<()> {
    let workers = hub
        .list(&format!("/apis/apps/v1/namespaces/{NAMESPACE}/deployments"))
        .await?;
    let has_it = |worker: &Value| worker["spec"]["template"]["spec"]["serviceAccountName"] == SHARED_ACCOUNT;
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
