//! Reads YAML as OPA does: only the first document, with the scalars and merge keys of YAML 1.1, and with strings as keys.
use crate::{
    failure::{MAX_BYTES, MAX_DEPTH, within},
    term::Term,
};
use granit_parser::{Event, Parser, ScalarStyle};
use std::collections::BTreeMap;

pub fn is_valid(args: &[Term]) -> Option<Term> {
    Some(unmarshal(args).is_some().into())
}

pub fn unmarshal(args: &[Term]) -> Option<Term> {
    let mut reader = Reader::default();
    for event in Parser::new_from_str(args[0].text()?) {
        let (anchor, value) = match event.ok()?.0 {
            Event::Scalar {
                value: text,
                style,
                anchor_id,
                tag,
                ..
            } => {
                let is_text = match &tag {
                    Some(tag) => !matches!(tag.core_suffix(), Some("bool" | "float" | "int" | "null")),
                    None => !matches!(style, ScalarStyle::Plain { .. }),
                };
                (anchor_id, if is_text { Term::from(&*text) } else { scalar(&text)? })
            }
            Event::Alias { anchor_id, .. } => (0, reader.anchors.get(&anchor_id)?.clone()),
            Event::UnresolvedAlias { .. } => return None,
            Event::SequenceStart { anchor_id, .. } | Event::MappingStart { anchor_id, .. } => {
                within(reader.open.len(), MAX_DEPTH)?;
                reader.open.push((anchor_id, Vec::new()));
                continue;
            }
            Event::SequenceEnd { .. } => reader.open.pop().map(|(anchor, items)| (anchor, Term::Array(items)))?,
            Event::MappingEnd { .. } => reader
                .open
                .pop()
                .and_then(|(anchor, items)| Some((anchor, mapping(items)?)))?,
            _ => continue,
        };

        reader.remember(anchor, &value)?;
        match reader.open.last_mut() {
            Some((_, items)) => items.push(value),
            None => return Some(value),
        }
    }
    Some(Term::Null)
}

#[derive(Default)]
struct Reader {
    /// The anchor and the members of each collection that has not ended.
    open: Vec<(usize, Vec<Term>)>,
    anchors: BTreeMap<usize, Term>,
    /// The size of the values so far, each counted at every level above it.
    bytes: usize,
}

impl Reader {
    /// Keeps a value for its aliases. These can multiply the size and the depth of a document, so it also checks both.
    fn remember(&mut self, anchor: usize, value: &Term) -> Option<()> {
        let (size, depth) = value.measure();
        self.bytes += size;
        within(self.bytes, 2 * MAX_BYTES).and(within(self.open.len() + depth, MAX_DEPTH))?;
        if anchor != 0 {
            self.anchors.insert(anchor, value.clone());
        }
        Some(())
    }
}

/// Keys and values alternate in `items`. Of two equal keys, the later one counts.
fn mapping(items: Vec<Term>) -> Option<Term> {
    let mut fields = BTreeMap::new();
    let mut items = items.into_iter();
    while let Some((key, value)) = items.next().zip(items.next()) {
        match key {
            Term::String(name) if name == "<<" => {
                for merged in value.items().unwrap_or(std::slice::from_ref(&value)).iter().rev() {
                    for (name, value) in merged.pairs()? {
                        fields.insert(name.text()?.to_owned(), value.clone());
                    }
                }
            }
            Term::String(name) | Term::Number(name) => fields.extend([(name, value)]),
            Term::Bool(name) => fields.extend([(name.to_string(), value)]),
            _ => return None,
        }
    }
    Some(Term::Object(
        fields.into_iter().map(|(name, value)| (name.into(), value)).collect(),
    ))
}

/// Returns the value of a scalar without quotes, unless JSON has no such number.
fn scalar(text: &str) -> Option<Term> {
    let is_any = |words: &str| words.split(' ').any(|word| word == text);
    Some(match text {
        "" | "~" | "null" | "Null" | "NULL" => Term::Null,
        _ if is_any("y Y yes Yes YES true True TRUE on On ON") => true.into(),
        _ if is_any("n N no No NO false False FALSE off Off OFF") => false.into(),
        _ if is_any(".nan .NaN .NAN .inf .Inf .INF +.inf +.Inf +.INF -.inf -.Inf -.INF") => return None,
        _ if text.starts_with(|c: char| c.is_ascii_digit() || "+-.".contains(c)) => {
            number(&text.replace('_', "")).unwrap_or_else(|| text.into())
        }
        _ => text.into(),
    })
}

fn number(text: &str) -> Option<Term> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let (digits, radix) = match unsigned.as_bytes() {
        [b'0', b'x' | b'X', ..] => (&unsigned[2..], 16),
        [b'0', b'o' | b'O', ..] => (&unsigned[2..], 8),
        [b'0', b'b' | b'B', ..] => (&unsigned[2..], 2),
        [b'0', ..] => (unsigned, 8),
        _ => (unsigned, 10),
    };
    match u64::from_str_radix(digits, radix) {
        Ok(_) if digits.starts_with('+') => None,
        Ok(number) if text.starts_with('-') => Some(Term::number(-i128::from(number))),
        Ok(number) => Some(Term::number(number)),
        Err(_) => text
            .parse::<f64>()
            .ok()
            .filter(|number| number.is_finite())
            .map(Term::number),
    }
}
