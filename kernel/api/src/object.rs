//! An object with parsed metadata. All other fields stay JSON.
use crate::{ApiError, Cause, Fields, Key, KindInfo, MAX_OBJECT_BYTES, Meta, Reason, decode, json::Text, kinds};
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{DeserializeOwned, MapAccess, Visitor},
    ser::SerializeMap,
};
use serde_json::value::RawValue;
use std::{borrow::Cow, collections::BTreeMap, fmt};

/// The weight of an object without labels, annotations, managers and fields.
const EMPTY_WEIGHT: usize = 344;

/// Longer fields of different objects are rarely equal, so they are not compared.
const MAX_NEIGHBOUR_BYTES: usize = 256;

/// A Kubernetes object. All fields but apiVersion, kind and metadata (`spec`, `status`, `data`, …) keep their JSON
/// text, so a change of the metadata or status does not touch the others.
#[derive(Clone, Debug, Default)]
pub struct Object {
    pub api_version: String,
    pub kind: String,
    pub metadata: Meta,
    pub fields: Fields,
}

impl Object {
    /// Creates an object without fields.
    pub fn new(kind: &KindInfo, namespace: &str, name: &str) -> Self {
        Object {
            api_version: kind.api_version.to_owned(),
            kind: kind.kind.to_owned(),
            metadata: Meta {
                name: name.to_owned(),
                namespace: namespace.to_owned(),
                ..Meta::default()
            },
            fields: Fields::default(),
        }
    }

    /// Parses an object of up to [`MAX_OBJECT_BYTES`]. Its fields get their canonical text, so equal values are equal objects
    /// to every later reader.
    ///
    /// # Errors
    /// `TooLarge`, or `BadRequest` with the position of the JSON error.
    pub fn from_json(json: &[u8]) -> Result<Self, ApiError> {
        check_size(json)?;
        let mut object: Object = crate::json::read(json).map_err(malformed)?;
        object.fields.make_canonical().map_err(malformed)?;
        Ok(object)
    }

    /// Parses an object that a server has written, and keeps the text of its fields: all replicas must hold the same text,
    /// also of a server that did not make it canonical.
    ///
    /// # Errors
    /// As [`Object::from_json`].
    pub fn from_stored(json: &[u8]) -> Result<Self, ApiError> {
        check_size(json)?;
        // One check of the whole text costs less than one for each string.
        let text = std::str::from_utf8(json).map_err(malformed)?;
        serde_json::from_str(text).map_err(malformed)
    }

    /// Reads apiVersion, kind, namespace and name, and skips the rest. That suffices to authorize a write.
    ///
    /// # Errors
    /// As [`Object::from_json`].
    pub fn head(json: &[u8]) -> Result<Self, ApiError> {
        check_size(json)?;
        let fields: Members<'_> = serde_json::from_slice(json).map_err(malformed)?;
        let metadata: Members<'_> = member(&fields, "metadata")?;
        Ok(Object {
            api_version: member(&fields, "apiVersion")?,
            kind: member(&fields, "kind")?,
            metadata: Meta {
                name: member(&metadata, "name")?,
                namespace: member(&metadata, "namespace")?,
                ..Meta::default()
            },
            fields: Fields::default(),
        })
    }

    /// Returns the object as JSON text.
    pub fn to_json(&self) -> Vec<u8> {
        let mut json = Vec::with_capacity(self.weight());
        // Cannot fail: the object consists of strings, numbers and valid JSON.
        if serde_json::to_writer(&mut json, self).is_err() {
            json.clear();
        }
        json
    }

    /// Returns the object as a JSON value.
    pub fn to_value(&self) -> serde_json::Value {
        serde_json::to_value(self).unwrap_or_default()
    }

    /// Converts a JSON value.
    ///
    /// # Errors
    /// `BadRequest` if it is not an object.
    pub fn from_value(value: &serde_json::Value) -> Result<Self, ApiError> {
        Self::from_json(value.to_string().as_bytes())
    }

    /// Returns the object's kind.
    ///
    /// # Errors
    /// `BadRequest` if the kind is unknown, with the most similar one.
    pub fn kind_info(&self) -> Result<&'static KindInfo, ApiError> {
        kinds::of_manifest(&self.api_version, &self.kind)
    }

    /// Returns the object's key.
    ///
    /// # Errors
    /// As [`Object::kind_info`].
    pub fn key(&self) -> Result<Key, ApiError> {
        let kind = self.kind_info()?;
        let namespace = if kind.namespaced {
            self.metadata.namespace.as_str()
        } else {
            ""
        };
        Ok(Key::new(kind.resource, namespace, &self.metadata.name))
    }

    /// Deserialises a field. Returns the type's default if the field is absent or null.
    ///
    /// # Errors
    /// `Invalid` with the path within the field.
    pub fn field<T: DeserializeOwned + Default>(&self, name: &str) -> Result<T, ApiError> {
        let Some(raw) = self.fields.get(name) else {
            return Ok(T::default());
        };
        let value: Option<T> = decode::from_str(name, raw.get()).map_err(|cause| self.invalid(cause))?;
        Ok(value.unwrap_or_default())
    }

    /// Returns a field as a JSON value; null if it is absent.
    pub fn field_value(&self, name: &str) -> serde_json::Value {
        self.fields
            .get(name)
            .and_then(|raw| serde_json::from_str(raw.get()).ok())
            .unwrap_or_default()
    }

    /// Returns false only if no key and no string in a field contains the word, so that the field need not be parsed.
    pub fn may_mention(&self, field: &str, word: &str) -> bool {
        self.fields
            .get(field)
            .is_some_and(|raw| crate::json::may_mention(raw.get(), word))
    }

    /// Sets a field.
    pub fn set_field<T: Serialize + ?Sized>(&mut self, name: &str, value: &T) {
        if let Ok(raw) = serde_json::value::to_raw_value(value) {
            self.fields.set(name, raw);
        }
    }

    /// Sets a field and returns the object.
    #[must_use]
    pub fn with_field<T: Serialize + ?Sized>(mut self, name: &str, value: &T) -> Self {
        self.set_field(name, value);
        self
    }

    /// Converts the whole object to a type with Kubernetes' JSON format, such as those of `k8s-openapi`.
    ///
    /// # Errors
    /// `Invalid` with the path.
    pub fn typed<T: DeserializeOwned>(&self) -> Result<T, ApiError> {
        let json = String::from_utf8(self.to_json()).unwrap_or_default();
        decode::from_str("", &json).map_err(|cause| self.invalid(cause))
    }

    /// Saves memory: the equal parts of this revision and an earlier one get the same allocations.
    pub fn share_with_previous(&mut self, previous: &Object) {
        self.metadata.share_with(&previous.metadata);
        self.fields.share_with(&previous.fields, usize::MAX);
    }

    /// As [`Object::share_with_previous`], for the object whose key precedes this one's. The pods of one owner and the events of
    /// one object have adjacent names, and much in common.
    pub fn share_with_neighbour(&mut self, neighbour: &Object) {
        self.metadata.share_with(&neighbour.metadata);
        self.fields.share_with(&neighbour.fields, MAX_NEIGHBOUR_BYTES);
    }

    fn invalid(&self, cause: Cause) -> ApiError {
        let message = format!("{} \"{}\" is invalid", self.kind, self.metadata.name);
        ApiError::invalid(message, vec![cause])
    }

    /// Returns the size in bytes that the state machine checks against its limits. Servers of all builds and processors must
    /// compute the same size, so a change of this formula needs a feature level.
    pub fn weight(&self) -> usize {
        let fields: usize = self
            .fields
            .iter()
            .map(|(name, raw)| 64 + name.len() + raw.get().len())
            .sum();
        let maps = self.metadata.labels.iter().chain(&self.metadata.annotations);
        let managers = &self.metadata.managed_fields;
        let managed: usize = managers
            .iter()
            .map(|entry| 128 + entry.manager.len() + entry.fields_v1.len())
            .sum();
        EMPTY_WEIGHT + managed + fields + maps.map(|(k, v)| 64 + k.len() + v.len()).sum::<usize>()
    }

    /// Returns the approximate size in memory, in bytes: the weight plus the metadata that the weight does not count.
    pub fn footprint(&self) -> usize {
        let meta = &self.metadata;
        let names = meta.name.len() + meta.generate_name.len() + meta.namespace.len() + meta.uid.len();
        let finalizers = meta.finalizers.iter().map(|name| 24 + name.len());
        let owners = meta.owner_references.iter();
        let owners = owners.map(|of| 104 + of.api_version.len() + of.kind.len() + of.name.len() + of.uid.len());
        let managers = meta.managed_fields.iter();
        let managers =
            managers.map(|entry| entry.api_version.len() + entry.fields_type.len() + entry.subresource.len());
        let lists: usize = finalizers.chain(owners).chain(managers).sum();
        self.weight() + self.api_version.len() + self.kind.len() + names + lists
    }
}

/// Checks that the text of an object is within [`MAX_OBJECT_BYTES`].
///
/// # Errors
/// `TooLarge`.
pub fn check_size(json: &[u8]) -> Result<(), ApiError> {
    if json.len() <= MAX_OBJECT_BYTES {
        return Ok(());
    }
    let message = format!(
        "the object has {} bytes, and {MAX_OBJECT_BYTES} are the limit",
        json.len()
    );
    Err(ApiError::new(Reason::TooLarge, message))
}

fn malformed(why: impl fmt::Display) -> ApiError {
    ApiError::bad_request(format!("the object is not valid JSON: {why}"))
}

/// The members of a JSON object, unparsed.
type Members<'a> = BTreeMap<String, &'a RawValue>;

/// Parses a member. Returns the type's default if it is absent or null.
fn member<'a, T: Deserialize<'a> + Default>(members: &Members<'a>, name: &str) -> Result<T, ApiError> {
    let text = members.get(name).copied().map_or("null", RawValue::get);
    let value: Option<T> = serde_json::from_str(text).map_err(|error| malformed(format!("{name}: {error}")))?;
    Ok(value.unwrap_or_default())
}

/// Compares the fields as JSON, not as text.
impl PartialEq for Object {
    fn eq(&self, other: &Self) -> bool {
        self.api_version == other.api_version
            && self.kind == other.kind
            && self.metadata == other.metadata
            && self.fields.same(&other.fields, |_| true)
    }
}

impl Serialize for Object {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(3 + self.fields.len()))?;
        map.serialize_entry("apiVersion", &self.api_version)?;
        map.serialize_entry("kind", &self.kind)?;
        map.serialize_entry("metadata", &self.metadata)?;
        // `status` is last, as in Kubernetes. All other fields are sorted by name.
        let others = self.fields.iter().filter(|(name, _)| *name != "status");
        others
            .chain(self.fields.get("status").map(|raw| ("status", raw)))
            .try_for_each(|(name, raw)| map.serialize_entry(name, raw))?;
        map.end()
    }
}

impl<'de> Deserialize<'de> for Object {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct ObjectVisitor;
        impl<'de> Visitor<'de> for ObjectVisitor {
            type Value = Object;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object with apiVersion, kind and metadata")
            }
            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Object, A::Error> {
                let mut object = Object::default();
                let mut fields: Vec<(Cow<'de, str>, Box<RawValue>)> = Vec::new();
                while let Some(Text(name)) = map.next_key::<Text<'de>>()? {
                    match &*name {
                        "apiVersion" => object.api_version = map.next_value()?,
                        "kind" => object.kind = map.next_value()?,
                        "metadata" => object.metadata = map.next_value::<Option<Meta>>()?.unwrap_or_default(),
                        _ => fields.push((name, map.next_value()?)),
                    }
                }
                object.fields = Fields::gathered(fields);
                Ok(object)
            }
        }
        deserializer.deserialize_map(ObjectVisitor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POD: &str = r#"{"apiVersion":"v1","kind":"Pod","metadata":{"name":"a","namespace":"default","labels":null,
        "resourceVersion":"7","managedFields":[{"manager":"x"}]},"status":{"phase":"Running"},"spec":{"nodeName":"n1"}}"#;

    #[test]
    fn reads_and_writes_what_kubernetes_does() {
        let pod = Object::from_json(POD.as_bytes()).unwrap();
        assert_eq!(pod.metadata.resource_version, 7);
        assert_eq!(pod.key().unwrap(), Key::new("pods", "default", "a"));
        let again = Object::from_json(&pod.to_json()).unwrap();
        assert_eq!(pod, again);
        assert!(
            String::from_utf8(pod.to_json())
                .unwrap()
                .ends_with(r#""status":{"phase":"Running"}}"#)
        );
    }

    #[test]
    fn names_revisions_and_times_may_have_escapes() {
        let plain = br#"{"metadata":{"resourceVersion":"7","creationTimestamp":"2026-03-01T12:00:00Z"},"spec":1}"#;
        let escaped = br#"{"m\u0065tadata":{"resourceVersion":"\u0037",
            "creationTimestamp":"2026-03-01T12:00:00\u005a"},"sp\u0065c":1}"#;
        let expected = Object::from_stored(plain).unwrap();
        assert_eq!(Object::from_stored(escaped).unwrap(), expected);
        assert_eq!(Object::from_json(escaped).unwrap(), expected);
    }

    #[test]
    fn weights_are_those_of_released_servers() {
        assert_eq!(Object::default().weight(), 344);
        let mut pod = Object::from_json(POD.as_bytes()).unwrap();
        assert_eq!(pod.weight(), 647);
        pod.metadata.labels.insert("a".to_owned(), "b".to_owned());
        pod.metadata.annotations.insert("c".to_owned(), "d".to_owned());
        pod.metadata.finalizers.push("x".repeat(10_000));
        assert_eq!(pod.weight(), 779);
        assert!(pod.footprint() > pod.to_json().len());
    }

    #[test]
    fn a_wrong_type_names_its_path() {
        let pod =
            Object::from_json(br#"{"apiVersion":"v1","kind":"Pod","metadata":{"name":"a"},"spec":{"nodeName":5}}"#);
        let error = pod
            .unwrap()
            .field::<k8s_openapi::api::core::v1::PodSpec>("spec")
            .unwrap_err();
        assert_eq!(error.causes[0].field, "spec.nodeName");
    }
}
