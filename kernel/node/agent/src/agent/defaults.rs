//! Keeps the older defaults that the cluster has in force, and stores them for a start without servers.
use crate::config::AgentConfig;
use sampan_api::defaults::{CURRENT, Defaults, Setting};
use sampan_tls::{
    Proxies,
    files::{keep_stored, read_small, write_private},
};

const FILE: &str = "kept-defaults.json";
const MAX_FILE: u64 = 64 << 10;

fn text(config: &AgentConfig) -> String {
    serde_json::json!(config.defaults.borrow().names()).to_string()
}

/// Puts the stored defaults in force. Without any, the node's files tell which version it comes from.
pub fn restore(config: &AgentConfig) {
    let path = config.data.join(FILE);
    let read = read_small(&path, MAX_FILE)
        .and_then(|text| Ok(text.as_deref().map(serde_json::from_str::<Vec<_>>).transpose()?));
    let version = match &read {
        Ok(Some(names)) => return set(config, Defaults::of_names(names)),
        Ok(None) => sampan_network::stored_version(&config.data).filter(|version| *version != CURRENT),
        Err(_) => Some("0.3"),
    };
    let Some(version) = version else { return };
    set(config, Defaults::of_version(version));
    // The network's next write hides the version.
    if let Err(error) = read.and_then(|_| write_private(&path, text(config).as_bytes())) {
        tracing::warn!(path = %path.display(), %error, "the node has the defaults of {version} until a server answers");
    }
}

pub fn set(config: &AgentConfig, defaults: Defaults) {
    Proxies::set_only_for_images(defaults.keeps(Setting::ProxyVariables));
    config
        .defaults
        .send_if_modified(|known| std::mem::replace(known, defaults) != defaults);
}

/// Stores each change, for as long as the future is polled.
pub async fn store(config: &AgentConfig) {
    keep_stored(
        config.data.join(FILE),
        text(config),
        config.defaults.subscribe(),
        || text(config),
    )
    .await;
}
