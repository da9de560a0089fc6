//! Server-side apply. In a plugin the kernel computes the write, and in native tests an approximation does.
use super::{Plan, Snapshot};
use serde_json::Value;

impl Plan {
    /// Brings an object to the state of a manifest, as server-side apply does. The object is created if it is missing. Fields
    /// that an earlier manifest had and this one lacks are removed, and the fields of others stay. Nothing is written if the
    /// object is as the manifest says. A field that is null counts as absent. The controller needs the grants to read and to
    /// write the resource.
    ///
    /// ```
    /// use sampan_sdk::{controller::{FakeSnapshot, Key, Plan, Snapshot}, serde_json::json};
    ///
    /// let mut snapshot = FakeSnapshot::default();
    /// let mut writes = Vec::new();
    /// for data in [json!({"a": "1", "b": "2"}), json!({"a": "3"}), json!({"a": "3"})] {
    ///     let metadata = json!({"namespace": "shop", "name": "settings"});
    ///     let mut plan = Plan::default();
    ///     plan.apply(&snapshot, json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data}))?;
    ///     snapshot.apply(&plan);
    ///     writes.push(plan.writes.len());
    /// }
    /// assert_eq!(writes, [1, 1, 0]);
    /// assert_eq!(snapshot.get(&Key::new("configmaps", "shop", "settings")).unwrap().json["data"], json!({"a": "3"}));
    /// # Ok::<(), String>(())
    /// ```
    ///
    /// # Errors
    /// If the manifest is invalid, or if it names a controlling owner that the existing object does not have.
    pub fn apply(&mut self, snapshot: &dyn Snapshot, mut manifest: Value) -> Result<(), String> {
        drop_nulls(&mut manifest);
        let Some(write) = write_of(snapshot, &manifest)? else {
            return Ok(());
        };
        if self.writes.iter().any(|earlier| earlier.key == write.key) {
            let super::Key { resource, name, .. } = write.key;
            return Err(format!(
                "the plan writes {resource}/{name} already: apply one manifest for it, before any patch"
            ));
        }
        self.writes.push(write);
        Ok(())
    }
}

fn drop_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| !field.is_null());
            fields.values_mut().for_each(drop_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(drop_nulls),
        _ => {}
    }
}

/// Asks the kernel, which has the snapshot of the call.
#[cfg(target_arch = "wasm32")]
fn write_of(_: &dyn Snapshot, manifest: &Value) -> Result<Option<super::Write>, String> {
    use super::{Key, Operation, bindings::sampan::controller::types, bindings_03::sampan::controller0_3_0::planning};
    let Some(write) = planning::apply(&manifest.to_string())? else {
        return Ok(None);
    };
    let parse = |json: &str| serde_json::from_str(json).map_err(|error| error.to_string());
    Ok(Some(super::Write {
        key: Key::new(&write.key.resource, &write.key.namespace, &write.key.name),
        operation: match &write.operation {
            types::Operation::Create(json) => Operation::Create(parse(json)?),
            types::Operation::Patch(json) => Operation::Patch(parse(json)?),
            _ => return Err("the kernel has answered an apply with another write".to_owned()),
        },
        expect: write.expect.unwrap_or_default(),
    }))
}

#[cfg(not(target_arch = "wasm32"))]
use approximation::write_of;

/// An apply without schemas: it replaces lists as a whole, fills in no defaults, and knows no other managers.
#[cfg(not(target_arch = "wasm32"))]
mod approximation {
    use crate::{
        controller::{Key, Plan, Snapshot, Write},
        metadata_of,
    };
    use base64::prelude::{BASE64_STANDARD, Engine};
    use object_views::{AnyObject, ObjectMeta, OwnerReference, Secret};
    use serde_json::{Map, Value, json};

    /// Built-in kinds without namespaces that operators create.
    const CLUSTER_SCOPED: [&str; 5] = [
        "Namespace",
        "ClusterRole",
        "ClusterRoleBinding",
        "PersistentVolume",
        "StorageClass",
    ];

    pub fn write_of(snapshot: &dyn Snapshot, manifest: &Value) -> Result<Option<Write>, String> {
        let key = key_of(manifest)?;
        let mut manifest = manifest.clone();
        encode_string_data(&mut manifest);
        manifest[AnyObject::METADATA][ObjectMeta::NAMESPACE] = key.namespace.as_str().into();
        let managed = json!([{ "fields": field_names(&manifest) }]);

        let mut plan = Plan::default();
        let Some(stored) = snapshot.get(&key) else {
            manifest[AnyObject::METADATA][ObjectMeta::MANAGED_FIELDS] = managed;
            plan.create(&key.resource, &key.namespace, manifest);
            return Ok(plan.writes.pop());
        };

        let is_other = |owner: OwnerReference<'_>| {
            owner.controller() == Some(true) && owner.json()[OwnerReference::UID].as_str() != stored.controller()
        };
        if metadata_of(&manifest).owner_references().iter().any(is_other) {
            return Err(format!(
                "{}/{} exists, and does not belong to this owner",
                key.resource, key.name
            ));
        }

        remove_dropped(&mut manifest, &stored.metadata().managed_fields()[0]["fields"]);
        manifest[AnyObject::METADATA][ObjectMeta::MANAGED_FIELDS] = managed;
        plan.patch(&stored, manifest);
        Ok(plan.writes.pop())
    }

    fn encode_string_data(manifest: &mut Value) {
        let texts = manifest
            .as_object_mut()
            .and_then(|fields| fields.remove(Secret::STRING_DATA.name));
        for (name, text) in texts.iter().filter_map(Value::as_object).flatten() {
            manifest[Secret::DATA][name] = BASE64_STANDARD.encode(text.as_str().unwrap_or_default()).into();
        }
    }

    fn key_of(manifest: &Value) -> Result<Key, String> {
        let text = |path: &str| {
            let found = manifest.pointer(path).and_then(Value::as_str);
            found.ok_or_else(|| format!("the manifest has no {}", path[1..].replace('/', ".")))
        };
        let kind = text("/kind")?;
        let group = text("/apiVersion")?.split_once('/');
        let plural = resource_name::plural(kind);
        let resource = group.map_or(plural.clone(), |(group, _)| format!("{plural}.{group}"));
        let namespace = if CLUSTER_SCOPED.contains(&kind) {
            ""
        } else {
            metadata_of(manifest).namespace()
        };
        Ok(Key::new(&resource, namespace, text("/metadata/name")?))
    }

    /// Returns the tree of a value's field names.
    fn field_names(value: &Value) -> Value {
        let fields = value.as_object().into_iter().flatten();
        Value::Object(
            fields
                .map(|(name, field)| (name.clone(), field_names(field)))
                .collect::<Map<_, _>>(),
        )
    }

    /// Makes a manifest the merge patch that also removes the fields which only the earlier manifest had.
    fn remove_dropped(manifest: &mut Value, earlier: &Value) {
        let (Value::Object(fields), Value::Object(earlier)) = (manifest, earlier) else {
            return;
        };
        for (name, earlier) in earlier {
            remove_dropped(fields.entry(name).or_insert(Value::Null), earlier);
        }
    }
}
