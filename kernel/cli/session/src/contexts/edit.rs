//! Changes values in a text of YAML or JSON, and leaves all other bytes as they are.
use serde_json::{Map, Value, json};
use serde_saphyr::granit_parser::{Event, Parser, ScalarStyle, StructureStyle};
use std::ops::Range;

/// Returns a text that means `new`, given one that means `old`; `None` if its form is not understood. The caller must check the
/// result, since aliases can spread a change.
pub fn edited(text: &str, old: &Value, new: &Value) -> Option<String> {
    let mut editor = Editor {
        text,
        edits: Vec::new(),
    };
    editor.patch(&parse(text)?, old, new)?;
    // The sort is stable, so an addition to an inner collection stays before one to the outer.
    editor.edits.sort_by_key(|(range, _)| range.start);
    let mut result = String::new();
    let mut at = 0;
    for (range, replacement) in editor.edits {
        result += text.get(at..range.start)?;
        result += &replacement.replace('\n', line_break(text));
        at = range.end;
    }
    Some(result + text.get(at..)?)
}

/// Returns `new` below the comments of `old`, with its line breaks.
pub fn with_comments_of(old: &str, new: &str) -> String {
    let events = Parser::new_from_str(old).map_while(Result::ok);
    let comments = events.filter_map(|(event, _)| match event {
        Event::Comment { value, .. } => Some(format!("#{value}\n")),
        _ => None,
    });
    (String::from_iter(comments) + new).replace('\n', line_break(old))
}

fn line_break(text: &str) -> &'static str {
    if text.contains("\r\n") { "\r\n" } else { "\n" }
}

#[derive(Default, PartialEq)]
enum Shape {
    Scalar(String),
    #[default]
    Alias,
    List,
    Mapping,
}

#[derive(Default)]
struct YamlNode {
    shape: Shape,
    /// True for a collection in brackets.
    is_flow: bool,
    span: Range<usize>,
    /// Those of a mapping are keys and values in turn.
    children: Vec<YamlNode>,
}

fn parse(text: &str) -> Option<YamlNode> {
    let mut open = vec![YamlNode::default()];
    for parsed in Parser::new_from_str(text) {
        let (event, span) = parsed.ok()?;
        let mut node = YamlNode {
            span: span.byte_range()?,
            ..YamlNode::default()
        };

        match event {
            Event::SequenceStart { style, .. } | Event::MappingStart { style, .. } => {
                node.shape = if matches!(event, Event::SequenceStart { .. }) {
                    Shape::List
                } else {
                    Shape::Mapping
                };
                node.is_flow = style == StructureStyle::Flow;
                open.push(node);
                continue;
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => {
                let bracket = node.span.start;
                node = open.pop()?;
                node.span.end = if node.is_flow {
                    bracket + 1
                } else {
                    node.children.last()?.span.end
                };
            }
            // A value that is left out has no position of its own.
            Event::Scalar {
                value,
                style: ScalarStyle::Plain { .. },
                ..
            } if value == "~" && text.get(node.span.clone()) != Some("~") => {
                let key = open.last()?.children.last()?.span.end;
                let end = key + text.get(key..)?.find(':')? + 1;
                node.span = end..end;
            }
            Event::Scalar { value, .. } => {
                node.shape = Shape::Scalar(value.into_owned());
                node.span.end = text.get(..node.span.end)?.trim_end().len();
            }
            Event::Alias { .. } => {}
            Event::DocumentEnd { .. } => break,
            _ => continue,
        }
        open.last_mut()?.children.push(node);
    }
    open.pop()?.children.pop()
}

struct Editor<'a> {
    text: &'a str,
    edits: Vec<(Range<usize>, String)>,
}

impl Editor<'_> {
    /// Returns `None` if the node must be replaced as a whole.
    fn patch(&mut self, node: &YamlNode, old: &Value, new: &Value) -> Option<()> {
        match (&node.shape, old, new) {
            _ if old == new => Some(()),
            (Shape::Mapping, Value::Object(old), Value::Object(new)) if !new.is_empty() => self.mapping(node, old, new),
            (Shape::List, Value::Array(old), Value::Array(new)) if !new.is_empty() => self.list(node, old, new),
            _ => None,
        }
    }

    fn mapping(&mut self, node: &YamlNode, old: &Map<String, Value>, new: &Map<String, Value>) -> Option<()> {
        let (pairs, _) = node.children.as_chunks::<2>();
        let spans = Vec::from_iter(pairs.iter().map(|[key, value]| key.span.start..value.span.end));
        let column = self.column(spans.first()?.start)?;
        let mut missing = new.clone();
        missing.retain(|name, value| old.get(name) != Some(value));
        for (index, [key, value]) in pairs.iter().enumerate() {
            let Shape::Scalar(name) = &key.shape else { continue };
            let before = self.edits.len();
            if let Some(wanted) = missing.remove(name) {
                if old.get(name).and_then(|old| self.patch(value, old, &wanted)).is_none() {
                    self.edits.truncate(before);
                    let text = if node.is_flow {
                        format!(": {wanted}")
                    } else {
                        block(&json!({ "k": wanted }), column)?.strip_prefix('k')?.to_owned()
                    };
                    self.edits.push((key.span.end..value.span.end, text));
                }
            } else if old.contains_key(name) && !new.contains_key(name) {
                self.remove(node, &spans, index)?;
            }
        }
        missing
            .into_iter()
            .try_for_each(|(name, value)| self.append(node, column, &json!({ name: value })))
    }

    /// Expects items with names, in their old order, and new ones at the end.
    fn list(&mut self, node: &YamlNode, old: &[Value], new: &[Value]) -> Option<()> {
        let span = |item: &YamlNode| {
            let start = if node.is_flow {
                item.span.start
            } else {
                self.text.get(..item.span.start)?.rfind('-')?
            };
            Some(start..item.span.end)
        };
        let spans: Vec<_> = node.children.iter().map(span).collect::<Option<_>>()?;
        let column = self.column(spans.first()?.start)?;
        let mut wanted = new.iter().peekable();
        for (index, (item, before)) in node.children.iter().zip(old).enumerate() {
            let is_named =
                |item: &Value, other: Option<&Value>| other.is_some_and(|other| other["name"] == item["name"]);
            match wanted.next_if(|next| is_named(next, Some(before)) || !is_named(next, old.get(index + 1))) {
                Some(next) => self.patch(item, before, next)?,
                None => self.remove(node, &spans, index)?,
            }
        }
        wanted.try_for_each(|item| self.append(node, column, &json!([item])))
    }

    /// Removes one of the entries of a collection, with its comma or its lines.
    fn remove(&mut self, node: &YamlNode, spans: &[Range<usize>], index: usize) -> Option<()> {
        let span = spans.get(index)?;
        let range = if !node.is_flow {
            let above = self.text.get(..span.start)?.trim_end_matches(' ').strip_suffix('\n')?;
            above.trim_end_matches('\r').len()..self.line_end(span.end)?
        } else if index == 0 {
            span.start..spans.get(1)?.start
        } else {
            spans[index - 1].end..span.end
        };
        self.edits.push((range, String::new()));
        Some(())
    }

    /// Adds the entries of `more`, which is a collection of the node's shape.
    fn append(&mut self, node: &YamlNode, column: usize, more: &Value) -> Option<()> {
        let end = node.children.last()?.span.end;
        let (at, text) = if node.is_flow {
            let json = more.to_string();
            (end, format!(", {}", json.get(1..json.len() - 1)?))
        } else {
            (
                self.line_end(end)?,
                format!("\n{}{}", " ".repeat(column), block(more, column)?),
            )
        };
        self.edits.push((at..at, text));
        Some(())
    }

    fn column(&self, at: usize) -> Option<usize> {
        self.text.get(..at)?.rsplit('\n').next().map(str::len)
    }

    fn line_end(&self, at: usize) -> Option<usize> {
        let rest = self.text.get(at..)?;
        Some(at + rest.find(['\r', '\n']).unwrap_or(rest.len()))
    }
}

/// Formats a value in block style, for a position in this column.
fn block(value: &Value, column: usize) -> Option<String> {
    let text = sampan_manifests::yaml::to_text(value).ok()?;
    Some(text.trim_end().replace('\n', &format!("\n{}", " ".repeat(column))))
}
