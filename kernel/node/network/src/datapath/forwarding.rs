//! Enables IP forwarding.
use super::DatapathError;
use sampan_node_plugins::network::Family;
use std::fs;

fn path(family: Family) -> &'static str {
    match family {
        Family::V4 => "/proc/sys/net/ipv4/ip_forward",
        Family::V6 => "/proc/sys/net/ipv6/conf/all/forwarding",
    }
}

fn is_on(family: Family) -> bool {
    fs::read_to_string(path(family)).is_ok_and(|text| text.trim() == "1")
}

/// Keeps interfaces accepting router advertisements. With forwarding enabled Linux ignores them unless `accept_ra` is
/// 2, and a machine that has its default route from them would lose it.
fn keep_advertisements() {
    let interfaces = fs::read_dir("/proc/sys/net/ipv6/conf").into_iter().flatten().flatten();
    for path in interfaces.map(|interface| interface.path().join("accept_ra")) {
        if fs::read_to_string(&path).is_ok_and(|text| text.trim() == "1")
            && let Err(error) = fs::write(&path, "2")
        {
            tracing::warn!(path = %path.display(), %error, "router advertisements may be ignored from now on");
        }
    }
}

/// Enables forwarding in the thread's network namespace. Returns whether it was disabled. It stays enabled, since other
/// programs may rely on it by now.
pub(super) fn enable(families: impl Iterator<Item = Family>) -> Result<bool, DatapathError> {
    let mut changed = false;
    for family in families {
        if is_on(family) {
            continue;
        }
        let path = path(family);
        let what = format!("enable IP forwarding (set {path} to 1, or allow the node to do so)");
        if family == Family::V6 {
            keep_advertisements();
        }
        fs::write(path, "1").map_err(DatapathError::step(what))?;
        changed = true;
    }
    Ok(changed)
}
