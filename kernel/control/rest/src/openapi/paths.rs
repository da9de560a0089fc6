//! The paths of a kind, with their operations. kubectl finds a resource's kind, its types of patches, and the parameter
//! `fieldValidation` here.
use super::{
    Version,
    built_in::{Definitions, KIND_EXTENSION, group_version_kind},
};
use crate::{discovery::verbs_of, response::JSON, target::kind_of_subresource};
use sampan_api::rpc;
use serde_json::{Map, Value, json};

/// The name, type and description of a parameter in the query.
type Parameter = (&'static str, &'static str, &'static str);

const DRY_RUN: Parameter = ("dryRun", "string", "All: check the request, and store nothing.");
const MANAGER: Parameter = (
    "fieldManager",
    "string",
    "The owner of the fields that the request sets.",
);
const VALIDATION: Parameter = (
    "fieldValidation",
    "string",
    "Ignore, Warn or Strict, for unknown fields.",
);
const FORCE: Parameter = (
    "force",
    "boolean",
    "Take fields from other managers in a server-side apply.",
);
const LABELS: Parameter = ("labelSelector", "string", "Only objects with these labels.");
const FIELDS: Parameter = ("fieldSelector", "string", "Only objects with these values of fields.");
const GRACE: Parameter = ("gracePeriodSeconds", "integer", "The seconds that a pod has to end.");
const PROPAGATION: Parameter = ("propagationPolicy", "string", "Background, Foreground or Orphan.");
const LIST: &[Parameter] = &[
    LABELS,
    FIELDS,
    ("limit", "integer", "The most items of a page."),
    ("continue", "string", "The token of the previous page."),
    (
        "resourceVersion",
        "string",
        "The revision to list at, or to watch from.",
    ),
    ("resourceVersionMatch", "string", "Exact or NotOlderThan."),
    ("watch", "boolean", "Send changes as a stream."),
    (
        "allowWatchBookmarks",
        "boolean",
        "Send the current revision from time to time.",
    ),
    (
        "sendInitialEvents",
        "boolean",
        "Begin a watch with all objects, and a bookmark after them.",
    ),
    ("timeoutSeconds", "integer", "End a watch after this time."),
];
const COMMAND: &[Parameter] = &[
    ("container", "string", "The container, if the pod has several."),
    ("stdin", "boolean", "Send input."),
    ("stdout", "boolean", "Receive the output."),
    ("stderr", "boolean", "Receive the error output."),
    ("tty", "boolean", "Use a terminal."),
];
const LOG: &[Parameter] = &[
    COMMAND[0],
    ("follow", "boolean", "Send new lines until the container ends."),
    ("previous", "boolean", "Read the log of the run before."),
    ("tailLines", "integer", "Begin this many lines before the end."),
    ("sinceSeconds", "integer", "Begin this many seconds ago."),
    ("sinceTime", "string", "Begin at this time."),
    ("limitBytes", "integer", "End after this many bytes."),
    ("timestamps", "boolean", "Begin each line with its time."),
];

const OBJECTS: &[&str] = &[JSON, "application/yaml"];
/// Custom kinds take all but the last.
const PATCHES: &[&str] = &[
    "application/apply-patch+yaml",
    "application/json-patch+json",
    "application/merge-patch+json",
    "application/strategic-merge-patch+json",
];

/// Returns `api/v1` or `apis/GROUP/VERSION`.
pub fn root(kind: &rpc::Kind) -> String {
    let prefix = if kind.group_version().0.is_empty() {
        "api"
    } else {
        "apis"
    };
    format!("{prefix}/{}", kind.api_version)
}

/// Returns the paths of a kind whose definition has the given name.
pub fn of_kind(definitions: &mut Definitions, kind: &rpc::Kind, name: &str) -> Vec<(String, Value)> {
    let has = |verb: &&str| kind.verbs.iter().any(|own| own == verb);
    let served = |verbs: &[&'static str]| verbs.iter().copied().filter(has).collect::<Vec<_>>();
    let object = Operations {
        version: definitions.version,
        kind: group_version_kind(&kind.api_version, &kind.kind),
        object: definitions.reference(name),
        list: if has(&"list") {
            definitions.list(kind, name)
        } else {
            Value::Null
        },
        patches: &PATCHES[..PATCHES.len() - usize::from(kind.custom)],
    };

    let root = root(kind);
    let plural = &kind.plural;
    let namespace = if kind.namespaced { "/namespaces/{namespace}" } else { "" };
    let collection = format!("/{root}{namespace}/{plural}");
    let mut paths = vec![
        object.path(collection.clone(), &served(&["list", "create", "deletecollection"])),
        object.path(
            format!("{collection}/{{name}}"),
            &served(&["get", "update", "patch", "delete"]),
        ),
    ];
    if kind.namespaced {
        paths.push(object.path(format!("/{root}/{plural}"), &served(&["list"])));
    }

    for subresource in &kind.subresources {
        let other = |api_version, kind| Operations {
            kind: group_version_kind(api_version, kind),
            object: json!({"type": "object"}),
            list: Value::Null,
            ..object
        };
        let path = format!("{collection}/{{name}}/{subresource}");
        paths.push(match (subresource.as_str(), kind_of_subresource(subresource)) {
            (stream @ ("log" | "exec" | "attach" | "portforward" | "proxy"), _) => object.path(path, &[stream]),
            (name, Some((api_version, kind))) => other(api_version, kind).path(path, verbs_of(name)),
            (name, None) => object.path(path, verbs_of(name)),
        });
    }
    paths.into_iter().flatten().collect()
}

/// The facts that the operations on one kind share.
struct Operations {
    version: Version,
    kind: Value,
    object: Value,
    list: Value,
    patches: &'static [&'static str],
}

impl Operations {
    /// Returns `None` for a path without operations.
    fn path(&self, path: String, verbs: &[&str]) -> Option<(String, Value)> {
        let mut item: Map<String, Value> = verbs.iter().map(|verb| self.operation(verb)).collect();
        let names = ["namespace", "name"]
            .into_iter()
            .filter(|name| path.contains(&format!("{{{name}}}")));
        let parameters: Vec<_> = names
            .map(|name| self.typed(json!({"name": name, "in": "path", "required": true}), "string"))
            .collect();
        if !parameters.is_empty() {
            item.insert("parameters".to_owned(), Value::Array(parameters));
        }
        (!verbs.is_empty()).then_some((path, Value::Object(item)))
    }

    /// Returns the method of a verb or of a stream, and its operation.
    fn operation(&self, verb: &str) -> (String, Value) {
        let write = [DRY_RUN, MANAGER, VALIDATION];
        let anything = json!({"type": "object"});
        let text = json!({"type": "string"});
        let command = ("command", "string", "The program, and one more for each argument.");
        let (method, action, query, answer) = match verb {
            "get" => ("get", "get", Vec::new(), &self.object),
            "list" => ("get", "list", LIST.to_vec(), &self.list),
            "create" => ("post", "post", write.to_vec(), &self.object),
            "update" => ("put", "put", write.to_vec(), &self.object),
            "patch" => ("patch", "patch", [&write[..], &[FORCE]].concat(), &self.object),
            "delete" => ("delete", "delete", vec![DRY_RUN, GRACE, PROPAGATION], &anything),
            "deletecollection" => (
                "delete",
                verb,
                vec![DRY_RUN, GRACE, PROPAGATION, LABELS, FIELDS],
                &self.list,
            ),
            "log" => ("get", "get", LOG.to_vec(), &text),
            "exec" => ("get", "connect", [COMMAND, &[command]].concat(), &text),
            "attach" => ("get", "connect", COMMAND.to_vec(), &text),
            _ => ("get", "connect", Vec::new(), &text),
        };

        let in_query = |(name, of, description): Parameter| {
            self.typed(json!({"name": name, "in": "query", "description": description}), of)
        };
        let mut parameters: Vec<Value> = query.into_iter().map(in_query).collect();
        let body = match verb {
            "create" | "update" => Some((OBJECTS, &self.object)),
            "patch" => Some((self.patches, &anything)),
            _ => None,
        };

        let (code, description) = if verb == "create" {
            ("201", "Created")
        } else {
            ("200", "OK")
        };
        let produced = if *answer == text { "*/*" } else { JSON };
        let mut operation = json!({
            "responses": {code: {"description": description}},
            "x-kubernetes-action": action,
            KIND_EXTENSION: self.kind,
        });

        if self.version == Version::V2 {
            operation["produces"] = json!([produced]);
            operation["responses"][code]["schema"] = answer.clone();
            if let Some((types, schema)) = body {
                operation["consumes"] = json!(types);
                parameters.push(json!({"name": "body", "in": "body", "required": true, "schema": schema}));
            }
        } else {
            operation["responses"][code]["content"] = json!({produced: {"schema": answer}});
            if let Some((types, schema)) = body {
                let content: Map<_, _> = types
                    .iter()
                    .map(|it| ((*it).to_owned(), json!({"schema": schema})))
                    .collect();
                operation["requestBody"] = json!({"required": true, "content": content});
            }
        }
        if !parameters.is_empty() {
            operation["parameters"] = Value::Array(parameters);
        }
        (method.to_owned(), operation)
    }

    fn typed(&self, mut parameter: Value, of: &str) -> Value {
        match self.version {
            Version::V2 => parameter["type"] = json!(of),
            Version::V3 => parameter["schema"] = json!({"type": of}),
        }
        parameter
    }
}
