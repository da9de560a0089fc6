//! The output formats of `-o`.
use super::template::Template;
use crate::Table;
use anyhow::{Context, Result, anyhow, bail};
use sampan_manifests::{doc::Doc, json::pretty, yaml};
use sampan_printers::jsonpath;
use serde_json::{Value, json};

/// An output format.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Format {
    #[default]
    Table,
    Wide,
    Yaml,
    Json,
    Name,
    /// A JSONPath or Go template.
    Template(Template),
    /// Header and path of each column.
    Columns(Vec<(String, jsonpath::Path)>),
}

const KNOWN: &str = "wide, yaml, json, name, jsonpath=…, jsonpath-file=…, go-template=…, go-template-file=…, \
                     custom-columns=…, custom-columns-file=…";

/// Maximum size of a file with a template or columns. Bytes.
const MAX_FILE: u64 = 1 << 20;

impl Format {
    /// Parses the value of `-o`.
    ///
    /// # Errors
    /// If the format is unknown, or its template is invalid.
    pub fn parse(text: &str) -> Result<Self> {
        let (name, argument) = text
            .split_once('=')
            .map_or((text, None), |(name, argument)| (name, Some(argument)));
        if argument.is_some() && ["wide", "yaml", "json", "name"].contains(&name) {
            bail!("-o {name} takes no value");
        }

        let argument = || {
            argument
                .filter(|a| !a.is_empty())
                .with_context(|| format!("-o {name} needs a value: -o {name}=…"))
        };

        Ok(match name {
            "wide" => Format::Wide,
            "yaml" => Format::Yaml,
            "json" => Format::Json,
            "name" => Format::Name,
            "jsonpath" => Format::json_path(argument()?)?,
            "jsonpath-file" => Format::json_path(read(argument()?)?.trim_end_matches('\n'))?,
            "go-template" | "template" => Format::go_template(argument()?)?,
            "go-template-file" | "templatefile" => Format::go_template(&read(argument()?)?)?,
            "custom-columns" => Format::Columns(columns(argument()?)?),
            "custom-columns-file" => Format::Columns(columns_of_file(&read(argument()?)?)?),
            _ => match sampan_api::kinds::nearest(
                name,
                [
                    "wide",
                    "yaml",
                    "json",
                    "name",
                    "jsonpath",
                    "go-template",
                    "custom-columns",
                ]
                .into_iter(),
            ) {
                Some(near) => {
                    bail!("unknown output format \"{text}\": did you mean \"{near}\"? Allowed formats are: {KNOWN}")
                }
                None => bail!("unknown output format \"{text}\". Allowed formats are: {KNOWN}"),
            },
        })
    }

    fn json_path(text: &str) -> Result<Self> {
        Ok(Format::Template(Template::JsonPath(jsonpath::Template::parse(text)?)))
    }

    fn go_template(text: &str) -> Result<Self> {
        Ok(Format::Template(Template::Go(crate::go_template::Template::parse(
            text,
        )?)))
    }

    /// Reports whether the format is a table with the columns of the kind.
    pub fn is_table(&self) -> bool {
        matches!(self, Format::Table | Format::Wide)
    }

    /// Formats one object. Table formats print its name, since a single write has no table.
    ///
    /// # Errors
    /// As [`yaml::to_text`] and [`Template::render`].
    pub fn one(&self, doc: &Doc) -> Result<String> {
        Ok(match self {
            Format::Yaml => yaml::to_text(&doc.value)?,
            Format::Json => pretty(&doc.value),
            Format::Table | Format::Wide | Format::Name => format!("{}\n", doc.full_name()),
            Format::Template(template) => template.render(&doc.value)?,
            Format::Columns(columns) => custom(columns, std::slice::from_ref(doc)).to_text(true),
        })
    }

    /// Formats several objects, as a `List` for YAML, JSON and templates.
    ///
    /// # Errors
    /// As [`yaml::to_text`] and [`Template::render`].
    pub fn many(&self, docs: &[Doc], headers: bool) -> Result<String> {
        match self {
            Format::Columns(columns) => Ok(custom(columns, docs).to_text(headers)),
            Format::Table | Format::Wide | Format::Name => {
                Ok(docs.iter().map(|doc| format!("{}\n", doc.full_name())).collect())
            }
            _ => self.list(&docs.iter().map(|doc| &doc.value).collect::<Vec<_>>()),
        }
    }

    /// Formats values as a `List`.
    ///
    /// # Errors
    /// As [`Format::value`].
    pub fn list(&self, items: &[&Value]) -> Result<String> {
        self.value(&json!({"apiVersion": "v1", "kind": "List", "metadata": {"resourceVersion": ""}, "items": items}))
    }

    /// Formats a value that need not be an API object.
    ///
    /// # Errors
    /// If the format is not YAML, JSON or a template, or the template does not fit the value.
    pub fn value(&self, value: &Value) -> Result<String> {
        Ok(match self {
            Format::Yaml => yaml::to_text(value)?,
            Format::Json => pretty(value),
            Format::Template(template) => template.render(value)?,
            _ => bail!("unsupported output format: use yaml, json or jsonpath=…"),
        })
    }
}

fn read(path: &str) -> Result<String> {
    use std::io::Read;
    let mut text = String::new();
    let file = std::fs::File::open(path).with_context(|| format!("cannot read {path}"))?;
    file.take(MAX_FILE + 1)
        .read_to_string(&mut text)
        .with_context(|| format!("cannot read {path}"))?;
    if text.len() as u64 > MAX_FILE {
        bail!("{path} is larger than {} KiB, the limit for templates", MAX_FILE >> 10);
    }
    Ok(text)
}

fn columns(text: &str) -> Result<Vec<(String, jsonpath::Path)>> {
    let column = |part: &str| {
        let (header, path) = part.split_once(':').ok_or_else(|| {
            anyhow!("cannot read \"{part}\" as a column: expected HEADER:.path, as in NAME:.metadata.name")
        })?;
        Ok((header.to_owned(), jsonpath::Path::parse(path)?))
    };
    split(text).into_iter().map(column).collect()
}

/// Splits at commas outside of brackets.
fn split(text: &str) -> Vec<&str> {
    let mut depth = 0_i32;
    let mut start = 0;
    let mut parts = Vec::new();
    for (at, c) in text.char_indices() {
        match c {
            '[' | '(' => depth += 1,
            ']' | ')' => depth -= 1,
            ',' if depth == 0 => {
                parts.push(&text[start..at]);
                start = at + 1;
            }
            _ => {}
        }
    }
    parts.push(&text[start..]);
    parts
}

fn columns_of_file(text: &str) -> Result<Vec<(String, jsonpath::Path)>> {
    let mut lines = text.lines();
    let headers: Vec<&str> = lines.next().unwrap_or_default().split_whitespace().collect();
    let paths: Vec<&str> = lines.next().unwrap_or_default().split_whitespace().collect();
    if headers.is_empty() || headers.len() != paths.len() {
        bail!("a custom-columns file must have a line of headers and a line with the same number of paths");
    }
    headers
        .iter()
        .zip(paths)
        .map(|(header, path)| Ok(((*header).to_owned(), jsonpath::Path::parse(path)?)))
        .collect()
}

pub(super) fn custom(columns: &[(String, jsonpath::Path)], docs: &[Doc]) -> Table {
    let mut table = Table::new(columns.iter().map(|(header, _)| header.as_str()));
    for doc in docs {
        table.row(columns.iter().map(|(_, path)| {
            let found: Vec<String> = path.find(&doc.value).into_iter().map(jsonpath::show).collect();
            if found.is_empty() {
                "<none>".to_owned()
            } else {
                found.join(",")
            }
        }));
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;
    use test_support::manifests::PodManifest;

    fn document(name: &str) -> Doc {
        let containers = json!({"containers": [{"name": "a", "image": "x"}, {"name": "b", "image": "y"}]});
        Doc::new(PodManifest::named(name).namespace("default").spec(containers).json()).unwrap()
    }

    #[test]
    fn formats() {
        let docs = [document("a"), document("b")];
        let many = |text: &str| Format::parse(text).unwrap().many(&docs, true).unwrap();
        assert_eq!(many("name"), "pod/a\npod/b\n");
        assert_eq!(many("jsonpath={.items[*].metadata.name}"), "a b");
        assert_eq!(
            many(
                "custom-columns=NAME:.metadata.name,IMAGES:.spec.containers[*].image,X:.x,F:.spec.containers[0,1].name"
            ),
            "NAME   IMAGES   X        F\na      x,y      <none>   a,b\nb      x,y      <none>   a,b\n"
        );
        assert!(many("json").starts_with("{\n    \"apiVersion\": \"v1\",\n    \"items\": ["));
        assert!(many("yaml").contains("kind: List\n"));
        assert_eq!(many("go-template={{range .items}}{{.metadata.name}};{{end}}"), "a;b;");
        let unfit = Format::parse("go-template={{.kind.name}}").unwrap().many(&docs, true);
        assert!(unfit.unwrap_err().to_string().contains("can't get the field name"));
        assert_eq!(
            Format::parse("jsonpath={.metadata.name}")
                .unwrap()
                .one(&docs[0])
                .unwrap(),
            "a"
        );
        assert_eq!(Format::Name.one(&docs[0]).unwrap(), "pod/a\n");
    }

    #[test]
    fn templates_and_columns_come_from_files() {
        let dir = tempfile::tempdir().unwrap();
        let formatted = |option: &str, text: &str| {
            let path = dir.path().join(option);
            std::fs::write(&path, text).unwrap();
            let format = Format::parse(&format!("{option}={}", path.display())).unwrap();
            format.many(&[document("a"), document("b")], true).unwrap()
        };
        assert_eq!(formatted("jsonpath-file", "{.items[*].metadata.name}\n"), "a b");
        assert_eq!(formatted("go-template-file", "{{len .items}}\n"), "2\n");
        let columns = "NAME IMAGE\nmetadata.name .spec.containers[0].image\n";
        assert_eq!(
            formatted("custom-columns-file", columns),
            "NAME   IMAGE\na      x\nb      x\n"
        );
    }

    #[test]
    fn unknown_ones_say_what_is_known() {
        let error = |text: &str| format!("{:#}", Format::parse(text).unwrap_err());
        assert!(error("yml").contains("did you mean \"yaml\""), "{}", error("yml"));
        assert!(error("jsonpath").contains("needs a value"));
        assert_eq!(error("yaml=x"), "-o yaml takes no value");
        assert!(error("jsonpath={.a").contains("unclosed action at column 4"));
        assert!(error("custom-columns=NAME").contains("HEADER:.path"));
        assert!(error("go-template={{}}").contains("missing value at line 1, column 3"));
    }
}
