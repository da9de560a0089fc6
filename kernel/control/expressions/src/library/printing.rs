//! The function `format` of strings: `'%s has %d'.format([name, count])`.
use crate::{
    Budget, Value as V,
    error::{EvalError, Evaluated},
};

const MAX_PRECISION: usize = 100;

pub(super) fn call<'a>(name: &str, arguments: &[V<'a>], budget: &mut Budget) -> Evaluated<V<'a>> {
    let ("format", [V::String(template), values]) = (name, arguments) else {
        return Err(EvalError::NoOverload);
    };

    let mut values = values.items(budget)?.into_iter();
    let mut out = String::new();
    let mut rest = &**template;
    while let Some((before, clause)) = rest.split_once('%') {
        out.push_str(before);

        let end = clause.trim_start_matches(|c: char| c == '.' || c.is_ascii_digit());
        let precision = clause[..clause.len() - end.len()]
            .trim_start_matches('.')
            .parse()
            .unwrap_or(6);
        let verb = end
            .chars()
            .next()
            .ok_or_else(|| EvalError::failed("the format ends within a clause"))?;
        rest = &end[verb.len_utf8()..];
        if verb == '%' {
            out.push('%');
            continue;
        }

        let value = values
            .next()
            .ok_or_else(|| EvalError::failed("the format has more clauses than values"))?;
        let text = formatted(verb, MAX_PRECISION.min(precision), &value, budget)?;
        budget.charge_bytes(text.len())?;
        out.push_str(&text);
    }
    Ok(V::string(out + rest))
}

fn formatted(verb: char, precision: usize, value: &V<'_>, budget: &mut Budget) -> Evaluated<String> {
    let hex = |bytes: &[u8]| {
        bytes
            .iter()
            .flat_map(|byte| [byte >> 4, byte & 15])
            .filter_map(|digit| char::from_digit(digit.into(), 16))
            .collect()
    };

    Ok(match (verb, value, value.integer(), value.double()) {
        ('s', ..) => shown(value, false, budget)?,
        ('X', ..) => formatted('x', precision, value, budget)?.to_ascii_uppercase(),
        ('d', _, Some(whole), _) => whole.to_string(),
        ('x' | 'o' | 'b', _, Some(whole), _) => {
            let sign = if whole < 0 { "-" } else { "" };
            let size = whole.unsigned_abs();
            match verb {
                'x' => format!("{sign}{size:x}"),
                'o' => format!("{sign}{size:o}"),
                _ => format!("{sign}{size:b}"),
            }
        }
        ('b', V::Bool(value), ..) => u8::from(*value).to_string(),
        ('x', V::String(text), ..) => hex(text.as_bytes()),
        ('x', V::Bytes(bytes), ..) => hex(bytes),
        ('f', _, _, Some(number)) => format!("{number:.precision$}"),
        ('e', _, _, Some(number)) => format!("{number:.precision$e}"),
        _ => {
            return Err(EvalError::failed(format!(
                "the clause %{verb} cannot format a {}",
                value.type_name()
            )));
        }
    })
}

/// Returns the text of `%s`. Strings within lists and maps have quotes.
fn shown(value: &V<'_>, is_nested: bool, budget: &mut Budget) -> Evaluated<String> {
    let text = match value {
        V::Null => "null".to_owned(),
        V::Type(name) => (*name).to_owned(),
        V::String(text) if is_nested => serde_json::Value::from(&**text).to_string(),
        list if list.is_list() => {
            let items = list.items(budget)?.into_iter().map(|item| shown(&item, true, budget));
            format!("[{}]", items.collect::<Evaluated<Vec<_>>>()?.join(", "))
        }
        map if map.is_map() => {
            let mut entries = Vec::new();
            for (key, value) in map.entries(budget)? {
                entries.push(format!(
                    "{}:{}",
                    shown(&key, true, budget)?,
                    shown(&value, true, budget)?
                ));
            }
            entries.sort();
            format!("{{{}}}", entries.join(", "))
        }
        _ => value.text()?,
    };
    budget.charge_bytes(text.len())?;
    Ok(text)
}
