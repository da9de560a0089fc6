//! Kinds that Kubernetes has and Sampan lacks, with the alternative for each. `docs/reference/limits.md` has the limits behind
//! them.

/// A kind that is known by name only.
#[derive(Debug)]
pub struct UnsupportedKind {
    /// `Gateway`
    pub kind: &'static str,
    /// Its short names, and its plural unless that is the kind with `s` or `es`.
    names: &'static [&'static str],
    /// The alternative, as an instruction.
    pub instead: &'static str,
}

const INGRESS: &str = "use an Ingress, or install the CustomResourceDefinitions of the Gateway API";

const HELM: &str = "it is a kind of k3s: install the chart with helm. `sampan import -f FILE` prints the command";

const SNAPSHOTTER: &str =
    "storage plugins need none; for a CSI driver, install the CustomResourceDefinitions of its snapshot controller";

macro_rules! unsupported {
    ($($kind:literal [$($name:literal),*] $instead:expr;)*) => {
        &[$(UnsupportedKind { kind: $kind, names: &[$($name),*], instead: $instead }),*]
    };
}

static UNSUPPORTED: &[UnsupportedKind] = unsupported! {
    "VolumeSnapshotClass" ["vsclass"] SNAPSHOTTER;
    "VolumeSnapshotContent" ["vsc"] SNAPSHOTTER;
    "PodSecurityPolicy" ["psp", "podsecuritypolicies"] "label the namespace with pod-security.kubernetes.io/enforce";
    "Gateway" ["gtw"] INGRESS;
    "GatewayClass" ["gc"] INGRESS;
    "HTTPRoute" [] INGRESS;
    "GRPCRoute" [] INGRESS;
    "HelmChart" [] HELM;
    "HelmChartConfig" [] HELM;
    "IngressRoute" [] "use an Ingress or an HTTPRoute, or install Traefik with its CustomResourceDefinitions";
};

/// Returns the kind of a manifest.
pub(super) fn of_manifest(kind: &str) -> Option<&'static UnsupportedKind> {
    UNSUPPORTED.iter().find(|known| known.kind == kind)
}

/// Returns the kind that a user names on the command line, such as `gtw`, `gateway` or `gateways.gateway.networking.k8s.io`.
pub(super) fn of_name(name: &str) -> Option<&'static UnsupportedKind> {
    let lower = name.to_ascii_lowercase();
    let plain = lower.split('.').next().unwrap_or(&lower);
    UNSUPPORTED.iter().find(|known| {
        let rest = plain.strip_prefix(&known.kind.to_ascii_lowercase());
        matches!(rest, Some("" | "s" | "es")) || known.names.contains(&plain)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kind_is_either_supported_or_not() {
        for known in UNSUPPORTED {
            let supported = super::super::all().iter().any(|kind| kind.kind == known.kind);
            assert!(!supported, "{}: remove it from this table", known.kind);
        }
    }

    #[test]
    fn names_find_kinds() {
        for name in ["gtw", "Gateway", "gateways", "gateways.gateway.networking.k8s.io"] {
            assert_eq!(of_name(name).unwrap().kind, "Gateway", "{name}");
        }
        assert_eq!(of_name("gatewayclasses").unwrap().kind, "GatewayClass");
        assert!(of_name("pods").is_none() && of_name("").is_none());
    }
}
