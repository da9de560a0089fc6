//! Warns of ambiguous ranges of addresses. Kubernetes refuses them only with the gate `StrictIPCIDRValidation`.
use network_annotations::has_host_bits;
use sampan_api::ranges;
use std::fmt::Display;

/// Returns how a range is read, if its author may have meant another.
pub fn warning(field: impl Display, text: &str) -> Option<String> {
    let range = ranges::any(text)?;
    let all = range.trunc();
    let one = range.addr();
    let alone = range.max_prefix_len();
    if one != one.to_canonical() {
        return Some(format!(
            "{field}: {text} is read as a range of IPv6: write IPv4 without ::ffff:"
        ));
    }
    let how = format!("write that, or {one}/{alone} for the one address");
    has_host_bits(text).then(|| format!("{field}: {text} has bits after its prefix and is read as {all}: {how}"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_source_ranges_of_a_service_get_warnings() {
        let ranges = ["10.0.0.0/8", " 10.0.0.1/8", "::ffff:10.0.0.0/104"];
        let service = serde_json::json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "a"},
            "spec": {"type": "LoadBalancer", "loadBalancerSourceRanges": ranges}});
        let (_, warnings) = crate::validate::manifest(service.to_string().as_bytes()).unwrap();
        assert!(warnings[0].contains("[1]: 10.0.0.1/8 has bits"), "{warnings:?}");
        assert!(warnings[1].contains("range of IPv6"), "{warnings:?}");
    }
}
