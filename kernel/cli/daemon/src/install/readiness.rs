//! Waits until the service's node is ready. The service reports its start to systemd earlier if it cannot reach a server, or if
//! its node takes long.
use crate::up::{self, Settings};
use anyhow::Result;
use sampan_api::Reason;
use sampan_server::{enroll::enrolled, token::Role};
use sampan_session::{
    Global, Session,
    contexts::{self, Contexts},
    failure,
};
use std::time::Duration;

/// Delay before the servers are asked again.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Waits without limit, and returns the message for the user.
///
/// # Errors
/// If the service has written no credentials, or a server refuses them.
pub async fn wait(settings: &Settings, global: &Global) -> Result<String> {
    loop {
        match ask(settings, global).await {
            Ok(Some(message)) => return Ok(message),
            Err(error) if failure::reason(&error) != Some(Reason::Unavailable) => return Err(error),
            Ok(None) | Err(_) => tokio::time::sleep(RETRY_DELAY).await,
        }
    }
}

/// Returns the message once the node is ready, or `None` if it is not after some seconds.
async fn ask(settings: &Settings, global: &Global) -> Result<Option<String>> {
    if let Some(node) = enrolled(&settings.data)?.filter(|own| own.role == Role::Node.as_str()) {
        let access = up::node_access(&settings.data, &node)?;
        let message = format!("node \"{}\" of cluster \"{}\" is Ready", node.name, node.cluster_name);
        return Ok(up::is_node_ready(&access, &node.name).await?.then_some(message));
    }
    // The service has made its context the current one.
    let access = Contexts::load(&contexts::path(global.config.as_deref())?)?.access(None)?;
    let status = Session::open(&access, global.request_timeout)?.status().await?;
    let (what, is_ready) = if settings.agent {
        ("node", up::is_node_ready(&access, &status.server).await?)
    } else {
        ("server", true)
    };
    let message = format!(
        "{what} \"{}\" of cluster \"{}\" is Ready: try `sampan get nodes`, or `sampan config kubeconfig` for kubectl",
        status.server, status.cluster_name
    );
    Ok(is_ready.then_some(message))
}
