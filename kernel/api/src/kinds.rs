//! The built-in kinds as the core and the nodes know them: names, scopes, feature levels and subresources. `sampan-kinds` has
//! their schemas and rules.
mod discovery;
mod unsupported;

pub use discovery::STORED_VERBS;

use crate::{ApiError, Reason};

/// The resource of the tokens with which machines join.
pub const JOIN_TOKENS: &str = "tokens.sampan.dev";

/// The resource of revoked certificates.
pub const REVOCATIONS: &str = "revocations.sampan.dev";

/// A kind of object.
#[derive(Debug, PartialEq, Eq)]
pub struct KindInfo {
    /// `apps/v1`
    pub api_version: &'static str,
    /// `Deployment`
    pub kind: &'static str,
    /// `deployments.apps`
    pub resource: &'static str,
    /// `deployments`
    pub plural: &'static str,
    pub singular: &'static str,
    pub short_names: &'static [&'static str],
    pub namespaced: bool,
    /// The feature level from which on objects may be written. An older server refuses them when it applies them, so its state
    /// would diverge.
    pub level: u32,
    pub subresources: &'static [&'static str],
}

impl KindInfo {
    /// Returns whether objects of this kind govern the cluster itself: its servers, its plugins, and who may join. No plugin may
    /// write them: it could replace any other plugin, or add a server, which receives the authority's key.
    pub fn governs_cluster(&self) -> bool {
        self.api_version.starts_with("sampan.dev/")
    }
}

macro_rules! kinds {
    ($($api:literal $kind:literal $resource:literal $plural:literal $singular:literal [$($short:literal),*]
        $ns:literal $level:literal [$($subresource:literal),*];)*) => {
        &[$(KindInfo {
            api_version: $api, kind: $kind, resource: $resource, plural: $plural, singular: $singular,
            short_names: &[$($short),*], namespaced: $ns, level: $level, subresources: &[$($subresource),*],
        }),*]
    };
}

static KINDS: &[KindInfo] = kinds! {
    "v1" "Pod" "pods" "pods" "pod" ["po"] true 1 ["attach", "binding", "ephemeralcontainers", "eviction", "exec", "log", "portforward", "proxy", "resize", "status"];
    "v1" "Node" "nodes" "nodes" "node" ["no"] false 1 ["proxy", "status"];
    "v1" "Namespace" "namespaces" "namespaces" "namespace" ["ns"] false 1 ["finalize", "status"];
    "v1" "Service" "services" "services" "service" ["svc"] true 1 ["proxy", "status"];
    "v1" "Endpoints" "endpoints" "endpoints" "endpoints" ["ep"] true 8 [];
    "v1" "ConfigMap" "configmaps" "configmaps" "configmap" ["cm"] true 1 [];
    "v1" "Secret" "secrets" "secrets" "secret" [] true 1 [];
    "v1" "ReplicationController" "replicationcontrollers" "replicationcontrollers" "replicationcontroller" ["rc"] true 8 ["scale", "status"];
    "v1" "PodTemplate" "podtemplates" "podtemplates" "podtemplate" [] true 10 [];
    "v1" "LimitRange" "limitranges" "limitranges" "limitrange" ["limits"] true 8 [];
    "v1" "ResourceQuota" "resourcequotas" "resourcequotas" "resourcequota" ["quota"] true 8 ["status"];
    "v1" "ServiceAccount" "serviceaccounts" "serviceaccounts" "serviceaccount" ["sa"] true 1 ["token"];
    "v1" "Event" "events" "events" "event" ["ev"] true 1 [];
    "apps/v1" "Deployment" "deployments.apps" "deployments" "deployment" ["deploy"] true 1 ["scale", "status"];
    "apps/v1" "ReplicaSet" "replicasets.apps" "replicasets" "replicaset" ["rs"] true 1 ["scale", "status"];
    "apps/v1" "StatefulSet" "statefulsets.apps" "statefulsets" "statefulset" ["sts"] true 8 ["scale", "status"];
    "apps/v1" "DaemonSet" "daemonsets.apps" "daemonsets" "daemonset" ["ds"] true 8 ["status"];
    "apps/v1" "ControllerRevision" "controllerrevisions.apps" "controllerrevisions" "controllerrevision" [] true 8 [];
    "discovery.k8s.io/v1" "EndpointSlice" "endpointslices.discovery.k8s.io" "endpointslices" "endpointslice" [] true 3 [];
    "networking.k8s.io/v1" "NetworkPolicy" "networkpolicies.networking.k8s.io" "networkpolicies" "networkpolicy" ["netpol"] true 3 [];
    "networking.k8s.io/v1" "Ingress" "ingresses.networking.k8s.io" "ingresses" "ingress" ["ing"] true 3 ["status"];
    "networking.k8s.io/v1" "IngressClass" "ingressclasses.networking.k8s.io" "ingressclasses" "ingressclass" [] false 3 [];
    "networking.k8s.io/v1" "ServiceCIDR" "servicecidrs.networking.k8s.io" "servicecidrs" "servicecidr" [] false 10 ["status"];
    "networking.k8s.io/v1" "IPAddress" "ipaddresses.networking.k8s.io" "ipaddresses" "ipaddress" ["ip"] false 10 [];
    "rbac.authorization.k8s.io/v1" "Role" "roles.rbac.authorization.k8s.io" "roles" "role" [] true 9 [];
    "rbac.authorization.k8s.io/v1" "RoleBinding" "rolebindings.rbac.authorization.k8s.io" "rolebindings" "rolebinding" [] true 9 [];
    "rbac.authorization.k8s.io/v1" "ClusterRole" "clusterroles.rbac.authorization.k8s.io" "clusterroles" "clusterrole" [] false 9 [];
    "rbac.authorization.k8s.io/v1" "ClusterRoleBinding" "clusterrolebindings.rbac.authorization.k8s.io" "clusterrolebindings" "clusterrolebinding" [] false 9 [];
    "authentication.k8s.io/v1" "TokenReview" "tokenreviews.authentication.k8s.io" "tokenreviews" "tokenreview" [] false 1 [];
    "authentication.k8s.io/v1" "SelfSubjectReview" "selfsubjectreviews.authentication.k8s.io" "selfsubjectreviews" "selfsubjectreview" [] false 1 [];
    "authorization.k8s.io/v1" "SubjectAccessReview" "subjectaccessreviews.authorization.k8s.io" "subjectaccessreviews" "subjectaccessreview" [] false 1 [];
    "authorization.k8s.io/v1" "LocalSubjectAccessReview" "localsubjectaccessreviews.authorization.k8s.io" "localsubjectaccessreviews" "localsubjectaccessreview" [] true 1 [];
    "authorization.k8s.io/v1" "SelfSubjectAccessReview" "selfsubjectaccessreviews.authorization.k8s.io" "selfsubjectaccessreviews" "selfsubjectaccessreview" [] false 1 [];
    "authorization.k8s.io/v1" "SelfSubjectRulesReview" "selfsubjectrulesreviews.authorization.k8s.io" "selfsubjectrulesreviews" "selfsubjectrulesreview" [] false 1 [];
    "certificates.k8s.io/v1" "CertificateSigningRequest" "certificatesigningrequests.certificates.k8s.io" "certificatesigningrequests" "certificatesigningrequest" ["csr"] false 10 ["approval", "status"];
    "batch/v1" "Job" "jobs.batch" "jobs" "job" [] true 1 ["status"];
    "batch/v1" "CronJob" "cronjobs.batch" "cronjobs" "cronjob" ["cj"] true 8 ["status"];
    "apiextensions.k8s.io/v1" "CustomResourceDefinition" "customresourcedefinitions.apiextensions.k8s.io" "customresourcedefinitions" "customresourcedefinition" ["crd", "crds"] false 9 ["status"];
    "apiregistration.k8s.io/v1" "APIService" "apiservices.apiregistration.k8s.io" "apiservices" "apiservice" [] false 10 ["status"];
    "flowcontrol.apiserver.k8s.io/v1" "FlowSchema" "flowschemas.flowcontrol.apiserver.k8s.io" "flowschemas" "flowschema" [] false 10 ["status"];
    "flowcontrol.apiserver.k8s.io/v1" "PriorityLevelConfiguration" "prioritylevelconfigurations.flowcontrol.apiserver.k8s.io" "prioritylevelconfigurations" "prioritylevelconfiguration" [] false 10 ["status"];
    "node.k8s.io/v1" "RuntimeClass" "runtimeclasses.node.k8s.io" "runtimeclasses" "runtimeclass" [] false 10 [];
    "scheduling.k8s.io/v1" "PriorityClass" "priorityclasses.scheduling.k8s.io" "priorityclasses" "priorityclass" ["pc"] false 4 [];
    "policy/v1" "PodDisruptionBudget" "poddisruptionbudgets.policy" "poddisruptionbudgets" "poddisruptionbudget" ["pdb"] true 4 ["status"];
    "autoscaling/v2" "HorizontalPodAutoscaler" "horizontalpodautoscalers.autoscaling" "horizontalpodautoscalers" "horizontalpodautoscaler" ["hpa"] true 8 ["status"];
    "metrics.k8s.io/v1beta1" "PodMetrics" "pods.metrics.k8s.io" "pods" "podmetrics" [] true 1 [];
    "metrics.k8s.io/v1beta1" "NodeMetrics" "nodes.metrics.k8s.io" "nodes" "nodemetrics" [] false 1 [];
    "scheduling.x-k8s.io/v1alpha1" "PodGroup" "podgroups.scheduling.x-k8s.io" "podgroups" "podgroup" ["pg"] true 4 ["status"];
    "coordination.k8s.io/v1" "Lease" "leases.coordination.k8s.io" "leases" "lease" [] true 8 [];
    "admissionregistration.k8s.io/v1" "MutatingAdmissionPolicy" "mutatingadmissionpolicies.admissionregistration.k8s.io" "mutatingadmissionpolicies" "mutatingadmissionpolicy" [] false 9 [];
    "admissionregistration.k8s.io/v1" "MutatingAdmissionPolicyBinding" "mutatingadmissionpolicybindings.admissionregistration.k8s.io" "mutatingadmissionpolicybindings" "mutatingadmissionpolicybinding" [] false 9 [];
    "admissionregistration.k8s.io/v1" "MutatingWebhookConfiguration" "mutatingwebhookconfigurations.admissionregistration.k8s.io" "mutatingwebhookconfigurations" "mutatingwebhookconfiguration" [] false 9 [];
    "admissionregistration.k8s.io/v1" "ValidatingAdmissionPolicy" "validatingadmissionpolicies.admissionregistration.k8s.io" "validatingadmissionpolicies" "validatingadmissionpolicy" [] false 9 ["status"];
    "admissionregistration.k8s.io/v1" "ValidatingAdmissionPolicyBinding" "validatingadmissionpolicybindings.admissionregistration.k8s.io" "validatingadmissionpolicybindings" "validatingadmissionpolicybinding" [] false 9 [];
    "admissionregistration.k8s.io/v1" "ValidatingWebhookConfiguration" "validatingwebhookconfigurations.admissionregistration.k8s.io" "validatingwebhookconfigurations" "validatingwebhookconfiguration" [] false 9 [];
    "v1" "PersistentVolume" "persistentvolumes" "persistentvolumes" "persistentvolume" ["pv"] false 8 ["status"];
    "v1" "PersistentVolumeClaim" "persistentvolumeclaims" "persistentvolumeclaims" "persistentvolumeclaim" ["pvc"] true 8 ["status"];
    "storage.k8s.io/v1" "StorageClass" "storageclasses.storage.k8s.io" "storageclasses" "storageclass" ["sc"] false 8 [];
    "storage.k8s.io/v1" "VolumeAttributesClass" "volumeattributesclasses.storage.k8s.io" "volumeattributesclasses" "volumeattributesclass" ["vac"] false 9 [];
    "storage.k8s.io/v1" "CSIDriver" "csidrivers.storage.k8s.io" "csidrivers" "csidriver" [] false 10 [];
    "storage.k8s.io/v1" "CSINode" "csinodes.storage.k8s.io" "csinodes" "csinode" [] false 10 ["status"];
    "storage.k8s.io/v1" "CSIStorageCapacity" "csistoragecapacities.storage.k8s.io" "csistoragecapacities" "csistoragecapacity" [] true 10 [];
    "storage.k8s.io/v1" "VolumeAttachment" "volumeattachments.storage.k8s.io" "volumeattachments" "volumeattachment" [] false 10 ["status"];
    "snapshot.storage.k8s.io/v1" "VolumeSnapshot" "volumesnapshots.snapshot.storage.k8s.io" "volumesnapshots" "volumesnapshot" ["vs"] true 8 ["status"];
    "resource.k8s.io/v1" "DeviceClass" "deviceclasses.resource.k8s.io" "deviceclasses" "deviceclass" [] false 10 [];
    "resource.k8s.io/v1" "ResourceClaim" "resourceclaims.resource.k8s.io" "resourceclaims" "resourceclaim" [] true 10 ["status"];
    "resource.k8s.io/v1" "ResourceClaimTemplate" "resourceclaimtemplates.resource.k8s.io" "resourceclaimtemplates" "resourceclaimtemplate" [] true 10 [];
    "resource.k8s.io/v1" "ResourceSlice" "resourceslices.resource.k8s.io" "resourceslices" "resourceslice" [] false 10 [];
    "sampan.dev/v1" "PodSecurityConfiguration" "podsecurityconfigurations.sampan.dev" "podsecurityconfigurations" "podsecurityconfiguration" [] false 12 [];
    "sampan.dev/v1" "NetworkConfiguration" "networkconfigurations.sampan.dev" "networkconfigurations" "networkconfiguration" [] false 14 [];
    "sampan.dev/v1" "EvictionConfiguration" "evictionconfigurations.sampan.dev" "evictionconfigurations" "evictionconfiguration" [] false 14 [];
    "sampan.dev/v1" "AcmeConfiguration" "acmeconfigurations.sampan.dev" "acmeconfigurations" "acmeconfiguration" [] false 14 ["status"];
    "sampan.dev/v1" "AcmeCertificate" "acmecertificates.sampan.dev" "acmecertificates" "acmecertificate" [] false 14 [];
    "sampan.dev/v1" "Plugin" "plugins.sampan.dev" "plugins" "plugin" ["plug"] false 1 [];
    "sampan.dev/v1" "Member" "members.sampan.dev" "members" "member" [] false 1 [];
    "sampan.dev/v1" "Cluster" "clusters.sampan.dev" "clusters" "cluster" [] false 1 [];
    "sampan.dev/v1" "Token" "tokens.sampan.dev" "tokens" "token" [] false 1 [];
    "sampan.dev/v1" "Revocation" "revocations.sampan.dev" "revocations" "revocation" [] false 12 [];
    "sampan.dev/v1" "Maintenance" "maintenances.sampan.dev" "maintenances" "maintenance" [] false 14 ["status"];
};

pub fn all() -> &'static [KindInfo] {
    KINDS
}

/// Returns the kind of a manifest.
///
/// # Errors
/// `BadRequest` with the apiVersion that has this kind, the alternative to a kind that only Kubernetes has, or the most
/// similar kind.
pub fn of_manifest(api_version: &str, kind: &str) -> Result<&'static KindInfo, ApiError> {
    if let Some(info) = KINDS.iter().find(|k| k.kind == kind) {
        if info.api_version == api_version {
            return Ok(info);
        }
        return Err(ApiError::bad_request(format!(
            "no kind \"{kind}\" in apiVersion \"{api_version}\": it is in \"{}\"",
            info.api_version
        )));
    }
    if let Some(known) = unsupported::of_manifest(kind) {
        return Err(ApiError::bad_request(format!(
            "{kind} is not supported: {}",
            known.instead
        )));
    }
    let nearest = nearest(kind, KINDS.iter().map(|k| k.kind));
    Err(ApiError::bad_request(match nearest {
        Some(near) => format!("no kind \"{kind}\" is known: did you mean \"{near}\"?"),
        None => format!("no kind \"{kind}\" is known: run `sampan api-resources` to list all"),
    }))
}

/// Returns the kind that a user names on the command line, such as `po`, `pod`, `pods`, `Pod`, `deployments.apps` or
/// `deployment.apps`.
///
/// # Errors
/// `NotFound` with the alternative to a kind that only Kubernetes has, or the most similar name.
pub fn of_name(name: &str) -> Result<&'static KindInfo, ApiError> {
    let lower = name.to_ascii_lowercase();
    let found = KINDS.iter().find(|k| {
        [k.resource, k.plural, k.singular].contains(&lower.as_str())
            || k.short_names.contains(&lower.as_str())
            || k.resource
                .strip_prefix(k.plural)
                .is_some_and(|group| lower.strip_prefix(k.singular) == Some(group))
    });
    found.ok_or_else(|| {
        if let Some(known) = unsupported::of_name(name) {
            let message = format!("{} is not supported: {}", known.kind, known.instead);
            return ApiError::new(Reason::NotFound, message);
        }
        let known = KINDS
            .iter()
            .flat_map(|k| [k.plural, k.singular].into_iter().chain(k.short_names.iter().copied()));
        let hint = match nearest(&lower, known) {
            Some(near) => format!("did you mean \"{near}\"?"),
            None => "run `sampan api-resources` to list all".to_owned(),
        };
        ApiError::new(Reason::NotFound, format!("no resource type \"{name}\": {hint}"))
    })
}

/// Returns the kind with this plural and group.
pub fn of_resource(resource: &str) -> Option<&'static KindInfo> {
    KINDS.iter().find(|k| k.resource == resource)
}

/// Returns the known word that is most similar to a mistyped one, if any is similar enough: a short word may differ in one
/// letter, a longer one in more.
pub fn nearest<'a>(word: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let lower = word.to_ascii_lowercase();
    let length = lower.chars().count();
    known
        .filter_map(|candidate| {
            let most = 1 + candidate.len() / 6;
            // Each lookup of a custom kind comes here, and the distance is at least the difference of the lengths.
            if length.abs_diff(candidate.chars().count()) > most {
                return None;
            }
            let distance = strsim::damerau_levenshtein(&lower, &candidate.to_ascii_lowercase());
            (distance <= most).then_some((distance, candidate))
        })
        .min()
        .map(|(_, candidate)| candidate)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_find_kinds() {
        for name in [
            "deploy",
            "Deployment",
            "deployments",
            "deployment.apps",
            "deployments.apps",
        ] {
            assert_eq!(of_name(name).unwrap().kind, "Deployment");
        }
        assert!(of_name("pdos").unwrap_err().message.contains("\"pods\""));
    }

    #[test]
    fn some_kinds_govern_the_cluster() {
        let governing = all().iter().filter(|kind| kind.governs_cluster());
        let names: Vec<_> = governing.map(|kind| kind.kind).collect();
        assert_eq!(
            names,
            [
                "PodSecurityConfiguration",
                "NetworkConfiguration",
                "EvictionConfiguration",
                "AcmeConfiguration",
                "AcmeCertificate",
                "Plugin",
                "Member",
                "Cluster",
                "Token",
                "Revocation",
                "Maintenance"
            ]
        );
    }

    #[test]
    fn unknown_kinds_name_the_nearest() {
        let error = of_manifest("apps/v1", "Deploymnet").unwrap_err();
        assert!(error.message.contains("did you mean \"Deployment\""), "{error}");
        let error = of_manifest("extensions/v1beta1", "Deployment").unwrap_err();
        assert!(error.message.contains("apps/v1"), "{error}");
        for other in ["Zebra", "Widget", "Model"] {
            assert!(
                !of_manifest("v1", other).unwrap_err().message.contains("mean"),
                "{other}"
            );
        }
    }

    #[test]
    fn kinds_that_only_kubernetes_has_name_the_alternative() {
        let error = of_manifest("gateway.networking.k8s.io/v1", "Gateway").unwrap_err();
        assert!(
            error.message.starts_with("Gateway is not supported: use an Ingress"),
            "{error}"
        );
        let error = of_name("httproutes").unwrap_err();
        assert!(
            error.message.starts_with("HTTPRoute is not supported: use an Ingress"),
            "{error}"
        );
    }
}
