//! Encodes one line in each protocol.
use crate::{
    cri::STREAMS,
    fields::Fields,
    line::{Id, Line},
};
use serde_json::Value;
use std::{
    io::{self, Write},
    ops::Range,
};

/// The place of a line's parsed fields in the output, which is valid without them too.
type Written = io::Result<Range<usize>>;

/// `tail` has the fields of the container.
pub fn elasticsearch(line: &Line<'_>, fields: &Fields, tail: &str, out: &mut Vec<u8>) -> Written {
    let stream = STREAMS[line.stream];
    let offset = line.position.offset;
    // Elasticsearch refuses to create a document whose id exists.
    writeln!(out, r#"{{"create":{{"_id":"{}"}}}}"#, Id(line))?;
    out.extend_from_slice(br#"{"@timestamp":""#);
    out.extend_from_slice(line.time);
    out.extend_from_slice(br#"","message":"#);
    text(line.text, out)?;
    write!(out, r#","stream":"{stream}","log":{{"offset":{offset}"#)?;
    level("level", fields, out)?;
    out.push(b'}');
    let start = out.len();
    if !fields.values.is_empty() {
        out.extend_from_slice(br#","json":"#);
        serde_json::to_writer(&mut *out, &fields.values)?;
    }
    let end = out.len();
    writeln!(out, "{tail}}}")?;
    Ok(start..end)
}

pub fn loki(line: &Line<'_>, fields: &Fields, tail: &str, out: &mut Vec<u8>) -> Written {
    write!(out, r#"["{}","#, line.nanos)?;
    text(line.text, out)?;
    write!(out, r#",{{"stream":"{}""#, STREAMS[line.stream])?;
    level("level", fields, out)?;
    let start = out.len();
    for (name, value) in &fields.values {
        let quote = if value.is_string() { "" } else { "\"" };
        write!(out, r#","json_{name}":{quote}{value}{quote}"#)?;
    }
    let end = out.len();
    write!(out, "{tail}}}]")?;
    Ok(start..end)
}

pub fn otlp(line: &Line<'_>, fields: &Fields, out: &mut Vec<u8>) -> Written {
    let stream = STREAMS[line.stream];
    let id = Id(line);
    write!(out, r#"{{"timeUnixNano":"{}""#, line.nanos)?;
    level("severityText", fields, out)?;
    out.extend_from_slice(br#","body":{"stringValue":"#);
    text(line.text, out)?;
    out.extend_from_slice(br#"},"attributes":["#);
    write!(out, r#"{{"key":"log.iostream","value":{{"stringValue":"{stream}"}}}},"#)?;
    write!(out, r#"{{"key":"log.record.uid","value":{{"stringValue":"{id}"}}}}"#)?;
    let start = out.len();
    for (name, value) in &fields.values {
        let (form, quote) = match value {
            Value::Bool(_) => ("boolValue", ""),
            Value::Number(number) if number.is_i64() => ("intValue", "\""),
            Value::Number(_) => ("doubleValue", ""),
            _ => ("stringValue", ""),
        };
        write!(
            out,
            r#",{{"key":"json.{name}","value":{{"{form}":{quote}{value}{quote}}}}}"#
        )?;
    }
    let end = out.len();
    out.extend_from_slice(b"]}");
    Ok(start..end)
}

fn level(name: &str, fields: &Fields, out: &mut Vec<u8>) -> io::Result<()> {
    fields
        .level()
        .map_or(Ok(()), |level| write!(out, r#","{name}":{level}"#))
}

/// Writes a JSON string. Bytes that are not UTF-8 become U+FFFD.
fn text(bytes: &[u8], out: &mut Vec<u8>) -> serde_json::Result<()> {
    match std::str::from_utf8(bytes) {
        Ok(text) => serde_json::to_writer(out, text),
        Err(_) => serde_json::to_writer(out, &*String::from_utf8_lossy(bytes)),
    }
}
