//! Keeps the limits that the cluster sets for Ingresses, and stores them for a start without servers.
use crate::config::AgentConfig;
use sampan_api::ingress_limits::IngressLimits;
use sampan_tls::files::{keep_stored, read_small, write_private};

/// Agents of 0.5 read and write the same file.
const FILE: &str = "kept-defaults.json";
const MAX_FILE: u64 = 64 << 10;

fn text(config: &AgentConfig) -> String {
    serde_json::json!(config.ingress_limits.borrow().names()).to_string()
}

/// Puts the stored limits in force. A node that does not know them has all, until a server answers.
pub fn restore(config: &AgentConfig) {
    let path = config.data.join(FILE);
    let read = read_small(&path, MAX_FILE)
        .and_then(|text| Ok(text.as_deref().map(serde_json::from_str::<Vec<_>>).transpose()?));
    match &read {
        Ok(Some(names)) => return set(config, IngressLimits::of_names(names)),
        // An agent of 0.5 writes no file for an empty list.
        Ok(None) if sampan_network::is_stored_after_0_4(&config.data) => return,
        _ => set(config, IngressLimits::ALL),
    }

    // After the network's next write, a missing file would stand for an empty list.
    if let Err(error) = read.and_then(|_| write_private(&path, text(config).as_bytes())) {
        tracing::warn!(path = %path.display(), %error, "the node's Ingresses have all limits until a server answers");
    }
}

pub fn set(config: &AgentConfig, limits: IngressLimits) {
    let known = &config.ingress_limits;
    known.send_if_modified(|known| std::mem::replace(known, limits) != limits);
}

/// Stores each change, for as long as the future is polled.
pub async fn store(config: &AgentConfig) {
    let path = config.data.join(FILE);
    let changes = config.ingress_limits.subscribe();
    keep_stored(path, text(config), changes, || text(config)).await;
}
