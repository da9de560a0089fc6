//! Kinds that Kubernetes has and Sampan lacks, with the alternative for each. `docs/limits.md` has the limits behind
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

const VOLUMES: &str = "leave it out: drivers are plugins of the world storage, and a StorageClass has their parameters";
const INGRESS: &str = "use an Ingress, or install the CustomResourceDefinitions of the Gateway API and a controller";
const DEVICES: &str =
    "leave it out, and resourceClaims in the pods, too: privileged containers have the devices in the node's /dev";

macro_rules! unsupported {
    ($($kind:literal [$($name:literal),*] $instead:expr;)*) => {
        &[$(UnsupportedKind { kind: $kind, names: &[$($name),*], instead: $instead }),*]
    };
}

static UNSUPPORTED: &[UnsupportedKind] = unsupported! {
    "PodTemplate" [] "use a Deployment";
    "VolumeSnapshotClass" ["vsclass"] "leave it out, and volumeSnapshotClassName, too: the volume's driver takes the snapshot";
    "VolumeSnapshotContent" ["vsc"] "use a VolumeSnapshot, which holds its data itself";
    "VolumeAttachment" [] VOLUMES;
    "CSIDriver" [] VOLUMES;
    "CSINode" [] VOLUMES;
    "CSIStorageCapacity" ["csistoragecapacities"] VOLUMES;
    "RuntimeClass" [] "leave it out, and runtimeClassName in the pods, too";
    "PodSecurityPolicy" ["psp", "podsecuritypolicies"] "label the namespace with pod-security.kubernetes.io/enforce";
    "CertificateSigningRequest" ["csr"] "`sampan certificate` lists and renews the cluster's certificates";
    "APIService" [] "use a CustomResourceDefinition: requests are not passed on to other API servers, and metrics.k8s.io is built in";
    "Gateway" ["gtw"] INGRESS;
    "GatewayClass" ["gc"] INGRESS;
    "HTTPRoute" [] INGRESS;
    "GRPCRoute" [] INGRESS;
    "ServiceCIDR" [] "`sampan up --service-cidr` sets the range of a new cluster";
    "ResourceClaim" [] DEVICES;
    "ResourceClaimTemplate" [] DEVICES;
    "DeviceClass" [] DEVICES;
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
        assert_eq!(of_name("deviceclasses").unwrap().kind, "DeviceClass");
        assert!(of_name("pods").is_none() && of_name("").is_none());
    }
}
