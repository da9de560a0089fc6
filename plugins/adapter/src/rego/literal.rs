//! Reads what `opa_value_dump` writes: JSON, but with sets, and with keys of any type.
use rego_format::Term;

pub fn parse(mut text: &str) -> Option<Term> {
    term(&mut text)
}

fn skip(rest: &mut &str, prefix: &str) -> bool {
    rest.strip_prefix(prefix)
        .map(|after| *rest = after.trim_start())
        .is_some()
}

fn term(rest: &mut &str) -> Option<Term> {
    if rest.starts_with('"') {
        let mut strings = serde_json::Deserializer::from_str(rest).into_iter();
        let text = strings.next()?.ok()?;
        *rest = &rest[strings.byte_offset()..];
        return Some(Term::String(text));
    }
    let is_array = skip(rest, "[");
    if is_array || skip(rest, "{") {
        let (mut items, mut pairs) = (Vec::new(), Vec::new());
        while !skip(rest, if is_array { "]" } else { "}" }) {
            let item = term(rest)?;
            if skip(rest, ":") {
                pairs.push((item, term(rest)?));
            } else {
                items.push(item);
            }
            skip(rest, ",");
        }
        return Some(match (is_array, items.is_empty()) {
            (true, _) => Term::Array(items),
            (false, true) => Term::Object(pairs),
            (false, false) => Term::Set(items),
        });
    }
    let word;
    (word, *rest) = rest.split_at(rest.find([',', ':', ']', '}']).unwrap_or(rest.len()));
    Some(match word {
        "" => return None,
        "null" => Term::Null,
        "true" | "false" => Term::Bool(word == "true"),
        "set()" => Term::Set(Vec::new()),
        _ => Term::Number(word.to_owned()),
    })
}
