//! Encodes lines for Elasticsearch's bulk API, Loki's push API, or OTLP over HTTP with JSON.
//!
//! The fields of a container are encoded once for all of its lines.
use crate::{cri::STREAMS, labels::PodLabels, log::Line, logs::Origin};
use serde_json::{Map, Value, json};
use std::{io::Write, ops::Range};

/// A batch is sent once it has this many bytes.
const MAX_BYTES: usize = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Elasticsearch,
    Loki,
    Otlp,
}

/// The encoded fields of a container.
pub struct Source {
    /// Opens a group of its lines.
    head: String,
    /// Ends each of its lines: further members of an object, each after a comma.
    tail: String,
}

impl Source {
    pub fn new(protocol: Protocol, origin: Origin<'_>, node: &str, labels: &PodLabels) -> Source {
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
        let (head, fields) = match protocol {
            Protocol::Elasticsearch => {
                let resource = json!({"type": "pod", "name": pod, "id": uid});
                let fields = json!({
                    "ecs": {"version": "8.11.0"}, "host": {"name": node}, "container": {"name": container},
                    "orchestrator": {"type": "kubernetes", "namespace": namespace, "resource": resource},
                    // With a dot, `app.kubernetes.io/name` would be an object, and conflict with the text `app`.
                    "labels": renamed(|name| name.replace('.', "_")),
                });
                (String::new(), fields)
            }
            Protocol::Loki => {
                let stream = json!({"namespace": namespace, "pod": pod, "container": container, "node": node});
                let metadata = renamed(|name| format!("label_{}", name.replace(['.', '/', '-'], "_")));
                (format!(r#"{{"stream":{stream},"values":["#), metadata.into())
            }
            Protocol::Otlp => {
                let attribute = |key: &str, value: &str| json!({"key": key, "value": {"stringValue": value}});
                let mut all = vec![
                    attribute("k8s.namespace.name", namespace),
                    attribute("k8s.pod.name", pod),
                    attribute("k8s.pod.uid", uid),
                    attribute("k8s.container.name", container),
                    attribute("k8s.node.name", node),
                ];
                for (name, value) in labels {
                    all.push(attribute(&format!("k8s.pod.label.{name}"), value));
                }
                let resource = json!({"attributes": all});
                let head = format!(r#"{{"resource":{resource},"scopeLogs":[{{"logRecords":["#);
                (head, Value::Null)
            }
        };
        let members = fields.as_object().into_iter().flatten();
        let tail = members.map(|(name, value)| [",", &json!(name).to_string(), ":", &value.to_string()].concat());
        Source {
            head,
            tail: tail.collect(),
        }
    }
}

/// An encoded line.
#[derive(Clone)]
pub struct Item {
    head: Range<usize>,
    line: Range<usize>,
}

/// Lines that wait to be sent.
pub struct Batch {
    protocol: Protocol,
    bytes: Vec<u8>,
    pub items: Vec<Item>,
}

impl Batch {
    pub fn new(protocol: Protocol) -> Batch {
        Batch {
            protocol,
            // The last line exceeds the limit. A vector that grows leaves its old blocks in the memory, which never shrinks.
            bytes: Vec::with_capacity(2 * MAX_BYTES),
            items: Vec::new(),
        }
    }

    pub fn is_full(&self) -> bool {
        self.bytes.len() >= MAX_BYTES
    }

    pub fn clear(&mut self) {
        self.bytes.clear();
        self.items.clear();
    }

    pub fn push(&mut self, source: &Source, line: &Line<'_>) {
        let out = &mut self.bytes;
        let head = match self.items.last() {
            Some(last) if out[last.head.clone()] == *source.head.as_bytes() => last.head.clone(),
            _ => {
                out.extend_from_slice(source.head.as_bytes());
                out.len() - source.head.len()..out.len()
            }
        };
        let start = out.len();
        // Writes to a vector do not fail.
        let _ = encode(self.protocol, source, line, out);
        self.items.push(Item {
            head,
            line: start..out.len(),
        });
    }

    /// Returns the body of a request with some of the items. It is in `out` unless the batch has it in one piece.
    pub fn body<'a>(&'a self, items: &[Item], out: &'a mut Vec<u8>) -> &'a [u8] {
        if self.protocol == Protocol::Elasticsearch
            && let Some((first, last)) = items.first().zip(items.last())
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
                let before = match number {
                    0 => &self.bytes[item.head.clone()],
                    _ => comma.as_bytes(),
                };
                out.extend_from_slice(before);
                out.extend_from_slice(&self.bytes[item.line.clone()]);
            }
            out.extend_from_slice(end_of_group.as_bytes());
        }
        out.extend_from_slice(close.as_bytes());
        out
    }
}

fn encode(protocol: Protocol, source: &Source, line: &Line<'_>, out: &mut Vec<u8>) -> std::io::Result<()> {
    let (stream, nanos, tail) = (STREAMS[line.stream], line.nanos, &source.tail);
    let (file, offset) = (line.position.file, line.position.offset);
    match protocol {
        Protocol::Elasticsearch => {
            // Elasticsearch refuses to create a document whose id exists.
            writeln!(out, r#"{{"create":{{"_id":"{file:x}-{offset:x}"}}}}"#)?;
            out.extend_from_slice(br#"{"@timestamp":""#);
            out.extend_from_slice(line.time);
            out.extend_from_slice(br#"","message":"#);
            text(line.text, out)?;
            writeln!(out, r#","stream":"{stream}","log":{{"offset":{offset}}}{tail}}}"#)
        }
        Protocol::Loki => {
            write!(out, r#"["{nanos}","#)?;
            text(line.text, out)?;
            write!(out, r#",{{"stream":"{stream}"{tail}}}]"#)
        }
        Protocol::Otlp => {
            write!(out, r#"{{"timeUnixNano":"{nanos}","body":{{"stringValue":"#)?;
            text(line.text, out)?;
            write!(
                out,
                r#"}},"attributes":[{{"key":"log.iostream","value":{{"stringValue":"{stream}"}}}},"#
            )?;
            write!(
                out,
                r#"{{"key":"log.record.uid","value":{{"stringValue":"{file:x}-{offset:x}"}}}}]}}"#
            )
        }
    }
}

/// Writes a JSON string. Bytes that are not UTF-8 become U+FFFD.
fn text(bytes: &[u8], out: &mut Vec<u8>) -> serde_json::Result<()> {
    match std::str::from_utf8(bytes) {
        Ok(text) => serde_json::to_writer(out, text),
        Err(_) => serde_json::to_writer(out, &*String::from_utf8_lossy(bytes)),
    }
}
