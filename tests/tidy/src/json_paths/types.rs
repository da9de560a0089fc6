//! The types and fields that the repository declares: the schemas of the built-in kinds, Kubernetes' Go types, and the
//! CustomResourceDefinitions that the binary carries.
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

/// The types that a value can have, as the schemas write them: `Name`, `[Item]` or `{Item}`.
pub type Candidates = BTreeSet<String>;

type Fields = BTreeMap<String, Candidates>;

/// Types with the same name count as one, which has the fields of all.
#[derive(Default)]
pub struct Types {
    by_name: BTreeMap<String, Fields>,
    /// The fields of all types.
    all: Fields,
}

impl Types {
    /// Reads the declarations among the files of the repository.
    ///
    /// # Errors
    /// If a definition is not valid YAML.
    pub fn read(root: &Path, files: &[(PathBuf, String)]) -> Result<Self, serde_saphyr::Error> {
        let (mut types, kernel) = (Types::default(), root.join("kernel"));
        for (path, text) in files.iter().filter(|(path, _)| path.starts_with(&kernel)) {
            match path.file_name().and_then(|name| name.to_str()) {
                Some("schema.txt" | "meta.txt" | "volumes.txt") => types.add_table(text, 0),
                Some("messages.txt") => types.add_table(text, 1),
                Some("definitions.yaml") => {
                    for definition in text.split("\n---\n") {
                        let spec = &serde_saphyr::from_str::<Value>(definition)?["spec"];
                        let kind = spec["names"]["kind"].as_str().unwrap_or_default();
                        types.add_open_api(kind, &spec["versions"][0]["schema"]["openAPIV3Schema"]);
                    }
                }
                _ => {}
            }
        }
        Ok(types)
    }

    /// Adds a table with a line for each type and an indented one for each field, whose name follows `skipped` words.
    fn add_table(&mut self, table: &str, skipped: usize) {
        let (mut of, mut embedded) = ("", Vec::new());
        for line in table.lines() {
            if !line.starts_with(' ') {
                of = line.split([':', ' ']).next().unwrap_or_default();
                continue;
            }
            let mut words = line.split_whitespace().skip(skipped);
            match words.next().zip(words.next().map(without_package)) {
                Some(("-", inner)) => embedded.push((of, inner)),
                Some((name, value)) => self.add(of, name.trim_end_matches('!'), value),
                None => {}
            }
        }
        for (of, inner) in embedded {
            for (name, values) in self.by_name.get(&inner).cloned().unwrap_or_default() {
                values.into_iter().for_each(|value| self.add(of, &name, value));
            }
        }
    }

    /// Adds the types of an OpenAPI schema, which are named after their paths, and returns its own.
    fn add_open_api(&mut self, path: &str, schema: &Value) -> String {
        if schema["items"].is_object() {
            return format!("[{}]", self.add_open_api(path, &schema["items"]));
        }
        if schema["additionalProperties"].is_object() {
            return format!("{{{}}}", self.add_open_api(path, &schema["additionalProperties"]));
        }
        for (name, property) in schema["properties"].as_object().into_iter().flatten() {
            let value = self.add_open_api(&format!("{path}.{name}"), property);
            self.add(path, name, value);
        }
        path.to_owned()
    }

    fn add(&mut self, of: &str, name: &str, value: String) {
        for fields in [self.by_name.entry(of.to_owned()).or_default(), &mut self.all] {
            fields.entry(name.to_owned()).or_default().insert(value.clone());
        }
    }

    /// Returns the fields of each candidate that has some. `None` stands for any type.
    fn fields(&self, within: Option<&Candidates>) -> Vec<&Fields> {
        match within {
            Some(within) => within.iter().filter_map(|of| self.by_name.get(of)).collect(),
            None => vec![&self.all],
        }
    }

    pub(super) fn names(&self, within: Option<&Candidates>) -> Vec<&str> {
        let names = self.fields(within).into_iter().flat_map(Fields::keys);
        names.map(String::as_str).collect()
    }

    /// Returns the types of a field, or `None` if no candidate has it. A name counts as the key of a map only if no candidate
    /// has fields: the `selector` of a Service must not hide a mistake in that of a Deployment.
    pub(super) fn field(&self, within: Option<&Candidates>, name: &str) -> Option<Candidates> {
        let fields = self.fields(within);
        let found: Candidates = if fields.is_empty() {
            within?.iter().filter_map(|of| inner(of, '{')).collect()
        } else {
            let values = fields.iter().filter_map(|fields| fields.get(name));
            values.flatten().cloned().collect()
        };
        (!found.is_empty()).then_some(found)
    }

    /// Returns the types of the items of lists and maps, or `None` if the index may also be the name of a field.
    pub(super) fn items(&self, within: &Candidates) -> Option<Candidates> {
        let found = Candidates::from_iter(within.iter().filter_map(|of| inner(of, '[').or_else(|| inner(of, '{'))));
        (!found.is_empty() && self.fields(Some(within)).is_empty()).then_some(found)
    }
}

fn inner(of: &str, open: char) -> Option<String> {
    Some(of.strip_prefix(open)?.strip_suffix([']', '}'])?.to_owned())
}

/// Turns `[meta.k8s.io/v1.Condition]` into `[Condition]`.
fn without_package(value: &str) -> String {
    let (open, rest) = value.split_at(value.find(char::is_alphabetic).unwrap_or_default());
    [open, rest.rsplit('.').next().unwrap_or_default()].concat()
}
