//! The form in which a write passes defaults, validation and admission.
use sampan_api::{
    ApiError, Cause, Fields, KindInfo, Meta, Object, decode, definition, json, kinds,
    object::check_size,
    views::{self, ObjectMeta, View},
};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Map, Value, value::RawValue};
use std::{
    collections::BTreeMap,
    fmt::Display,
    mem,
    ops::Index,
    sync::{Arc, OnceLock},
};

/// Maximum nesting depth of JSON.
const MAX_DEPTH: usize = 100;

/// An object on its way to the log. A field is parsed when it is first read, and gets a new text only if it has changed, so all
/// steps of a write share one value. `document["spec"]` is null for an absent field.
#[derive(Clone, Debug, Default)]
pub struct Document {
    pub api_version: String,
    pub kind: String,
    pub metadata: Meta,
    fields: BTreeMap<String, Field>,
}

/// At least one of the two forms is set. If both are, they stand for the same JSON.
#[derive(Clone, Debug, Default)]
struct Field {
    raw: OnceLock<Arc<RawValue>>,
    value: OnceLock<Value>,
}

impl Field {
    fn new(raw: Option<Arc<RawValue>>, value: Option<Value>) -> Self {
        Field {
            raw: raw.map(OnceLock::from).unwrap_or_default(),
            value: value.map(OnceLock::from).unwrap_or_default(),
        }
    }

    fn value(&self) -> &Value {
        let parse = || serde_json::from_str(self.raw.get()?.get()).ok();
        self.value.get_or_init(|| parse().unwrap_or_default())
    }

    fn raw(&self) -> &RawValue {
        self.shared()
    }

    fn shared(&self) -> &Arc<RawValue> {
        self.raw.get_or_init(|| {
            serde_json::value::to_raw_value(&self.value.get())
                .unwrap_or_default()
                .into()
        })
    }

    fn equals(&self, other: &Field) -> bool {
        let texts = self.raw.get().zip(other.raw.get());
        texts.is_some_and(|(one, other)| one.get() == other.get()) || self.value() == other.value()
    }
}

impl Document {
    /// Parses the text of a request. Also returns the metadata as it was given, with its unknown fields.
    ///
    /// # Errors
    /// As [`check_depth`] and [`Object::from_json`].
    pub fn parse(json: &[u8]) -> Result<(Self, Value), ApiError> {
        check_depth(json)?;
        check_size(json)?;

        let why = match json::read(json).map(Self::split) {
            Ok(Some(parsed)) => return Ok(parsed),
            Ok(None) => "it is not an object".to_owned(),
            Err(error) => error.to_string(),
        };

        // The parser of objects names the position of a wrong type.
        Object::from_json(json)?;
        Err(ApiError::bad_request(format!("the object is not valid JSON: {why}")))
    }

    fn split(mut fields: Map<String, Value>) -> Option<(Self, Value)> {
        let mut name = |field| {
            fields
                .remove(field)
                .map_or(Some(String::new()), |name| String::deserialize(name).ok())
        };
        let api_version = name("apiVersion")?;
        let kind = name("kind")?;

        let mut given = fields.remove("metadata").unwrap_or_default();
        fill_blanks(&mut given);
        let metadata = Option::<Meta>::deserialize(&given).ok()?.unwrap_or_default();

        let fields = fields
            .into_iter()
            .map(|(name, value)| (name, Field::new(None, Some(value))));
        let document = Document {
            api_version,
            kind,
            metadata,
            fields: fields.collect(),
        };
        Some((document, given))
    }

    /// Converts a JSON value, such as the result of a patch.
    ///
    /// # Errors
    /// As [`Object::from_value`].
    pub fn from_value(mut value: Value) -> Result<Self, ApiError> {
        if let Some(metadata) = value.get_mut("metadata") {
            fill_blanks(metadata);
        }
        let mut document = Document::from(Object::from_value(&value)?);
        for (name, field) in &mut document.fields {
            field.value = value[name].take().into();
        }
        Ok(document)
    }

    /// Returns the whole object as a JSON value.
    pub fn to_value(&self) -> Value {
        let mut value =
            serde_json::json!({"apiVersion": self.api_version, "kind": self.kind, "metadata": self.metadata});
        self.iter().for_each(|(name, field)| value[name] = field.clone());
        value
    }

    /// Returns an object of the same kind, without metadata and fields.
    pub fn head(&self) -> Object {
        Object {
            api_version: self.api_version.clone(),
            kind: self.kind.clone(),
            ..Object::default()
        }
    }

    pub fn to_object(&self) -> Object {
        Object {
            metadata: self.metadata.clone(),
            fields: self.texts(),
            ..self.head()
        }
    }

    pub fn into_object(self) -> Object {
        let texts = self
            .fields
            .into_iter()
            .map(|(name, field)| (name, field.shared().clone()));
        Object {
            fields: Fields::gathered(texts.collect()),
            api_version: self.api_version,
            kind: self.kind,
            metadata: self.metadata,
        }
    }

    fn texts(&self) -> Fields {
        let texts = self
            .fields
            .iter()
            .map(|(name, field)| (name.clone(), field.shared().clone()));
        Fields::gathered(texts.collect())
    }

    /// Runs a step that takes a document on an object.
    pub fn edit<T>(object: &mut Object, step: impl FnOnce(&mut Document) -> T) -> T {
        let mut document = Document::from(mem::take(object));
        let result = step(&mut document);
        *object = document.into_object();
        result
    }

    /// Runs a step that takes an object. Fields whose text it does not change stay parsed.
    pub fn edit_object<T>(&mut self, step: impl FnOnce(&mut Object) -> T) -> T {
        let mut object = Object {
            metadata: mem::take(&mut self.metadata),
            fields: self.texts(),
            ..self.head()
        };
        let result = step(&mut object);

        for (name, old) in mem::replace(self, object.into()).fields {
            if let Some(field) = self.fields.get_mut(&name)
                && field.raw().get() == old.raw().get()
            {
                field.value = old.value;
            }
        }
        result
    }

    /// As [`Object::kind_info`].
    pub fn kind_info(&self) -> Result<&'static KindInfo, ApiError> {
        kinds::of_manifest(&self.api_version, &self.kind)
    }

    /// As [`Object::is_custom`].
    pub fn is_custom(&self) -> bool {
        definition::is_custom_kind(&self.api_version, &self.kind)
    }

    /// Checks that the object's text is within the limits of a request.
    ///
    /// # Errors
    /// `BadRequest` if it is too deep, else `TooLarge`.
    pub fn check_bounds(&self) -> Result<(), ApiError> {
        let json = self.to_object().to_json();
        check_depth(&json).and_then(|()| check_size(&json))
    }

    /// Returns the error of a document with one wrong field.
    pub fn invalid(&self, field: impl Display, message: impl Display) -> ApiError {
        let field = field.to_string();
        let message = message.to_string();
        invalid(&self.kind, &self.metadata, vec![Cause { field, message }])
    }

    /// Returns all fields but apiVersion, kind and metadata, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Value)> {
        self.fields.iter().map(|(name, field)| (name.as_str(), field.value()))
    }

    pub(crate) fn has_only(&self, name: &str) -> bool {
        self.fields.keys().all(|known| known == name)
    }

    pub(crate) fn contains(&self, name: &str) -> bool {
        self.fields.contains_key(name)
    }

    /// Returns the view of a top-level field, as in `document.get(Pod::SPEC)`. The metadata is not among them.
    pub fn get<'a, Kind: Copy, T: View<'a>>(&'a self, field: views::Field<Kind, T>) -> T {
        field.read(&self[field.name])
    }

    /// Returns the value at a path such as `spec.pool.name`.
    pub(crate) fn at(&self, path: &str) -> &Value {
        let mut names = path.split('.');
        let field = &self[names.next().unwrap_or_default()];
        names.fold(field, |value, name| &value[name])
    }

    /// Returns the text of a field.
    pub(crate) fn raw(&self, name: &str) -> Option<&RawValue> {
        self.fields.get(name).map(Field::raw)
    }

    /// Returns the text of a field that no step has parsed. The thousands of pods of a plan are admitted by their texts.
    pub(crate) fn unparsed(&self, name: &str) -> Option<&RawValue> {
        self.fields
            .get(name)
            .filter(|field| field.value.get().is_none())
            .map(Field::raw)
    }

    /// Returns false only if a field need not be parsed to know that it lacks a word.
    pub(crate) fn may_mention(&self, name: &str, word: &str) -> bool {
        self.unparsed(name)
            .map_or(self.contains(name), |raw| json::may_mention(raw.get(), word))
    }

    /// Deserialises a few parts of a field, without parsing the others. Returns the default if they have other types.
    pub(crate) fn parts<T: DeserializeOwned + Default>(&self, name: &str) -> T {
        match self.unparsed(name) {
            Some(raw) => decode::from_str(name, raw.get()).unwrap_or_default(),
            None => T::deserialize(&self[name]).unwrap_or_default(),
        }
    }

    /// Returns true if a field is equal as JSON in both documents.
    pub(crate) fn has_same(&self, other: &Document, name: &str) -> bool {
        match (self.fields.get(name), other.fields.get(name)) {
            (Some(one), Some(other)) => one.equals(other),
            (one, other) => one.is_none() && other.is_none(),
        }
    }

    /// Returns true if a field other than the status differs.
    pub(crate) fn differs_from(&self, other: &Document) -> bool {
        let mut names = self
            .fields
            .keys()
            .chain(other.fields.keys().filter(|name| !self.contains(name)));
        names.any(|name| name != "status" && !self.has_same(other, name))
    }

    pub fn set(&mut self, name: &str, value: impl Into<Value>) {
        self.fields
            .insert(name.to_owned(), Field::new(None, Some(value.into())));
    }

    pub(crate) fn set_raw(&mut self, name: &str, raw: Box<RawValue>) {
        self.fields.insert(name.to_owned(), Field::new(Some(raw.into()), None));
    }

    /// Changes a field, if it exists. `change` returns whether it has changed the value; if not, the text stays.
    pub(crate) fn update(&mut self, name: &str, change: impl FnOnce(&mut Value) -> bool) {
        let Some(field) = self.fields.get_mut(name) else { return };
        field.value();
        if field.value.get_mut().is_some_and(change) {
            field.raw.take();
        }
    }

    /// Sets a field of the spec, or removes it if the value is null.
    pub fn set_in_spec(&mut self, name: &str, value: Value) {
        let spec = &self["spec"];
        if spec[name] == value {
            return;
        }

        let mut spec = spec.as_object().cloned().unwrap_or_default();
        if value.is_null() {
            spec.remove(name);
        } else {
            spec.insert(name.to_owned(), value);
        }
        self.set("spec", spec);
    }

    /// Copies a field from another document, or removes it if that does not have it.
    pub fn take_from(&mut self, other: &Document, name: &str) {
        match other.fields.get(name) {
            Some(field) => self.fields.insert(name.to_owned(), field.clone()),
            None => self.fields.remove(name),
        };
    }

    pub fn remove(&mut self, name: &str) {
        self.fields.remove(name);
    }

    pub(crate) fn retain(&mut self, which: impl Fn(&str) -> bool) {
        self.fields.retain(|name, _| which(name));
    }
}

impl Index<&str> for Document {
    type Output = Value;

    fn index(&self, name: &str) -> &Value {
        self.fields.get(name).map_or(&Value::Null, Field::value)
    }
}

impl From<Object> for Document {
    fn from(object: Object) -> Self {
        let fields = object
            .fields
            .into_texts()
            .map(|(name, raw)| (name, Field::new(Some(raw), None)));
        Document {
            api_version: object.api_version,
            kind: object.kind,
            metadata: object.metadata,
            fields: fields.collect(),
        }
    }
}

impl From<&Object> for Document {
    fn from(object: &Object) -> Self {
        object.clone().into()
    }
}

/// Returns the error of an object that is invalid for these causes.
pub(crate) fn invalid(kind: &str, metadata: &Meta, causes: Vec<Cause>) -> ApiError {
    let name = Some(&metadata.name).filter(|name| !name.is_empty());
    ApiError::invalid(
        format!("{kind} \"{}\" is invalid", name.unwrap_or(&metadata.generate_name)),
        causes,
    )
}

/// Checks the nesting depth, so that every parser can read the JSON.
///
/// # Errors
/// `BadRequest` if it is too deep.
pub fn check_depth(json: &[u8]) -> Result<(), ApiError> {
    // Most manifests have fewer brackets than that in total.
    if opening_brackets(json) <= MAX_DEPTH {
        return Ok(());
    }

    let mut depth = 0_usize;
    let mut in_text = false;
    let mut escaped = false;
    for byte in json {
        match byte {
            _ if escaped => escaped = false,
            b'\\' if in_text => escaped = true,
            b'"' => in_text = !in_text,
            b'{' | b'[' if !in_text => depth += 1,
            b'}' | b']' if !in_text => depth = depth.saturating_sub(1),
            _ => {}
        }
        if depth > MAX_DEPTH {
            return Err(ApiError::bad_request(format!(
                "the JSON is nested more than {MAX_DEPTH} deep"
            )));
        }
    }
    Ok(())
}

/// Counts `{` and `[`, also those in texts. That is fast: they differ in one bit, and summing bytes is vectorised.
fn opening_brackets(json: &[u8]) -> usize {
    let in_chunk = |chunk: &[u8]| chunk.iter().map(|byte| u8::from(byte | 0x20 == b'{')).sum::<u8>();
    json.chunks(128).map(|chunk| usize::from(in_chunk(chunk))).sum()
}

/// Go reads the null of a label or annotation without a value in YAML as an empty text.
fn fill_blanks(metadata: &mut Value) {
    for name in [ObjectMeta::LABELS.name, ObjectMeta::ANNOTATIONS.name] {
        let values = metadata
            .get_mut(name)
            .and_then(Value::as_object_mut)
            .into_iter()
            .flatten();
        values
            .filter(|(_, value)| value.is_null())
            .for_each(|(_, value)| *value = "".into());
    }
}
