//! Pruning and defaulting: removes the fields that a schema lacks, and sets the missing ones that have a default.
use super::{RESOURCE_FIELDS, SchemaNode, content};
use sampan_api::{ApiError, Fields, MAX_OBJECT_BYTES, Object, Reason, json::FieldValue};
use sampan_kinds::schema::{Path, Schema};
use serde_json::{Map, Value};

/// Limit of the reported unknown fields.
const MAX_UNKNOWN: usize = 100;

impl SchemaNode {
    /// Removes the unknown fields of an object, and returns their paths.
    ///
    /// # Errors
    /// `BadRequest` if a field cannot be parsed.
    pub fn prune(&self, object: &mut Object) -> Result<Vec<String>, ApiError> {
        let mut value = content(object)?;
        let mut unknown = Vec::new();
        self.prune_value(&mut value, Path::Root, false, &mut unknown);
        if !unknown.is_empty() {
            set_content(object, &value);
        }
        Ok(unknown)
    }

    /// Prunes and defaults an object.
    ///
    /// # Errors
    /// `TooLarge` if the defaults exceed the limit of an object.
    pub fn complete(&self, object: &mut Object) -> Result<(), ApiError> {
        let mut value = content(object)?;
        let mut room = MAX_OBJECT_BYTES;
        self.prune_value(&mut value, Path::Root, false, &mut Vec::new());
        if self.set_defaults(&mut value, &mut room).is_none() {
            let kind = &object.kind;
            let name = &object.metadata.name;
            let message = format!("the defaults of {kind} \"{name}\" take more than {MAX_OBJECT_BYTES} bytes");
            return Err(ApiError::new(Reason::TooLarge, message));
        }
        set_content(object, &value);
        Ok(())
    }

    /// `is_kept` is true for the items of a list that preserves unknown fields.
    pub(super) fn prune_value(&self, value: &mut Value, path: Path<'_>, is_kept: bool, unknown: &mut Vec<String>) {
        let preserves = self.preserves || is_kept;
        match (value, &self.items) {
            (Value::Object(fields), _) => fields.retain(|name, value| {
                let path = path.field(name);
                if self.is_resource && RESOURCE_FIELDS.contains(&name.as_str()) {
                    if let ("metadata", Value::Object(metadata)) = (name.as_str(), value) {
                        prune_metadata(metadata, path, unknown);
                    }
                    return true;
                }
                match self.field(name) {
                    Some(field) => field.prune_value(value, path, false, unknown),
                    None if preserves => {}
                    None => return note(path, unknown),
                }
                true
            }),
            (Value::Array(items), Some(schema)) => {
                for (at, item) in items.iter_mut().enumerate() {
                    schema.prune_value(item, path.item(at), preserves, unknown);
                }
            }
            // Values of `additionalProperties: true` have no schema at any depth.
            (Value::Array(items), None) if self.of.is_empty() && !preserves => {
                for (at, item) in items.iter_mut().enumerate() {
                    self.prune_value(item, path.item(at), false, unknown);
                }
            }
            _ => {}
        }
    }

    /// Sets the defaults, and removes the nulls that the schema does not allow. `None` if they need more than `room` bytes.
    pub(super) fn set_defaults(&self, value: &mut Value, room: &mut usize) -> Option<()> {
        if let (true, Some((default, bytes))) = (value.is_null() && !self.is_nullable, &self.default) {
            *room = room.checked_sub(*bytes)?;
            value.clone_from(default);
        }
        match (value, &self.items) {
            (Value::Object(fields), _) => {
                for (name, property) in self.defaulted.iter().map(|at| &self.properties[*at]) {
                    if let Some((default, bytes)) = property.default.as_ref().filter(|_| !fields.contains_key(name)) {
                        *room = room.checked_sub(name.len() + bytes)?;
                        fields.insert(name.clone(), default.clone());
                    }
                }
                for (name, value) in fields.iter_mut() {
                    self.field(name)
                        .map_or(Some(()), |field| field.set_defaults(value, room))?;
                }
                fields.retain(|name, value| !value.is_null() || self.field(name).is_none_or(|field| field.is_nullable));
                Some(())
            }
            (Value::Array(items), Some(schema)) => {
                items.iter_mut().try_for_each(|item| schema.set_defaults(item, room))
            }
            _ => Some(()),
        }
    }
}

/// Notes an unknown field. Returns false, since it is not kept.
fn note(path: Path<'_>, unknown: &mut Vec<String>) -> bool {
    if unknown.len() < MAX_UNKNOWN {
        unknown.push(path.to_string());
    }
    false
}

fn prune_metadata(metadata: &mut Map<String, Value>, path: Path<'_>, unknown: &mut Vec<String>) {
    if let Some(of) = Schema::get().types().iter().find(|of| of.name == "ObjectMeta") {
        metadata.retain(|name, _| of.field(name).is_some() || note(path.field(name), unknown));
    }
}

/// Sets all fields of an object but apiVersion, kind and metadata.
fn set_content(object: &mut Object, content: &Value) {
    let fields = content
        .entries()
        .filter(|(name, _)| !RESOURCE_FIELDS.contains(&name.as_str()));
    let raw = fields.filter_map(|(name, value)| Some((name.clone(), serde_json::value::to_raw_value(value).ok()?)));
    object.fields = Fields::gathered(raw.collect());
}
