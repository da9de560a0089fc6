//! Patches of a kustomization: strategic merge patches and JSON patches (RFC 6902).
use super::{
    directory::Directory,
    fields::ensure,
    kustomization::{Patch, Selector},
    resource::{Resource, Resources, or_default},
};
use crate::{
    build_error::{At, Error, Result, refuse},
    doc::{AnyObject, owned_texts},
    manifest::{self, Manifest},
};
use regex::Regex;
use sampan_api::{LabelSelector, views::ObjectMeta};
use sampan_patch::{Lists, json_patch, strategic};
use sampan_system::messages;
use serde_json::{Map, Value};

/// Applies patches in order. Each comes with its field in the kustomization.
///
/// # Errors
/// If a patch is malformed, or does not fit its objects.
pub fn run(
    patches: &[(String, Patch)],
    source: &Manifest,
    directory: &Directory,
    resources: &mut Resources,
) -> Result<()> {
    for (field, patch) in patches {
        let place = || source.place(field);
        let changes = read(patch, directory).at(place)?;
        apply(&changes, patch.target.as_ref(), &place(), resources).at(place)?;
    }
    if resources.all.iter().any(Resource::is_deleted) {
        resources.compact();
    }
    Ok(())
}

/// Reads the documents of a patch.
fn read(patch: &Patch, directory: &Directory) -> Result<Vec<Value>> {
    let documents = match (patch.path.as_str(), patch.patch.as_str()) {
        ("", "") => refuse!(Invalid, "a patch needs a path, or the patch itself"),
        ("", inline) => {
            manifest::parse(inline).map_err(|error| Error::Invalid(format!("in the patch, line {error}")))?
        }
        (path, "") => manifest::parse_file(path, &manifest::read_text(directory.open_file(path)?, path)?)?,
        _ => refuse!(Invalid, "a patch has either a path or the patch itself"),
    };
    if documents.is_empty() {
        refuse!(Invalid, "the patch is empty");
    }
    Ok(documents.into_iter().map(|document| document.value).collect())
}

fn apply(changes: &[Value], target: Option<&Selector>, place: &str, resources: &mut Resources) -> Result<()> {
    let Some(target) = target else {
        return changes.iter().try_for_each(|change| match change {
            Value::Array(_) => refuse!(Invalid, "a JSON patch needs a target"),
            change => merge(find(change, resources)?, change),
        });
    };
    let [change] = changes else {
        refuse!(Invalid, "a patch with a target has one document");
    };
    let matcher = Matcher::new(target)?;
    let mut found = if is_literal(&target.name) {
        resources.named(&target.name)
    } else {
        Vec::from_iter(0..resources.all.len())
    };
    found.retain(|position| matcher.matches(&resources.all[*position]));
    if found.is_empty() {
        messages::warn(&format!("{place}: the target matches no object"));
    }

    for position in found {
        match change {
            Value::Array(_) => edit(&mut resources.all[position], change)?,
            change => merge(&mut resources.all[position], change)?,
        }
        resources.note_names(position);
    }
    Ok(())
}

/// Reports whether an expression matches only its own text.
fn is_literal(pattern: &str) -> bool {
    !pattern.is_empty() && pattern.chars().all(|sign| sign.is_ascii_alphanumeric() || sign == '-')
}

/// Returns the object that a patch names.
fn find<'a>(patch: &Value, resources: &'a mut Resources) -> Result<&'a mut Resource> {
    let patch = AnyObject::new(patch);
    let kind = patch.kind();
    let name = patch.metadata().name();
    let namespace = or_default(patch.metadata().namespace());
    let is_meant = |resource: &Resource| {
        !resource.is_deleted()
            && resource.api_version() == patch.api_version()
            && resource.kind() == kind
            && resource.names().any(|known| known == (namespace, name))
    };

    let mut found = resources.named(name);
    found.retain(|position| is_meant(&resources.all[*position]));
    match found[..] {
        [position] => Ok(&mut resources.all[position]),
        [] => refuse!(
            Invalid,
            "the patch is for the {kind} \"{name}\", which is not in the kustomization"
        ),
        _ => refuse!(
            Invalid,
            "the patch is for the {kind} \"{name}\", and several objects have or had that name: set a target"
        ),
    }
}

/// Applies a strategic merge patch. The object keeps its kind and its name.
fn merge(resource: &mut Resource, patch: &Value) -> Result<()> {
    let before = &resource.manifest.value;
    let lists = sampan_api::kinds::of_manifest(resource.api_version(), resource.kind());
    let lists = lists.map_or(Lists::Keyed, Lists::of);
    let mut patched =
        strategic::overlay(lists, before.clone(), patch).map_err(|error| Error::Invalid(error.message))?;
    if patched.as_object().is_none_or(Map::is_empty) {
        resource.manifest.value = Value::Null;
        return Ok(());
    }

    for field in [AnyObject::API_VERSION, AnyObject::KIND] {
        patched[field] = before[field].clone();
    }
    if let Some(metadata) = ensure(&mut patched, &[AnyObject::METADATA]) {
        for field in [ObjectMeta::NAME.name, ObjectMeta::NAMESPACE.name] {
            match before[AnyObject::METADATA].get(field) {
                Some(value) => metadata.insert(field.to_owned(), value.clone()),
                None => metadata.remove(field),
            };
        }
    }
    resource.manifest.value = patched;
    Ok(())
}

/// Applies a JSON patch, which may rename the object.
fn edit(resource: &mut Resource, patch: &Value) -> Result<()> {
    resource.remember_name();
    let patched = json_patch::patch(&resource.manifest.value, patch.to_string().as_bytes());
    resource.manifest.value =
        patched.map_err(|error| Error::Invalid(format!("{} \"{}\": {error}", resource.kind(), resource.name())))?;
    Ok(())
}

/// A selector with its regular expressions.
struct Matcher {
    group: Option<Regex>,
    version: Option<Regex>,
    kind: Option<Regex>,
    name: Option<Regex>,
    namespace: Option<Regex>,
    labels: LabelSelector,
    annotations: LabelSelector,
}

impl Matcher {
    fn new(selector: &Selector) -> Result<Self> {
        let selector_of = |text: &str| LabelSelector::parse(text).map_err(|error| Error::Invalid(error.message));
        Ok(Matcher {
            group: expression(&selector.group)?,
            version: expression(&selector.version)?,
            kind: expression(&selector.kind)?,
            name: expression(&selector.name)?,
            namespace: expression(&selector.namespace)?,
            labels: selector_of(&selector.label_selector)?,
            annotations: selector_of(&selector.annotation_selector)?,
        })
    }

    fn matches(&self, resource: &Resource) -> bool {
        let is = |expression: &Option<Regex>, text: &str| expression.as_ref().is_none_or(|regex| regex.is_match(text));
        let (group, version) = resource
            .api_version()
            .split_once('/')
            .unwrap_or(("", resource.api_version()));
        let metadata = AnyObject::new(&resource.manifest.value).metadata();

        !resource.is_deleted()
            && is(&self.group, group)
            && is(&self.version, version)
            && is(&self.kind, resource.kind())
            && resource.names().any(|(_, name)| is(&self.name, name))
            && resource.names().any(|(namespace, _)| is(&self.namespace, namespace))
            && self.labels.matches(&owned_texts(metadata.labels()))
            && self.annotations.matches(&owned_texts(metadata.annotations()))
    }
}

/// Parses an expression for a whole text; `None` if it is empty, which matches everything.
fn expression(pattern: &str) -> Result<Option<Regex>> {
    if pattern.is_empty() {
        return Ok(None);
    }
    match Regex::new(&format!("^(?:{pattern})$")) {
        Ok(regex) => Ok(Some(regex)),
        Err(error) => refuse!(Invalid, "\"{pattern}\" is not a regular expression: {error}"),
    }
}
