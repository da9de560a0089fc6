//! The fields that field selectors can name, by kind. Kubernetes' kinds have the fields of its API server.
//!
//! Source: `pkg/apis/core/v1/conversion.go` and `pkg/apis/batch/v1/conversion.go` in kubernetes/kubernetes.
use crate::KindInfo;

/// A path, and the value of objects that do not set the field.
pub(super) type SupportedField = (&'static str, &'static str);

/// Fields of every kind. Kubernetes lacks the uid.
const METADATA: &[SupportedField] = &[("metadata.name", ""), ("metadata.namespace", ""), ("metadata.uid", "")];

const POD: &[SupportedField] = &[
    ("spec.nodeName", ""),
    ("spec.restartPolicy", "Always"),
    ("spec.schedulerName", crate::plugin::DEFAULT_SCHEDULER),
    ("spec.serviceAccountName", "default"),
    ("spec.hostNetwork", "false"),
    ("status.phase", "Pending"),
    ("status.podIP", ""),
    ("status.nominatedNodeName", ""),
    // Kubernetes lacks this field. The controller `volume-binder` selects by it, so pods without claims do not trigger it.
    ("spec.hasClaims", "false"),
];

const EVENT: &[SupportedField] = &[
    ("involvedObject.kind", ""),
    ("involvedObject.namespace", ""),
    ("involvedObject.name", ""),
    ("involvedObject.uid", ""),
    ("involvedObject.apiVersion", ""),
    ("involvedObject.resourceVersion", ""),
    ("involvedObject.fieldPath", ""),
    ("reason", ""),
    ("reportingComponent", ""),
    ("source", ""),
    ("type", ""),
];

const PLUGIN: &[SupportedField] = &[
    ("spec.world", "scheduler"),
    ("spec.slot", ""),
    ("spec.mode", "Standby"),
    ("status.phase", ""),
];

/// Returns the fields of a kind; `None` stands for all kinds at once.
pub(super) fn of(kind: Option<&KindInfo>) -> impl Iterator<Item = SupportedField> {
    let own: &'static [SupportedField] = match kind.map_or("", |kind| kind.kind) {
        "Pod" => POD,
        "Event" => EVENT,
        "Node" => &[("spec.unschedulable", "false")],
        "Namespace" => &[("status.phase", "Active")],
        "CertificateSigningRequest" => &[("spec.signerName", "")],
        "Secret" => &[("type", "Opaque")],
        "Service" => &[("spec.clusterIP", ""), ("spec.type", "ClusterIP")],
        "Job" => &[("status.successful", "0")],
        "ResourceSlice" => &[("spec.nodeName", ""), ("spec.driver", ""), ("spec.pool.name", "")],
        "PodGroup" => &[("status.phase", "")],
        "Plugin" => PLUGIN,
        _ => &[],
    };
    METADATA.iter().chain(own).copied()
}
