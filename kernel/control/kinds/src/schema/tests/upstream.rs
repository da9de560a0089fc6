//! Compares the table with the types of `k8s-openapi`, which tell a deserialiser the names of their fields.
use crate::schema::{FieldType, Schema};
use k8s_openapi::api::{
    apps::v1 as apps, batch::v1 as batch, core::v1 as core, discovery::v1 as discovery, networking::v1 as networking,
    policy::v1 as policy, scheduling::v1 as scheduling, storage::v1 as storage,
};
use serde::{
    Deserialize,
    de::{DeserializeSeed, Deserializer, IntoDeserializer, MapAccess, SeqAccess, Visitor, value},
};
use std::{cell::RefCell, collections::BTreeSet};

/// Fields that Kubernetes does not have.
const OURS: &[&str] = &[
    "PersistentVolumeStatus.attachments",
    "PersistentVolumeStatus.data",
    "PersistentVolumeStatus.modification",
    "HorizontalPodAutoscalerStatus.history",
    "CronJobStatus.lastSkipped",
    "CronJobStatus.observedSchedule",
    "NodeDaemonEndpoints.overlayEndpoint",
    "NodeDaemonEndpoints.ports",
    "NodeStatus.certificateExpiry",
    "NodeStatus.failures",
    "NodeStatus.installation",
    "NodeStatus.unencryptedPeers",
];

/// Returns the fields that only Kubernetes or only the table has.
pub fn differences() -> Vec<String> {
    let found = RefCell::new(BTreeSet::new());
    macro_rules! compare {
        ($($kind:ident in $module:ident),* $(,)?) => {
            $(compare::<$module::$kind>(stringify!($kind), &found);)*
        };
    }
    use k8s_openapi::api::admissionregistration::v1 as admission;
    compare!(
        MutatingWebhookConfiguration in admission, MutatingAdmissionPolicy in admission,
        MutatingAdmissionPolicyBinding in admission, ValidatingWebhookConfiguration in admission,
        ValidatingAdmissionPolicy in admission, ValidatingAdmissionPolicyBinding in admission,
    );
    compare::<k8s_openapi::api::coordination::v1::Lease>("Lease", &found);
    {
        use k8s_openapi::api::{authentication::v1 as authn, authorization::v1 as authz, rbac::v1 as rbac};
        compare!(
            Role in rbac, RoleBinding in rbac, ClusterRole in rbac, ClusterRoleBinding in rbac,
            TokenReview in authn, TokenRequest in authn, SelfSubjectReview in authn, SelfSubjectRulesReview in authz,
            SubjectAccessReview in authz, LocalSubjectAccessReview in authz, SelfSubjectAccessReview in authz,
        );
    }
    compare!(
        Endpoints in core,
        Pod in core, Node in core, Namespace in core, Service in core, ConfigMap in core, Secret in core,
        ServiceAccount in core, Event in core, Deployment in apps, ReplicaSet in apps, Job in batch,
        StatefulSet in apps, DaemonSet in apps, ControllerRevision in apps, CronJob in batch,
        ReplicationController in core, LimitRange in core, ResourceQuota in core,
        EndpointSlice in discovery, NetworkPolicy in networking, Ingress in networking, IngressClass in networking,
        PriorityClass in scheduling, PodDisruptionBudget in policy,
    );
    compare!(PersistentVolume in core, PersistentVolumeClaim in core, StorageClass in storage);
    compare!(VolumeAttributesClass in storage);
    compare!(CSIDriver in storage, CSINode in storage, CSIStorageCapacity in storage, VolumeAttachment in storage);
    compare!(PodTemplate in core, ServiceCIDR in networking, IPAddress in networking);
    {
        use k8s_openapi::api::{
            certificates::v1 as pki, flowcontrol::v1 as flow, node::v1 as node, resource::v1 as dra,
        };
        use k8s_openapi::kube_aggregator::pkg::apis::apiregistration::v1 as aggregation;
        compare!(
            CertificateSigningRequest in pki, FlowSchema in flow, PriorityLevelConfiguration in flow,
            APIService in aggregation, RuntimeClass in node,
            DeviceClass in dra, ResourceClaim in dra, ResourceClaimTemplate in dra, ResourceSlice in dra,
        );
    }
    compare::<k8s_openapi::api::autoscaling::v2::HorizontalPodAutoscaler>("HorizontalPodAutoscaler", &found);
    compare::<k8s_openapi::api::autoscaling::v1::HorizontalPodAutoscaler>("HorizontalPodAutoscalerV1", &found);
    found.into_inner().into_iter().collect()
}

fn compare<'de, T: Deserialize<'de>>(kind: &str, found: &RefCell<BTreeSet<String>>) {
    let at = Schema::get().types().iter().position(|of| of.name == kind).unwrap();
    let of = FieldType::Struct(at);
    if let Err(error) = T::deserialize(FieldReader { of: &of, found }) {
        found.borrow_mut().insert(format!("{kind}: {error}"));
    }
}

/// Offers one value of each field that both sides have, and notes the names of the others.
#[derive(Clone, Copy)]
struct FieldReader<'a> {
    of: &'a FieldType,
    found: &'a RefCell<BTreeSet<String>>,
}

impl FieldReader<'_> {
    /// Notes that the types of a field differ.
    fn expect(&self, is_same: bool, upstream: &str) {
        if !is_same {
            let ours = Schema::get().name_of(self.of);
            let text = format!("{upstream} in Kubernetes, {ours} in the table");
            self.found.borrow_mut().insert(text);
        }
    }
}

impl<'de, 'a> Deserializer<'de> for FieldReader<'a> {
    type Error = value::Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, value::Error> {
        let is_same = matches!(self.of, FieldType::IntOrString | FieldType::Quantity);
        self.expect(is_same, "IntOrString or Quantity");
        visitor.visit_i64(1)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, value::Error> {
        self.expect(*self.of == FieldType::Bool, "bool");
        visitor.visit_bool(true)
    }

    fn deserialize_i32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, value::Error> {
        self.expect(*self.of == FieldType::Int32, "int32");
        visitor.visit_i32(1)
    }

    fn deserialize_i64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, value::Error> {
        self.expect(*self.of == FieldType::Int64, "int64");
        visitor.visit_i64(1)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, value::Error> {
        self.expect(*self.of == FieldType::String, "string");
        visitor.visit_str("")
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, value::Error> {
        self.expect(*self.of == FieldType::Bytes, "bytes");
        visitor.visit_str("")
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, value::Error> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, value::Error> {
        if name.ends_with("Time") {
            self.expect(*self.of == FieldType::Time, name);
            return visitor.visit_newtype_struct("2026-01-01T00:00:00Z".into_deserializer());
        }
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, value::Error> {
        let FieldType::List(item) = self.of else {
            self.expect(false, "a list");
            return visitor.visit_seq(Items(None));
        };
        visitor.visit_seq(Items(Some(FieldReader { of: item, ..self })))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, value::Error> {
        let FieldType::Map(item) = self.of else {
            self.expect(false, "a map");
            return visitor.visit_map(Entries(Vec::new()));
        };
        visitor.visit_map(Entries(vec![("a", FieldReader { of: item, ..self })]))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, value::Error> {
        let schema = Schema::get();
        let FieldType::Struct(at) = self.of else {
            self.expect(false, name);
            return visitor.visit_map(Entries(Vec::new()));
        };
        let of = &schema.types()[*at];
        for field in fields.iter().filter(|field| of.field(field).is_none()) {
            self.found
                .borrow_mut()
                .insert(format!("{name}.{field} is missing in {}", of.name));
        }
        for field in of.fields.iter().filter(|field| !fields.contains(&field.name)) {
            let path = format!("{}.{}", of.name, field.name);
            if !OURS.contains(&path.as_str()) {
                self.found.borrow_mut().insert(format!(
                    "{path} is not in Kubernetes: if it is Sampan's own, add it to OURS in {}",
                    file!()
                ));
            }
        }
        let entry = |name: &&'static str| Some((*name, of.field(name)?));
        let both = fields
            .iter()
            .filter(|name| !["apiVersion", "kind"].contains(name))
            .filter_map(entry);
        let readable = both.filter(|(_, field)| field.value != FieldType::Any);
        let entries = readable.map(|(name, field)| {
            (
                name,
                FieldReader {
                    of: &field.value,
                    ..self
                },
            )
        });
        visitor.visit_map(Entries(entries.collect()))
    }

    serde::forward_to_deserialize_any! {
        i8 i16 i128 u8 u16 u32 u64 u128 f32 f64 char bytes byte_buf unit unit_struct tuple tuple_struct enum identifier
        ignored_any
    }
}

/// A list of one item, or none.
struct Items<'a>(Option<FieldReader<'a>>);

impl<'de> SeqAccess<'de> for Items<'_> {
    type Error = value::Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, value::Error> {
        self.0.take().map(|item| seed.deserialize(item)).transpose()
    }
}

/// The remaining fields of an object.
struct Entries<'a>(Vec<(&'static str, FieldReader<'a>)>);

impl<'de> MapAccess<'de> for Entries<'_> {
    type Error = value::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, value::Error> {
        let name = self.0.last().map(|(name, _)| *name);
        name.map(|name| seed.deserialize(name.into_deserializer())).transpose()
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, value::Error> {
        match self.0.pop() {
            Some((_, reader)) => seed.deserialize(reader),
            None => Err(serde::de::Error::custom("a value without a key")),
        }
    }
}
