//! Functions of strings. Positions count code points.
use crate::{
    Budget, Value as V,
    error::{EvalError, Evaluated},
};

pub(super) fn call<'a>(name: &str, arguments: &[V<'a>], budget: &mut Budget) -> Evaluated<V<'a>> {
    let [V::String(text), rest @ ..] = arguments else {
        return match (name, arguments) {
            ("join", [list]) => join(list, "", budget),
            ("join", [list, V::String(separator)]) => join(list, separator, budget),
            _ => Err(EvalError::NoOverload),
        };
    };

    let text: &str = text;
    Ok(match (name, rest) {
        ("contains", [V::String(part)]) => V::Bool(text.contains(&**part)),
        ("startsWith", [V::String(part)]) => V::Bool(text.starts_with(&**part)),
        ("endsWith", [V::String(part)]) => V::Bool(text.ends_with(&**part)),
        ("lowerAscii", []) => V::string(text.to_ascii_lowercase()),
        ("upperAscii", []) => V::string(text.to_ascii_uppercase()),
        ("trim", []) => V::string(text.trim()),
        ("reverse", []) => V::string(text.chars().rev().collect::<String>()),
        ("strings.quote", []) => V::string(serde_json::Value::from(text).to_string()),
        ("jsonpatch.escapeKey", []) => V::string(text.replace('~', "~0").replace('/', "~1")),
        ("charAt", [V::Int(at)]) => V::string(text[offset(text, *at)?..].chars().take(1).collect::<String>()),
        ("substring", [V::Int(start)]) => V::string(&text[offset(text, *start)?..]),
        ("substring", [V::Int(start), V::Int(end)]) => {
            let part = text.get(offset(text, *start)?..offset(text, *end)?);
            V::string(
                part.ok_or_else(|| EvalError::failed(format!("invalid substring range. start: {start}, end: {end}")))?,
            )
        }
        ("indexOf", [V::String(part)]) => position(text, text.find(&**part)),
        ("indexOf", [V::String(part), V::Int(from)]) => {
            let from = offset(text, *from)?;
            position(text, text[from..].find(&**part).map(|at| from + at))
        }
        ("lastIndexOf", [V::String(part)]) => position(text, text.rfind(&**part)),
        ("lastIndexOf", [V::String(part), V::Int(last)]) => {
            let end = text.floor_char_boundary(offset(text, *last)? + part.len());
            position(text, text[..end].rfind(&**part))
        }
        ("replace", [V::String(old), V::String(new), limit @ ..]) => {
            let limit = limit_of(limit)?;
            budget.charge_bytes(text.matches(&**old).take(limit).count().saturating_mul(new.len()))?;
            V::string(text.replacen(&**old, new, limit))
        }
        ("split", [V::String(separator), limit @ ..]) => split(text, separator, limit_of(limit)?, budget)?,
        _ => return Err(EvalError::NoOverload),
    })
}

/// Returns the optional last argument that limits a number of results. A negative one is no limit.
pub(super) fn limit_of(arguments: &[V<'_>]) -> Evaluated<usize> {
    match arguments {
        [] => Ok(usize::MAX),
        [V::Int(limit)] => Ok(usize::try_from(*limit).unwrap_or(usize::MAX)),
        _ => Err(EvalError::NoOverload),
    }
}

/// Returns the offset in bytes of a position, which may be the end.
fn offset(text: &str, position: i64) -> Evaluated<usize> {
    let mut offsets = text.char_indices().map(|(offset, _)| offset).chain([text.len()]);
    let found = usize::try_from(position)
        .ok()
        .and_then(|position| offsets.nth(position));
    found.ok_or_else(|| EvalError::failed(format!("index out of range: {position}")))
}

fn position<'a>(text: &str, offset: Option<usize>) -> V<'a> {
    offset.map_or(V::Int(-1), |offset| V::count(text[..offset].chars().count()))
}

fn split<'a>(text: &str, separator: &str, limit: usize, budget: &mut Budget) -> Evaluated<V<'a>> {
    // Rust finds an empty separator at both ends, too.
    let ends = usize::from(separator.is_empty());
    let parts = text.splitn(limit.saturating_add(ends), separator).skip(ends);
    let parts = parts.filter(|part| ends == 0 || !part.is_empty());
    let parts = parts.map(|part| budget.charge(1).map(|()| V::string(part)));
    parts.collect::<Evaluated<_>>().map(V::list)
}

fn join<'a>(list: &V<'a>, separator: &str, budget: &mut Budget) -> Evaluated<V<'a>> {
    let mut joined = String::new();
    for (at, item) in list.items(budget)?.iter().enumerate() {
        let V::String(text) = item else {
            return Err(EvalError::NoOverload);
        };
        budget.charge_bytes(text.len() + separator.len())?;
        joined.push_str(if at == 0 { "" } else { separator });
        joined.push_str(text);
    }
    Ok(V::string(joined))
}
