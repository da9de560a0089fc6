//! Refuses the lines of CoreDNS's ConfigMaps that the nodes' DNS cannot follow.
use sampan_api::{ApiError, Cause, Key, views::ConfigMap};
use sampan_corefile::{CONFIG_MAPS, NAMESPACE, Translation};
use sampan_kinds::Document;

/// Checks a write. A line that is stored already may stay, so that the ConfigMap can still be edited.
pub(super) fn check(key: &Key, stored: Option<&Document>, next: &Document) -> Result<(), ApiError> {
    if key.resource != "configmaps" || *key.namespace != *NAMESPACE || !CONFIG_MAPS.contains(&&*key.name) {
        return Ok(());
    }

    let before = stored
        .map(|map| Translation::of(map.get(ConfigMap::DATA).json()))
        .unwrap_or_default();
    let after = Translation::of(next.get(ConfigMap::DATA).json());
    let known = before.unsupported();
    let mut lines = after.unsupported();
    lines.retain(|line| !known.contains(line));
    if lines.is_empty() {
        return Ok(());
    }

    let message = format!(
        "the cluster's DNS is not CoreDNS, and reads only `forward` to addresses, `hosts` and `rewrite name`, not: {}. Run a name \
         server for the rest, and list it under stubDomains in the ConfigMap kube-dns",
        lines.join("; ")
    );
    let invalid = format!("ConfigMap \"{}\" is invalid", key.name);
    Err(ApiError::invalid(invalid, vec![Cause::new("data", message)]))
}
