//! Encodes lines for Elasticsearch's bulk API, Loki's push API, or OTLP over HTTP with JSON.
//!
//! The fields of a container are encoded once for all of its lines.
use crate::{
    encoding,
    fields::Fields,
    labels::PodLabels,
    line::Line,
    logs::{OWN_CONTAINER, Origin},
    state::{Position, Progress},
};
use serde_json::{Map, Value, json};
use std::{ops::Range, rc::Rc, time::UNIX_EPOCH};

/// A batch is sent once it has this many bytes.
const MAX_BYTES: usize = 1 << 20;

/// The line that shows whether the receiver takes any.
const PROBE: &str = "the log shipper checks whether the receiver takes lines";

/// Follows the labels in the head of an OTLP group.
const END_OF_RESOURCE: &str = r#"]},"scopeLogs":[{"logRecords":["#;

/// Bytes that follow the labels in a line for Elasticsearch or Loki.
const END_OF_LINE: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Elasticsearch,
    Loki,
    Otlp,
}

/// The encoded fields of a container.
pub struct LogSource {
    /// Opens a group of its lines.
    head: String,
    /// Ends each of its lines: further members of an object, each after a comma.
    tail: String,
    /// Bytes of the pod's labels, which are the last fields of `tail`, or for OTLP of `head`.
    label_bytes: usize,
}

impl LogSource {
    pub fn new(protocol: Protocol, origin: Origin<'_>, node: &str, labels: &PodLabels) -> LogSource {
        let Origin {
            namespace,
            pod,
            uid,
            container,
        } = origin;
        let renamed = |rename: fn(&str) -> String| -> Map<String, Value> {
            labels
                .iter()
                .map(|(name, value)| (rename(name), json!(value)))
                .collect()
        };

        let (head, tail, label_bytes) = match protocol {
            Protocol::Elasticsearch => {
                let resource = json!({"type": "pod", "name": pod, "id": uid});
                let fields = json!({
                    "ecs": {"version": "8.11.0"}, "host": {"name": node}, "container": {"name": container},
                    "orchestrator": {"type": "kubernetes", "namespace": namespace, "resource": resource},
                });
                // With a dot, `app.kubernetes.io/name` would be an object, and conflict with the text `app`.
                let labels = members(&json!({"labels": renamed(|name| name.replace('.', "_"))}));
                (String::new(), members(&fields) + &labels, labels.len())
            }
            Protocol::Loki => {
                let stream = json!({"namespace": namespace, "pod": pod, "container": container, "node": node});
                let metadata = renamed(|name| format!("label_{}", name.replace(['.', '/', '-'], "_")));
                let labels = members(&metadata.into());
                let bytes = labels.len();
                (format!(r#"{{"stream":{stream},"values":["#), labels, bytes)
            }
            Protocol::Otlp => {
                let attribute =
                    |key: &str, value: &str| json!({"key": key, "value": {"stringValue": value}}).to_string();
                let own = [
                    attribute("k8s.namespace.name", namespace),
                    attribute("k8s.pod.name", pod),
                    attribute("k8s.pod.uid", uid),
                    attribute("k8s.container.name", container),
                    attribute("k8s.node.name", node),
                ];
                let label = |(name, value): (&String, &String)| {
                    [",", &attribute(&format!("k8s.pod.label.{name}"), value)].concat()
                };
                let own = own.join(",");
                let labels = labels.iter().map(label).collect::<String>();
                let head = format!(r#"{{"resource":{{"attributes":[{own}{labels}{END_OF_RESOURCE}"#);
                (head, String::new(), labels.len())
            }
        };

        LogSource {
            head,
            tail,
            label_bytes,
        }
    }
}

/// Encodes the members of an object, each after a comma.
fn members(object: &Value) -> String {
    let members = object.as_object().into_iter().flatten();
    let encoded = members.map(|(name, value)| [",", &json!(name).to_string(), ":", &value.to_string()].concat());
    encoded.collect()
}

/// The place from which lines were read.
#[derive(Default)]
pub struct Start {
    pub log: String,
    pub progress: Option<Progress>,
    /// Counts the reads of all logs.
    pub read: u64,
}

/// An encoded line.
#[derive(Clone)]
pub struct Item {
    head: Range<usize>,
    line: Range<usize>,
    /// Within `head` or `line`.
    labels: Range<usize>,
    /// False: requests leave the labels out.
    pub has_labels: bool,
    /// The parsed fields within `line`, and the same switch for them.
    fields: Range<usize>,
    pub has_fields: bool,
    /// The file that it was read from.
    pub file: u64,
    pub start: Rc<Start>,
}

impl Item {
    pub fn bytes(&self) -> usize {
        self.line.len()
    }
}

/// Lines that wait to be sent.
pub struct Batch {
    protocol: Protocol,
    parses_json: bool,
    bytes: Vec<u8>,
    pub items: Vec<Item>,
    /// Of the first line, as in its file.
    time: Vec<u8>,
}

impl Batch {
    pub fn new(protocol: Protocol, parses_json: bool) -> Batch {
        Batch {
            protocol,
            parses_json,
            // The last line exceeds the limit. A vector that grows leaves its old blocks in the memory, which never shrinks.
            bytes: Vec::with_capacity(2 * MAX_BYTES),
            items: Vec::new(),
            time: Vec::new(),
        }
    }

    /// Returns a batch of the same protocol that has reserved no memory.
    pub fn empty(&self) -> Batch {
        Batch {
            protocol: self.protocol,
            parses_json: self.parses_json,
            bytes: Vec::new(),
            items: Vec::new(),
            time: Vec::new(),
        }
    }

    /// Appends the bytes of another batch's items, which then refer to this one.
    pub fn copy_lines(&mut self, from: &Batch, items: &mut [Item]) {
        self.time.clone_from(&from.time);
        let mut append = |range: &Range<usize>| {
            self.bytes.extend_from_slice(&from.bytes[range.clone()]);
            self.bytes.len() - range.len()..self.bytes.len()
        };
        for group in items.chunk_by_mut(|one, next| one.head == next.head) {
            let head = append(&group[0].head);
            for item in group {
                let line = append(&item.line);
                let (old, new) = match from.protocol {
                    Protocol::Otlp => (item.head.start, head.start),
                    Protocol::Elasticsearch | Protocol::Loki => (item.line.start, line.start),
                };
                item.labels = item.labels.start - old + new..item.labels.end - old + new;
                let fields = item.fields.start - item.line.start + line.start;
                item.fields = fields..fields + item.fields.len();
                (item.head, item.line) = (head.clone(), line);
            }
        }
    }

    /// Returns a batch that has only [`PROBE`], without labels.
    pub fn probe(&self, node: &str) -> Batch {
        let origin = Origin {
            namespace: "kube-system",
            pod: OWN_CONTAINER,
            uid: "",
            container: OWN_CONTAINER,
        };
        // Loki refuses old lines. The probes of one minute are equal, so that Loki and Elasticsearch keep only one.
        let nanos = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() / 60 * 60 * 1_000_000_000;
        let line = Line {
            time: &self.time,
            nanos,
            stream: 1,
            text: PROBE.as_bytes(),
            first: Position::default(),
            position: Position { file: nanos, offset: 0 },
            lines: 1,
        };
        let mut probe = self.empty();
        let source = LogSource::new(self.protocol, origin, node, &PodLabels::new());
        probe.push(&source, &Rc::default(), &line);
        probe.items[0].has_labels = false;
        probe
    }

    pub fn is_full(&self) -> bool {
        self.bytes.len() >= MAX_BYTES
    }

    pub fn clear(&mut self) {
        self.bytes.clear();
        self.items.clear();
    }

    pub fn push(&mut self, source: &LogSource, start: &Rc<Start>, line: &Line<'_>) {
        if self.items.is_empty() {
            line.time.clone_into(&mut self.time);
        }

        let out = &mut self.bytes;
        let head = match self.items.last() {
            Some(last) if out[last.head.clone()] == *source.head.as_bytes() => last.head.clone(),
            _ => {
                out.extend_from_slice(source.head.as_bytes());
                out.len() - source.head.len()..out.len()
            }
        };

        let first_byte = out.len();
        let parsed = Fields::of(if self.parses_json { line.text } else { b"" });
        let written = match self.protocol {
            Protocol::Elasticsearch => encoding::elasticsearch(line, &parsed, &source.tail, out),
            Protocol::Loki => encoding::loki(line, &parsed, &source.tail, out),
            Protocol::Otlp => encoding::otlp(line, &parsed, out),
        };
        // Writes to a vector do not fail.
        let fields = written.unwrap_or(first_byte..first_byte);

        let end_of_labels = match self.protocol {
            Protocol::Otlp => head.end - END_OF_RESOURCE.len(),
            Protocol::Elasticsearch | Protocol::Loki => out.len() - END_OF_LINE,
        };
        self.items.push(Item {
            head,
            line: first_byte..out.len(),
            labels: end_of_labels - source.label_bytes..end_of_labels,
            has_labels: true,
            has_fields: !fields.is_empty(),
            fields,
            file: line.position.file,
            start: start.clone(),
        });
    }

    /// Returns the body of a request with some of the items. It is in `out` unless the batch has it in one piece.
    pub fn body<'a>(&'a self, items: &[Item], out: &'a mut Vec<u8>) -> &'a [u8] {
        if self.protocol == Protocol::Elasticsearch
            && let Some((first, last)) = items.first().zip(items.last())
            && items
                .iter()
                .all(|item| item.has_labels && (item.has_fields || item.fields.is_empty()))
            && items.windows(2).all(|pair| pair[0].line.end == pair[1].line.start)
        {
            return &self.bytes[first.line.start..last.line.end];
        }

        let (open, comma, end_of_group, close) = match self.protocol {
            Protocol::Elasticsearch => ("", "", "", ""),
            Protocol::Loki => (r#"{"streams":["#, ",", "]}", "]}"),
            Protocol::Otlp => (r#"{"resourceLogs":["#, ",", "]}]}", "]}"),
        };

        out.clear();
        out.reserve(self.bytes.capacity());
        out.extend_from_slice(open.as_bytes());
        for (number, group) in items.chunk_by(|one, next| one.head == next.head).enumerate() {
            if number > 0 {
                out.extend_from_slice(comma.as_bytes());
            }
            for (number, item) in group.iter().enumerate() {
                match number {
                    0 => self.copy(item, item.head.clone(), out),
                    _ => out.extend_from_slice(comma.as_bytes()),
                }
                self.copy(item, item.line.clone(), out);
            }
            out.extend_from_slice(end_of_group.as_bytes());
        }
        out.extend_from_slice(close.as_bytes());
        out
    }

    fn copy(&self, item: &Item, mut part: Range<usize>, out: &mut Vec<u8>) {
        for (is_sent, range) in [(item.has_fields, &item.fields), (item.has_labels, &item.labels)] {
            if !is_sent && part.contains(&range.start) {
                out.extend_from_slice(&self.bytes[part.start..range.start]);
                part.start = range.end;
            }
        }
        out.extend_from_slice(&self.bytes[part]);
    }
}
