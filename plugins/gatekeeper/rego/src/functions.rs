//! The operators, and the functions that OPA compiles into a policy but `regorus` lacks or has otherwise.
use crate::{
    budget,
    json::Json,
    numbers::{fold, to_number},
    paths::text,
    sorting::{compare, members},
};
use base64::{
    Engine,
    alphabet::{Alphabet, STANDARD, URL_SAFE},
    engine::{GeneralPurpose, GeneralPurposeConfig},
};
use regorus::Value;
use std::collections::{BTreeMap, BTreeSet};

/// `None` is Rego's undefined. The compiler checks the number of arguments.
pub type Function = fn(&[Value]) -> Option<Value>;

/// Each has its name and the number of its arguments.
pub const FUNCTIONS: &[(&str, usize, Function)] = &[
    ("equal", 2, |args| Some((args[0] == args[1]).into())),
    ("neq", 2, |args| Some((args[0] != args[1]).into())),
    ("lt", 2, |args| Some(compare(&args[0], &args[1]).is_lt().into())),
    ("lte", 2, |args| Some(compare(&args[0], &args[1]).is_le().into())),
    ("gt", 2, |args| Some(compare(&args[0], &args[1]).is_gt().into())),
    ("gte", 2, |args| Some(compare(&args[0], &args[1]).is_ge().into())),
    ("plus", 2, |args| arithmetic('+', args)),
    ("minus", 2, |args| arithmetic('-', args).or_else(|| of_sets('-', args))),
    ("mul", 2, |args| arithmetic('*', args)),
    ("div", 2, |args| arithmetic('/', args)),
    ("rem", 2, remainder),
    ("and", 2, |args| of_sets('&', args)),
    ("or", 2, |args| of_sets('|', args)),
    ("set_diff", 2, |args| of_sets('-', args)),
    ("internal.member_2", 2, is_member),
    ("internal.member_3", 3, |args| {
        Some((args[2][&args[0]] == args[1]).into())
    }),
    ("all", 1, |args| Some(items(&args[0])?.into_iter().all(is_true).into())),
    ("any", 1, |args| Some(items(&args[0])?.into_iter().any(is_true).into())),
    ("array.flatten", 1, flatten),
    ("base64.decode", 1, |args| from_base64(text(&args[0])?, &STANDARD)),
    ("base64.is_valid", 1, |args| {
        Some(
            text(&args[0])
                .and_then(|text| from_base64(text, &STANDARD))
                .is_some()
                .into(),
        )
    }),
    ("base64url.decode", 1, from_base64url),
    ("indexof", 2, index_of),
    ("json.filter", 2, |args| select_paths(args, true)),
    ("json.is_valid", 1, |args| Some(is_json(&args[0]).into())),
    ("json.remove", 2, |args| select_paths(args, false)),
    ("json.unmarshal", 1, unmarshal),
    ("lower", 1, |args| change_case(&args[0], char::to_lowercase)),
    ("max", 1, max),
    ("min", 1, min),
    ("numbers.range", 2, range),
    ("product", 1, |args| {
        fold('*', &1_i64.into(), items(&args[0])?.iter().copied())
    }),
    ("sort", 1, sort),
    ("strings.replace_n", 2, replace_each),
    ("substring", 3, substring),
    ("sum", 1, |args| {
        fold('+', &0_i64.into(), items(&args[0])?.iter().copied())
    }),
    ("to_number", 1, to_number),
    ("trace", 1, |args| {
        matches!(args[0], Value::String(_)).then(|| true.into())
    }),
    ("upper", 1, |args| change_case(&args[0], char::to_uppercase)),
    ("walk", 1, walk),
];

fn arithmetic(operator: char, args: &[Value]) -> Option<Value> {
    fold(operator, &args[0], args[1..].iter())
}

fn remainder(args: &[Value]) -> Option<Value> {
    let one = args[0].as_number().ok()?;
    let other = args[1].as_number().ok()?;
    let is_defined = one.is_integer() && other.is_integer() && args[1] != Value::from(0_i64);
    is_defined.then(|| one.clone().modulo(other).ok().map(Value::from))?
}

fn of_sets(operator: char, args: &[Value]) -> Option<Value> {
    let [Value::Set(one), Value::Set(other)] = args else {
        return None;
    };
    Some(Value::from(match operator {
        '&' => one.intersection(other),
        '|' => one.union(other),
        _ => one.difference(other),
    }))
}

fn is_member(args: &[Value]) -> Option<Value> {
    Some(Value::from(match &args[1] {
        Value::Array(items) => items.contains(&args[0]),
        Value::Set(items) => items.contains(&args[0]),
        Value::Object(fields) => fields.values().any(|value| *value == args[0]),
        _ => false,
    }))
}

fn is_true(value: &Value) -> bool {
    matches!(value, Value::Bool(true))
}

fn items(collection: &Value) -> Option<Vec<&Value>> {
    match collection {
        Value::Array(items) => Some(items.iter().collect()),
        Value::Set(items) => Some(items.iter().collect()),
        _ => None,
    }
}

fn flatten(args: &[Value]) -> Option<Value> {
    let items = args[0].as_array().ok()?.iter().take_while(|_| !budget::is_spent());
    let flat = items.flat_map(|item| match item {
        Value::Array(inner) => inner.to_vec(),
        _ => vec![item.clone()],
    });
    Some(Vec::from_iter(flat).into())
}

pub fn is_json(value: &Value) -> bool {
    text(value).is_some_and(|text| serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok())
}

fn unmarshal(args: &[Value]) -> Option<Value> {
    Some(serde_json::from_str::<Json>(text(&args[0])?).ok()?.0)
}

fn range(args: &[Value]) -> Option<Value> {
    let from = args[0].as_i64().ok()?;
    let to = args[1].as_i64().ok()?;
    let numbers = (from..=to).chain((to..=from).rev().filter(|_| to < from));
    let numbers = numbers.take_while(|_| !budget::is_spent());
    Some(numbers.map(Value::from).collect::<Vec<_>>().into())
}

/// Returns each pair of a path and the value there, parents before their members.
fn walk(args: &[Value]) -> Option<Value> {
    let mut pairs = Vec::<Value>::new();
    let mut pending = vec![(Vec::new(), &args[0])];
    while let Some((path, value)) = pending.pop().filter(|_| !budget::is_spent()) {
        let members: Vec<(Value, &Value)> = match value {
            Value::Array(items) => (0_usize..).map(Value::from).zip(items.iter()).collect(),
            _ => members(value)
                .into_iter()
                .map(|(key, member)| (key.clone(), member))
                .collect(),
        };
        pending.extend(
            members
                .into_iter()
                .rev()
                .map(|(key, member)| ([&path[..], &[key]].concat(), member)),
        );
        pairs.push(vec![Value::from(path), value.clone()].into());
    }
    Some(pairs.into())
}

fn sort(args: &[Value]) -> Option<Value> {
    let mut items = items(&args[0])?;
    items.sort_by(|one, other| compare(one, other));
    Some(Vec::from_iter(items.into_iter().cloned()).into())
}

fn max(args: &[Value]) -> Option<Value> {
    items(&args[0])?
        .into_iter()
        .max_by(|one, other| compare(one, other))
        .cloned()
}

/// In a set with other members, OPA overlooks `null`.
fn min(args: &[Value]) -> Option<Value> {
    let mut items = items(&args[0])?;
    if matches!(args[0], Value::Set(_)) && items.len() > 1 {
        items.retain(|item| **item != Value::Null);
    }
    items.into_iter().min_by(|one, other| compare(one, other)).cloned()
}

/// Go replaces each character by one other, so `ß` stays.
fn change_case<T: Iterator<Item = char>>(value: &Value, change: fn(char) -> T) -> Option<Value> {
    let changed = text(value)?.chars().map(|old| {
        let mut new = change(old);
        match (new.next(), new.next()) {
            (Some(new), None) => new,
            _ if old == 'İ' => 'i',
            _ => old,
        }
    });
    Some(String::from_iter(changed).into())
}

/// The index counts characters. OPA does not search for an empty text.
fn index_of(args: &[Value]) -> Option<Value> {
    let whole = text(&args[0])?;
    let part = text(&args[1]).filter(|part| !part.is_empty())?;
    Some(
        whole
            .find(part)
            .map_or((-1_i64).into(), |at| whole[..at].chars().count().into()),
    )
}

/// The arguments are the text, the start and the length in characters. A negative length stands for the rest.
fn substring(args: &[Value]) -> Option<Value> {
    let start = usize::try_from(args[1].as_u64().ok()?).unwrap_or(usize::MAX);
    let length = usize::try_from(args[2].as_i64().ok()?).unwrap_or(usize::MAX);
    Some(String::from_iter(text(&args[0])?.chars().skip(start).take(length)).into())
}

/// The arguments are the replacements and the text. At each place the first key that fits counts, and an empty one fits once.
fn replace_each(args: &[Value]) -> Option<Value> {
    let pairs = args[0].as_object().ok()?.iter_sorted();
    let pairs = pairs.map(|(old, new)| text(old).zip(text(new)));
    let pairs = pairs.collect::<Option<Vec<_>>>()?;
    let mut rest = text(&args[1])?;
    let mut result = String::new();
    let mut was_empty = false;
    while !budget::is_spent() {
        budget::charge(10 * pairs.len() as u64);
        let mut fitting = pairs.iter().filter(|(old, _)| rest.starts_with(old));
        let found = fitting.find(|(old, _)| !(was_empty && old.is_empty()));
        was_empty = found.is_some_and(|(old, _)| old.is_empty());
        let next = || rest.chars().next().map(|next| &rest[..next.len_utf8()]);
        let Some((old, new)) = found.copied().or_else(|| next().zip(next())) else {
            break;
        };
        result += new;
        rest = &rest[old.len()..];
    }
    Some(result.into())
}

/// As in Go, line breaks and the unused bits of the last digit are ignored.
fn from_base64(text: &str, alphabet: &Alphabet) -> Option<Value> {
    let config = GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true);
    let bytes = GeneralPurpose::new(alphabet, config)
        .decode(text.replace(['\r', '\n'], ""))
        .ok()?;
    Some(String::from_utf8_lossy(&bytes).as_ref().into())
}

/// The padding is optional.
fn from_base64url(args: &[Value]) -> Option<Value> {
    let text = text(&args[0])?;
    let missing = if text.ends_with('=') {
        0
    } else {
        text.len().wrapping_neg() % 4
    };
    from_base64(&(text.to_owned() + &"=".repeat(missing)), &URL_SAFE)
}

/// The arguments are an object and paths, such as `"a/b"` or `["a", "b"]`. The result has only these paths, or all others.
fn select_paths(args: &[Value], keeps: bool) -> Option<Value> {
    let segment = |text: &str| Value::from(text.replace("~1", "/").replace("~0", "~"));
    let paths = items(&args[1])?.into_iter().map(|path| match path {
        Value::Array(segments) => Some(segments.to_vec()),
        Value::String(text) if text.is_empty() => Some(Vec::new()),
        _ => Some(text(path)?.trim_start_matches('/').split('/').map(segment).collect()),
    });
    let paths = paths.collect::<Option<Vec<_>>>()?;
    let paths = paths.iter().map(Vec::as_slice).filter(|path| !path.is_empty());
    args[0].as_object().ok()?;
    selected(&args[0], &Vec::from_iter(paths), keeps)
}

/// Returns `None` if nothing of the value stays.
fn selected(value: &Value, paths: &[&[Value]], keeps: bool) -> Option<Value> {
    let is_named = paths.iter().any(|path| path.is_empty());
    let member = |key: &Value, member: &Value| {
        budget::charge(10 * paths.len() as u64);
        let below = paths
            .iter()
            .filter_map(|path| path.strip_prefix(std::slice::from_ref(key)));
        match Vec::from_iter(below) {
            below if below.is_empty() || budget::is_spent() => (!keeps).then(|| member.clone()),
            below => selected(member, &below, keeps),
        }
    };
    Some(match value {
        _ if is_named => return keeps.then(|| value.clone()),
        Value::Array(items) => {
            let items = items.iter().enumerate();
            Vec::from_iter(items.filter_map(|(index, item)| member(&index.to_string().into(), item))).into()
        }
        Value::Set(items) => BTreeSet::from_iter(items.iter().filter_map(|item| member(item, item))).into(),
        Value::Object(fields) => {
            let fields = fields.iter_sorted();
            BTreeMap::from_iter(fields.filter_map(|(key, value)| Some((key.clone(), member(key, value)?)))).into()
        }
        _ => value.clone(),
    })
}
