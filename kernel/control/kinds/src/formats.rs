//! The formats of texts that the table of types can demand of a field.
use crate::names::{is_data_key, is_dns_label, is_label_text, is_port_name, is_qualified_name};
use sampan_api::is_name;

/// A format of texts.
#[derive(Debug)]
pub struct Format {
    /// Its name in the table.
    pub name: &'static str,
    pub matches: fn(&str) -> bool,
    /// What a message says about it.
    rule: &'static str,
}

impl Format {
    pub fn named(name: &str) -> Option<&'static Format> {
        ALL.iter().copied().find(|format| format.name == name)
    }

    /// Returns why a text does not have this format.
    pub fn violation(&self, text: &str) -> Option<String> {
        (!(self.matches)(text)).then(|| format!("\"{text:.128}\" is not a valid {}: {}", self.name, self.rule))
    }
}

const fn new(name: &'static str, matches: fn(&str) -> bool, rule: &'static str) -> Format {
    Format { name, matches, rule }
}

const QUALIFIED: &str = "at most 63 letters, digits, '-', '_' or '.', after an optional domain and a single '/'";

pub const NAME: Format = new(
    "name",
    is_name,
    "lower-case letters, digits, '-' and '.', starting and ending with a letter or digit, 253 at most",
);
pub const DNS_LABEL: Format = new(
    "DNS label",
    is_dns_label,
    "lower-case letters, digits and '-', starting and ending with a letter or digit, 63 at most",
);
pub const IDENTIFIER: Format = new(
    "identifier",
    |text| is_dns_label(text) && text.starts_with(|first: char| first.is_ascii_lowercase()),
    "lower-case letters, digits and '-', starting with a letter and ending with a letter or digit, 63 at most",
);
pub const QUALIFIED_NAME: Format = new("qualified name", is_qualified_name, QUALIFIED);
/// A qualified name whose domain may have capitals.
pub const KEY: Format = new(
    "key",
    |text| is_qualified_name(text) || is_qualified_name(&text.to_ascii_lowercase()),
    QUALIFIED,
);
pub const LABEL_VALUE: Format = new(
    "label value",
    is_label_text,
    "at most 63 letters, digits, '-', '_' or '.', starting and ending with a letter or digit",
);
pub const PATH_SEGMENT: Format = new(
    "path segment",
    |text| !matches!(text, "." | "..") && !text.contains(['/', '%']),
    "no '/' and '%', and not \".\" or \"..\"",
);

static ALL: &[&Format] = &[
    &NAME,
    &DNS_LABEL,
    &IDENTIFIER,
    &QUALIFIED_NAME,
    &KEY,
    &LABEL_VALUE,
    &PATH_SEGMENT,
    &new(
        "data key",
        is_data_key,
        "letters, digits, '-', '_' and '.', not starting with \"..\", 253 at most",
    ),
    &new(
        "port name",
        is_port_name,
        "lower-case letters, digits and single '-' between them, with a letter at least, 15 at most",
    ),
    &new(
        "variable name",
        |text| text.bytes().all(|byte| (b' '..=b'~').contains(&byte) && byte != b'='),
        "printable ASCII characters other than '='",
    ),
    &new(
        "header name",
        |text| text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-'),
        "letters, digits and '-'",
    ),
    &new("parameter name", |text| !text.is_empty(), "at least one character"),
    &new("path", |text| !has_parent(text), "no '..' as a part"),
    &new(
        "relative path",
        |text| !text.starts_with('/') && !text.starts_with("..") && !has_parent(text),
        "no '/' or '..' at its start, and no '..' as a part",
    ),
    &new(
        "webhook path",
        |text| {
            let parts = text
                .strip_prefix('/')
                .map(|rest| rest.strip_suffix('/').unwrap_or(rest));
            text.is_empty() || text == "/" || parts.is_some_and(|parts| parts.split('/').all(is_name))
        },
        "lower-case letters, digits, '-' and '.' after each '/'",
    ),
    &new(
        "kind",
        |text| (IDENTIFIER.matches)(&text.to_ascii_lowercase()),
        "letters, digits and '-', starting with a letter, 63 at most",
    ),
    &new(
        "API version",
        |text| match text.split_once('/') {
            Some((group, version)) => (group.is_empty() || is_name(group)) && (IDENTIFIER.matches)(version),
            None => (IDENTIFIER.matches)(text),
        },
        "a version such as v1, after an optional group and a '/'",
    ),
    &new(
        "resource",
        is_container_resource,
        "cpu, memory, ephemeral-storage, hugepages-SIZE, or a name with a domain such as example.com/gpu",
    ),
    &new(
        "resource field",
        |text| {
            let name = text.strip_prefix("limits.").or(text.strip_prefix("requests."));
            name.is_some_and(is_native_resource)
        },
        "limits or requests, a '.', and cpu, memory, ephemeral-storage or hugepages-SIZE",
    ),
];

fn has_parent(path: &str) -> bool {
    path.split('/').any(|part| part == "..")
}

/// Returns true for the resources of containers that have no domain.
pub fn is_native_resource(name: &str) -> bool {
    matches!(name, "cpu" | "memory" | "ephemeral-storage") || name.starts_with("hugepages-")
}

fn is_container_resource(name: &str) -> bool {
    is_qualified_name(name) && (is_native_resource(name) || (name.contains('/') && !name.starts_with("requests.")))
}
