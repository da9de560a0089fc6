//! The fields of a kustomization file.
use super::directory::Directory;
use crate::{
    build_error::{Error, Result, refuse},
    manifest::{self, Manifest},
};
use sampan_api::kinds::nearest;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;

pub type Texts = BTreeMap<String, String>;

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct Kustomization {
    api_version: String,
    kind: String,
    resources: Vec<String>,
    bases: Vec<String>,
    pub namespace: String,
    pub name_prefix: String,
    pub name_suffix: String,
    pub labels: Vec<Label>,
    pub common_labels: Texts,
    pub common_annotations: Texts,
    pub images: Vec<Image>,
    pub replicas: Vec<Replica>,
    patches: Vec<Patch>,
    patches_strategic_merge: Vec<String>,
    patches_json6902: Vec<Patch>,
    pub config_map_generator: Vec<Generator>,
    pub secret_generator: Vec<Generator>,
    pub generator_options: GeneratorOptions,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct Label {
    pub pairs: Texts,
    pub include_selectors: bool,
    pub include_templates: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct Image {
    pub name: String,
    pub new_name: String,
    pub new_tag: String,
    pub tag_suffix: String,
    pub digest: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct Replica {
    pub name: String,
    pub count: i64,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct Patch {
    /// A file with the patch.
    pub path: String,
    /// The patch itself.
    pub patch: String,
    pub target: Option<Selector>,
}

/// The objects that a patch changes. An empty field matches all; the first five are regular expressions.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct Selector {
    pub group: String,
    pub version: String,
    pub kind: String,
    pub name: String,
    pub namespace: String,
    pub label_selector: String,
    pub annotation_selector: String,
}

/// A generated ConfigMap or Secret.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct Generator {
    pub name: String,
    pub namespace: String,
    /// `create`, `merge` or `replace`.
    pub behavior: String,
    /// `KEY=VALUE`.
    pub literals: Vec<String>,
    /// `FILE` or `KEY=FILE`.
    pub files: Vec<String>,
    /// Files with a `KEY=VALUE` on each line.
    pub envs: Vec<String>,
    /// The older form of `envs`.
    pub env: String,
    /// The type of a Secret.
    pub r#type: String,
    pub options: GeneratorOptions,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct GeneratorOptions {
    pub labels: Texts,
    pub annotations: Texts,
    pub disable_name_suffix_hash: bool,
    pub immutable: bool,
}

/// Fields that kustomize has and this module lacks, with the alternative for each.
const UNSUPPORTED: [(&str, &str); 15] = [
    ("components", "use bases, and patches here"),
    ("replacements", "use patches"),
    ("vars", "use patches"),
    (
        "helmCharts",
        "render the chart with `helm template`, and name the result in resources",
    ),
    (
        "helmGlobals",
        "render the chart with `helm template`, and name the result in resources",
    ),
    (
        "helmChartInflationGenerator",
        "render the chart with `helm template`, and name the result in resources",
    ),
    ("imageTags", "rename it to images"),
    ("generators", "plugins of kustomize are not run"),
    ("transformers", "plugins of kustomize are not run"),
    ("validators", "plugins of kustomize are not run"),
    ("configurations", "use patches"),
    ("crds", "custom resources are not supported"),
    ("openapi", "custom resources are not supported"),
    ("buildMetadata", "leave it out"),
    ("sortOptions", "leave it out"),
];

/// Supported fields, from which a correction for a typo is suggested.
const SUPPORTED: [&str; 19] = [
    "apiVersion",
    "kind",
    "metadata",
    "resources",
    "bases",
    "namespace",
    "namePrefix",
    "nameSuffix",
    "labels",
    "commonLabels",
    "commonAnnotations",
    "images",
    "replicas",
    "patches",
    "patchesStrategicMerge",
    "patchesJson6902",
    "configMapGenerator",
    "secretGenerator",
    "generatorOptions",
];

/// Fields whose values are maps of texts, in which an empty value is an empty text.
const TEXT_MAPS: [&str; 5] = ["commonLabels", "commonAnnotations", "pairs", "labels", "annotations"];

impl Kustomization {
    /// Reads the file of a directory. The second value is for the positions of fields.
    ///
    /// # Errors
    /// The first field that is malformed, unknown or not supported, with its position.
    pub fn read(directory: &Directory) -> Result<(Self, Manifest)> {
        let (file, shown) = directory.kustomization()?;
        let text = manifest::read_text(file, &shown)?;
        let mut documents = manifest::parse_file(&shown, &text)?;
        let source = match (documents.pop(), documents.is_empty()) {
            (Some(document), true) => Manifest::new(document, &shown),
            (None, _) => refuse!(Invalid, "{shown} is empty"),
            (Some(_), false) => refuse!(Invalid, "{shown}: expected one document, found several"),
        };
        check_fields(&source)?;

        let mut value = source.value.clone();
        // kustomize reads the metadata, too, but it has no effect.
        value.as_object_mut().and_then(|fields| fields.remove("metadata"));
        remove_nulls(&mut value);
        let read: Self = serde_path_to_error::deserialize(value).map_err(|error| {
            let remedy = if manifest::needs_quotes(&error.inner().to_string()) {
                ": put it in quotes"
            } else {
                ""
            };
            let field = error.path().to_string();
            Error::Invalid(format!("{}: {field}: {}{remedy}", source.place(&field), error.inner()))
        })?;

        match read.kind.as_str() {
            "" | "Kustomization" => {}
            kind => refuse!(
                Unsupported,
                "{}: {kind} is not supported: use a Kustomization",
                source.place("kind")
            ),
        }
        if !read.api_version.is_empty() && !read.api_version.starts_with("kustomize.config.k8s.io/") {
            let expected = "expected kustomize.config.k8s.io/v1beta1";
            refuse!(
                Invalid,
                "{}: {expected}, found {}",
                source.place("apiVersion"),
                read.api_version
            );
        }
        Ok((read, source))
    }

    /// Returns the files and directories with objects, each with its field.
    pub fn bases(&self) -> impl Iterator<Item = (String, &str)> {
        numbered("resources", &self.resources).chain(numbered("bases", &self.bases))
    }

    /// Returns the patches that come before objects are renamed, each with its field.
    pub fn early_patches(&self) -> Vec<(String, Patch)> {
        let merges = self.patches_strategic_merge.iter().enumerate().map(|(index, text)| {
            // A text of several lines is the patch itself.
            let is_patch = text.contains('\n');
            let patch = Patch {
                path: if is_patch { String::new() } else { text.clone() },
                patch: if is_patch { text.clone() } else { String::new() },
                target: None,
            };
            (format!("patchesStrategicMerge[{index}]"), patch)
        });
        merges.chain(with_fields("patches", &self.patches)).collect()
    }

    /// Returns the patches that come after objects are renamed, each with its field.
    pub fn late_patches(&self) -> Vec<(String, Patch)> {
        with_fields("patchesJson6902", &self.patches_json6902).collect()
    }
}

fn numbered<'a>(field: &'static str, names: &'a [String]) -> impl Iterator<Item = (String, &'a str)> {
    let names = names.iter().enumerate();
    names.map(move |(index, name)| (format!("{field}[{index}]"), name.as_str()))
}

fn with_fields(field: &'static str, patches: &[Patch]) -> impl Iterator<Item = (String, Patch)> {
    let patches = patches.iter().enumerate();
    patches.map(move |(index, patch)| (format!("{field}[{index}]"), patch.clone()))
}

/// Refuses fields at the top that are unknown or not supported.
fn check_fields(source: &Manifest) -> Result<()> {
    let Some(fields) = source.value.as_object() else {
        refuse!(
            Invalid,
            "{}: expected the fields of a kustomization, such as resources",
            source.place("")
        );
    };
    if let Some(name) = fields.keys().find(|name| !SUPPORTED.contains(&name.as_str())) {
        let place = source.place(name);
        if let Some((_, instead)) = UNSUPPORTED.iter().find(|(known, _)| known == name) {
            refuse!(Unsupported, "{place}: {name} is not supported: {instead}");
        }
        match nearest(name, SUPPORTED.into_iter()) {
            Some(near) => refuse!(Invalid, "{place}: unknown field \"{name}\": did you mean \"{near}\"?"),
            None => refuse!(Invalid, "{place}: unknown field \"{name}\""),
        }
    }
    Ok(())
}

/// Removes fields without a value, which kustomize reads as absent.
fn remove_nulls(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(remove_nulls),
        Value::Object(fields) => {
            for (name, value) in fields.iter_mut() {
                match value {
                    Value::Object(texts) if TEXT_MAPS.contains(&name.as_str()) => {
                        let empty = texts.values_mut().filter(|text| text.is_null());
                        empty.for_each(|text| *text = Value::String(String::new()));
                    }
                    value => remove_nulls(value),
                }
            }
            fields.retain(|_, value| !value.is_null());
        }
        _ => {}
    }
}
