//! Writes JSON as Go does, and applies JSON patches (RFC 6902). In Rego, a patch also reaches into sets, by their members.
use crate::{
    failure::{MAX_BYTES, MAX_DEPTH, within},
    term::Term,
};

pub fn marshal(args: &[Term]) -> Option<Term> {
    written(&args[0], None).map(Term::String)
}

pub fn marshal_with_options(args: &[Term]) -> Option<Term> {
    let mut prefix = None;
    let mut indent = None;
    let mut is_pretty = None;
    for (name, value) in args[1].pairs()? {
        match (name.text()?, value) {
            ("prefix", Term::String(text)) => prefix = Some(text.as_str()),
            ("indent", Term::String(text)) => indent = Some(text.as_str()),
            ("pretty", Term::Bool(value)) => is_pretty = Some(*value),
            _ => return None,
        }
    }
    if !is_pretty.unwrap_or(prefix.or(indent).is_some()) {
        return marshal(args);
    }
    let prefix = prefix.unwrap_or_default();
    let indent = indent.unwrap_or("\t");
    Some([prefix, &written(&args[0], Some((prefix, indent)))?].concat().into())
}

/// `layout` has the prefix of each line, and the indentation of each level.
fn written(term: &Term, layout: Option<(&str, &str)>) -> Option<String> {
    let mut out = String::new();
    write(term, layout, 0, &mut out)?;
    Some(out)
}

fn write(term: &Term, layout: Option<(&str, &str)>, depth: usize, out: &mut String) -> Option<()> {
    let mut members = Vec::from_iter(term.items().into_iter().flatten().map(|item| (None, item)));
    let [open, close] = match term {
        Term::Array(_) => ['[', ']'],
        Term::Set(_) => {
            members.sort_by(|one, other| one.1.compare(other.1));
            ['[', ']']
        }
        Term::Object(pairs) => {
            for (key, value) in pairs {
                let name = key.text().map(str::to_owned).or_else(|| written(key, None))?;
                members.push((Some(name), value));
            }
            members.sort_by(|one, other| one.0.cmp(&other.0));
            ['{', '}']
        }
        _ => {
            *out += &term.text().map_or_else(|| term.to_string(), quote);
            return Some(());
        }
    };

    let new_line = |depth: usize, out: &mut String| {
        if let Some((prefix, indent)) = layout {
            out.extend(["\n", prefix].into_iter().chain(std::iter::repeat_n(indent, depth)));
        }
        within(out.len(), MAX_BYTES)
    };

    out.push(open);
    for (index, (name, value)) in members.iter().enumerate() {
        out.extend((index > 0).then_some(','));
        new_line(depth + 1, out)?;
        if let Some(name) = name {
            out.extend([quote(name).as_str(), if layout.is_some() { ": " } else { ":" }]);
        }
        write(value, layout, depth + 1, out)?;
    }
    if !members.is_empty() {
        new_line(depth, out)?;
    }
    out.push(close);
    Some(())
}

/// Go also escapes the characters that are special in HTML.
fn quote(text: &str) -> String {
    let mut quoted = String::from('"');
    for c in text.chars() {
        match c {
            '"' | '\\' => quoted.extend(['\\', c]),
            '\x08'..='\n' | '\x0C' | '\r' => quoted.extend(['\\', char::from(b"btn fr"[c as usize - 8])]),
            '\0'..='\x1F' | '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => quoted += &format!("\\u{:04x}", c as u32),
            _ => quoted.push(c),
        }
    }
    quoted + "\""
}

/// The result is undefined if one operation cannot be applied.
pub fn patch(args: &[Term]) -> Option<Term> {
    let Term::Array(operations) = &args[1] else { return None };
    let mut document = args[0].clone();
    let mut bytes = 0;
    for operation in operations {
        let path = segments(operation.field("path")?)?;
        let from = || segments(operation.field("from")?);
        let value = match operation.field("op")?.text()? {
            "add" => operation.field("value")?.clone(),
            "copy" => find(&mut document, &from()?)?.clone(),
            "move" => remove(&mut document, &from()?)?,
            "replace" => remove(&mut document, &path).and(operation.field("value"))?.clone(),
            "remove" => {
                remove(&mut document, &path)?;
                continue;
            }
            "test" if find(&mut document, &path)?.equals(operation.field("value")?) => continue,
            _ => return None,
        };
        // Each copy can double the document.
        let (size, depth) = value.measure();
        bytes += size;
        within(bytes, MAX_BYTES).and(within(path.len() + depth, MAX_DEPTH))?;
        add(&mut document, &path, value)?;
    }
    Some(document)
}

fn segments(path: &Term) -> Option<Vec<Term>> {
    let segment = |text: &str| text.replace("~1", "/").replace("~0", "~").into();
    match path {
        Term::Array(segments) => Some(segments.clone()),
        Term::String(text) if text.is_empty() => Some(Vec::new()),
        _ => Some(path.text()?.trim_start_matches('/').split('/').map(segment).collect()),
    }
}

fn index(segment: &Term) -> Option<usize> {
    match segment.text() {
        Some(text) => text.parse().ok().filter(|_| text == "0" || !text.starts_with('0')),
        None => segment.integer()?.try_into().ok(),
    }
}

/// Returns the position of an existing member.
fn position(parent: &Term, segment: &Term) -> Option<usize> {
    match parent {
        Term::Array(items) => index(segment).filter(|index| *index < items.len()),
        Term::Set(items) => items.iter().position(|item| item.equals(segment)),
        _ => parent.pairs()?.iter().position(|pair| pair.0.equals(segment)),
    }
}

fn find<'a>(document: &'a mut Term, path: &[Term]) -> Option<&'a mut Term> {
    path.iter().try_fold(document, |parent, segment| {
        let at = position(parent, segment)?;
        match parent {
            Term::Array(items) | Term::Set(items) => items.get_mut(at),
            Term::Object(pairs) => Some(&mut pairs.get_mut(at)?.1),
            _ => None,
        }
    })
}

fn remove(document: &mut Term, path: &[Term]) -> Option<Term> {
    let Some((last, above)) = path.split_last() else {
        return Some(std::mem::replace(document, Term::Null));
    };
    let parent = find(document, above)?;
    let at = position(parent, last)?;
    match parent {
        Term::Array(items) | Term::Set(items) => Some(items.remove(at)),
        Term::Object(pairs) => Some(pairs.remove(at).1),
        _ => None,
    }
}

fn add(document: &mut Term, path: &[Term], value: Term) -> Option<()> {
    let Some((last, above)) = path.split_last() else {
        *document = value;
        return Some(());
    };
    match find(document, above)? {
        Term::Array(items) if last.text() == Some("-") => items.push(value),
        Term::Array(items) => items.insert(index(last).filter(|index| *index <= items.len())?, value),
        Term::Set(items) if last.equals(&value) => {
            items.retain(|item| !item.equals(last));
            items.push(value);
        }
        Term::Object(pairs) => {
            pairs.retain(|pair| !pair.0.equals(last));
            pairs.push((last.clone(), value));
        }
        _ => return None,
    }
    Some(())
}
