//! `configMapGenerator` and `secretGenerator`: objects made of literals and files.
use super::{
    directory::Directory,
    kustomization::{Generator, GeneratorOptions, Kustomization, Texts},
    resource::{Resource, Resources},
};
use crate::{
    build_error::{At, Error, Result, refuse, unreadable},
    doc::AnyObject,
    manifest::Manifest,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use sampan_api::{
    MAX_OBJECT_BYTES,
    views::{ConfigMap, ObjectMeta, Secret},
};
use serde_json::{Map, Value, json};
use std::{collections::BTreeMap, io::Read};

/// Data by key.
type Data = BTreeMap<String, Vec<u8>>;

/// Adds the generated objects, or merges them with those of the bases.
///
/// # Errors
/// If a source cannot be read, or a key is invalid or used twice.
pub fn run(
    kustomization: &Kustomization,
    source: &Manifest,
    directory: &Directory,
    resources: &mut Resources,
) -> Result<()> {
    let all = [
        ("configMapGenerator", "ConfigMap", &kustomization.config_map_generator),
        ("secretGenerator", "Secret", &kustomization.secret_generator),
    ];
    for (field, kind, generators) in all {
        for (index, generator) in generators.iter().enumerate() {
            let field = format!("{field}[{index}]");
            let place = || source.place(&field);
            let options = options(&generator.options, &kustomization.generator_options);
            let value = object(kind, generator, &options, directory).at(place)?;
            let mut resource = Resource::new(source.made_of(&field, value));
            resource.needs_hash = !options.disable_name_suffix_hash;
            add(resource, &generator.behavior, resources).at(place)?;
        }
    }
    Ok(())
}

/// Returns a generator's own options, completed with those for all generators.
fn options(own: &GeneratorOptions, global: &GeneratorOptions) -> GeneratorOptions {
    let complete = |own: &Texts, global: &Texts| {
        let mut all = global.clone();
        all.extend(own.clone());
        all
    };
    GeneratorOptions {
        labels: complete(&own.labels, &global.labels),
        annotations: complete(&own.annotations, &global.annotations),
        disable_name_suffix_hash: own.disable_name_suffix_hash || global.disable_name_suffix_hash,
        immutable: own.immutable || global.immutable,
    }
}

fn object(kind: &str, generator: &Generator, options: &GeneratorOptions, directory: &Directory) -> Result<Value> {
    if generator.name.is_empty() {
        refuse!(Invalid, "name is not set");
    }

    let mut metadata = json!({"name": generator.name});
    if !generator.namespace.is_empty() {
        metadata[ObjectMeta::NAMESPACE] = generator.namespace.clone().into();
    }
    for (field, texts) in [
        (ObjectMeta::LABELS, &options.labels),
        (ObjectMeta::ANNOTATIONS, &options.annotations),
    ] {
        if !texts.is_empty() {
            metadata[field] = json!(texts);
        }
    }
    let mut object = json!({"apiVersion": "v1", "kind": kind, "metadata": metadata});

    let mut texts = Map::new();
    let mut binary = Map::new();
    for (key, bytes) in gather(generator, directory)? {
        match String::from_utf8(bytes) {
            Ok(text) if kind == "ConfigMap" => texts.insert(key, text.into()),
            Ok(text) => binary.insert(key, STANDARD.encode(text).into()),
            Err(error) => binary.insert(key, STANDARD.encode(error.as_bytes()).into()),
        };
    }

    match kind {
        "ConfigMap" if !generator.r#type.is_empty() => refuse!(Invalid, "a ConfigMap has no type"),
        "ConfigMap" => {
            for (field, data) in [(ConfigMap::DATA, texts), (ConfigMap::BINARY_DATA, binary)] {
                if !data.is_empty() {
                    object[field] = data.into();
                }
            }
        }
        _ => {
            let named = Some(generator.r#type.as_str()).filter(|name| !name.is_empty());
            object[Secret::TYPE] = named.unwrap_or("Opaque").into();
            object[Secret::DATA] = binary.into();
        }
    }
    if options.immutable {
        object[ConfigMap::IMMUTABLE] = true.into();
    }
    Ok(object)
}

/// Reads the data of all sources.
fn gather(generator: &Generator, directory: &Directory) -> Result<Data> {
    let mut data = Data::new();

    let envs = generator
        .envs
        .iter()
        .chain(Some(&generator.env).filter(|env| !env.is_empty()));
    for name in envs {
        let bytes = read(name, directory)?;
        let text = crate::manifest::decode_lines(&bytes).map_err(|error| Error::Invalid(format!("{name}:{error}")))?;
        let lines = text.lines().map(str::trim_start);
        for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let (key, value) = line.split_once('=').unwrap_or((line, ""));
            insert(key, value.as_bytes().to_vec(), &mut data).at(|| format!("in {name}"))?;
        }
    }

    for (index, literal) in generator.literals.iter().enumerate() {
        // The text is not repeated: it may be a password.
        let Some((key, value)) = literal.split_once('=') else {
            refuse!(Invalid, "literals[{index}] has no key: expected KEY=VALUE");
        };
        insert(key, unquoted(value).as_bytes().to_vec(), &mut data)?;
    }

    for file in &generator.files {
        let (key, path) = match file.split_once('=') {
            Some((key, path)) if !path.contains('=') => (key, path),
            Some(_) => refuse!(Invalid, "\"{file}\" is not FILE or KEY=FILE"),
            None => (file.rsplit('/').next().unwrap_or(file), file.as_str()),
        };
        insert(key, read(path, directory)?, &mut data)?;
    }
    Ok(data)
}

/// Removes the quotes around a literal.
fn unquoted(value: &str) -> &str {
    let inner = ['"', '\'']
        .into_iter()
        .find_map(|quote| value.strip_prefix(quote)?.strip_suffix(quote));
    inner.unwrap_or(value)
}

fn insert(key: &str, bytes: Vec<u8>, data: &mut Data) -> Result<()> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    if key.is_empty() || key.len() > 253 || !key.chars().all(is_plain) {
        refuse!(
            Invalid,
            "\"{key}\" is not a valid key: it must have at most 253 letters, digits, '-', '_' and '.'"
        );
    }
    match data.insert(key.to_owned(), bytes) {
        Some(_) => refuse!(Invalid, "the key \"{key}\" is there twice"),
        None => Ok(()),
    }
}

fn read(name: &str, directory: &Directory) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let file = directory.open_file(name)?;
    file.take(MAX_OBJECT_BYTES as u64 + 1)
        .read_to_end(&mut bytes)
        .map_err(unreadable(name))?;
    if bytes.len() > MAX_OBJECT_BYTES {
        refuse!(
            Invalid,
            "{name} is larger than {MAX_OBJECT_BYTES} bytes, the limit for objects"
        );
    }
    Ok(bytes)
}

/// Adds a generated object, or merges it with the one of that name.
fn add(mut resource: Resource, behavior: &str, resources: &mut Resources) -> Result<()> {
    let merges = match behavior {
        "" | "create" | "unspecified" => return resources.add(resource),
        "merge" => true,
        "replace" => false,
        other => refuse!(
            Invalid,
            "the behavior \"{other}\" is not one of create, merge and replace"
        ),
    };
    let is_meant = |known: &Resource| {
        let name = (resource.namespace(), resource.name());
        known.kind() == resource.kind() && known.names().any(|known| known == name)
    };
    let mut found = resources.named(resource.name());
    found.retain(|position| is_meant(&resources.all[*position]));
    let [position] = found[..] else {
        refuse!(
            Invalid,
            "there is not one {} \"{}\" to {behavior}",
            resource.kind(),
            resource.name()
        );
    };

    let old = &mut resources.all[position];
    let before = &old.manifest.value;
    let next = &mut resource.manifest.value;
    let mut metadata = before[AnyObject::METADATA].clone();
    for field in [ObjectMeta::LABELS, ObjectMeta::ANNOTATIONS] {
        let both = merged(&before[AnyObject::METADATA][field], &next[AnyObject::METADATA][field]);
        if !both.is_empty() {
            metadata[field] = both.into();
        }
    }
    next[AnyObject::METADATA] = metadata;

    for field in [ConfigMap::DATA, ConfigMap::BINARY_DATA] {
        let both = merged(&before[field], &next[field]);
        if merges && !both.is_empty() {
            next[field] = both.into();
        }
    }
    old.manifest.value = resource.manifest.value;
    old.needs_hash = resource.needs_hash;
    Ok(())
}

/// Returns the entries of both maps; those of the second win.
fn merged(before: &Value, next: &Value) -> Map<String, Value> {
    let mut both = before.as_object().cloned().unwrap_or_default();
    both.extend(next.as_object().cloned().unwrap_or_default());
    both
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_quotes_on_both_sides_are_removed() {
        assert_eq!(unquoted("\"a b\""), "a b");
        assert_eq!(unquoted("'a\""), "'a\"");
        assert_eq!(unquoted("\""), "\"");
        assert_eq!(unquoted("a"), "a");
    }
}
