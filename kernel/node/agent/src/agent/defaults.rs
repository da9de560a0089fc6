//! Keeps the older defaults that the cluster has in force, and stores them for a start without servers.
use crate::config::AgentConfig;
use sampan_api::defaults::{Defaults, Setting};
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
    match read {
        Ok(Some(names)) => set(config, Defaults::of_names(&names)),
        Ok(None) if !sampan_network::is_state_before_0_4(&config.data) => {}
        unknown => {
            set(config, Defaults::of_version("0.3"));
            // The network's next write hides the version.
            let stored = unknown.and_then(|_| write_private(&path, text(config).as_bytes()));
            if let Err(error) = stored {
                tracing::warn!(path = %path.display(), %error, "the node has the defaults of 0.3 until a server answers");
            }
        }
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
