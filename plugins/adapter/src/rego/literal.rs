//! Reads and writes the format of `opa_value_dump` and `opa_value_parse`: JSON, but with sets, and with keys of any type.
use rego_builtins::Term;

pub fn parse(mut text: &str) -> Option<Term> {
    term(&mut text)
}

pub fn write(term: &Term) -> String {
    let list = |members: Vec<String>| members.join(",");
    match term {
        Term::String(text) => serde_json::Value::from(text.as_str()).to_string(),
        Term::Array(items) => format!("[{}]", list(items.iter().map(write).collect())),
        Term::Set(items) if !items.is_empty() => format!("{{{}}}", list(items.iter().map(write).collect())),
        Term::Object(pairs) => {
            let fields = pairs
                .iter()
                .map(|(key, value)| format!("{}:{}", write(key), write(value)));
            format!("{{{}}}", list(fields.collect()))
        }
        _ => term.to_string(),
    }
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
        let mut items = Vec::new();
        let mut pairs = Vec::new();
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
