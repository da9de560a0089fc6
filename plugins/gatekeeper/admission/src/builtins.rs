//! The built-in functions that the interpreter lacks, or has otherwise than OPA.
use crate::{budget, patterns};
use rego_format::Term;
use regorus::{Engine, Value, unstable::BUILTINS};

/// `None` is Rego's undefined. The interpreter checks the number of arguments.
type Function = fn(&[Value]) -> Option<Value>;

const FUNCTIONS: [(&str, u8, Function); 11] = [
    ("all", 1, |args| Some(items(&args[0])?.into_iter().all(is_true).into())),
    ("any", 1, |args| Some(items(&args[0])?.into_iter().any(is_true).into())),
    ("glob.match", 3, glob_match),
    ("numbers.range", 2, range),
    ("re_match", 2, patterns::is_match),
    ("regex.find_all_string_submatch_n", 3, patterns::find_groups),
    ("regex.find_n", 3, patterns::find),
    ("regex.match", 2, patterns::is_match),
    ("regex.replace", 3, patterns::replace),
    ("sprintf", 2, sprintf),
    ("to_number", 1, to_number),
];

/// One call can fill the memory, and the budget cannot interrupt it.
const UNBOUNDED: &str = "numbers.range_step";

pub fn add(engine: &mut Engine) -> Result<(), String> {
    for (name, arity, function) in FUNCTIONS {
        let call = move |args: Vec<Value>| Ok(function(&args).unwrap_or(Value::Undefined));
        engine
            .add_extension(name.to_owned(), arity, Box::new(call))
            .map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// Returns the number of arguments of a built-in function, if it is supported.
pub fn arity(name: &str) -> Option<usize> {
    let own = FUNCTIONS.iter().find(|own| own.0 == name).map(|own| own.1);
    let arity = own.or_else(|| Some(BUILTINS.get(name)?.1))?;
    (name != UNBOUNDED).then_some(arity.into())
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

fn range(args: &[Value]) -> Option<Value> {
    let (from, to) = (args[0].as_i64().ok()?, args[1].as_i64().ok()?);
    let numbers = (from..=to).chain((to..=from).rev().filter(|_| to < from));
    let numbers = numbers.take_while(|_| !budget::is_spent());
    Some(numbers.map(Value::from).collect::<Vec<_>>().into())
}

/// Go also reads numbers that JSON does not have, such as `.5` and `010`.
fn to_number(args: &[Value]) -> Option<Value> {
    match &args[0] {
        Value::Null => Some(0_i64.into()),
        Value::Bool(value) => Some(i64::from(*value).into()),
        Value::Number(_) => Some(args[0].clone()),
        Value::String(text) => {
            let number = text.parse::<f64>().ok().filter(|number| number.is_finite())?;
            Value::from_json_str(text)
                .or_else(|_| Value::from_json_str(&number.to_string()))
                .ok()
        }
        _ => None,
    }
}

/// The interpreter's own is undefined if verbs and arguments do not agree, and the violation would be lost with its message.
fn sprintf(args: &[Value]) -> Option<Value> {
    let terms: Vec<Term> = args[1].as_array().ok()?.iter().map(term).collect();
    Some(rego_format::sprintf(args[0].as_string().ok()?, &terms).into())
}

fn term(value: &Value) -> Term {
    match value {
        _ if budget::is_spent() => Term::Null,
        Value::Null | Value::Undefined => Term::Null,
        Value::Bool(value) => Term::Bool(*value),
        Value::Number(number) => Term::Number(number.format_decimal()),
        Value::String(text) => Term::String(text.to_string()),
        Value::Array(items) => Term::Array(items.iter().map(term).collect()),
        Value::Set(items) => Term::Set(items.iter().map(term).collect()),
        Value::Object(fields) => Term::Object(
            fields
                .iter_sorted()
                .map(|(key, value)| (term(key), term(value)))
                .collect(),
        ),
    }
}

/// The arguments are the pattern, the delimiters that `*` and `?` do not match, and the text.
fn glob_match(args: &[Value]) -> Option<Value> {
    let one = match items(&args[1]).as_deref() {
        None => ".".to_owned(),
        Some([]) => "[^.]".to_owned(),
        Some(delimiters) => {
            let escaped = delimiters
                .iter()
                .map(|item| Some(regex::escape(item.as_string().ok()?)));
            format!("[^{}]", escaped.collect::<Option<String>>()?)
        }
    };
    let (mut regex, mut braces, mut in_class) = (String::new(), 0, false);
    let mut chars = args[0].as_string().ok()?.chars().peekable();
    while let Some(next) = chars.next() {
        regex += &match (next, in_class) {
            ('\\', _) => regex::escape(&chars.next()?.to_string()),
            ('*', false) if chars.next_if_eq(&'*').is_some() => ".*".to_owned(),
            ('*', false) => format!("{one}*"),
            ('?', false) => one.clone(),
            ('[', false) if chars.next_if_eq(&'!').is_some() => "[^".to_owned(),
            ('[', false) | (']' | '-', true) => next.to_string(),
            ('{', false) => "(".to_owned(),
            (',', false) if braces > 0 => "|".to_owned(),
            ('}', false) if braces > 0 => ")".to_owned(),
            _ => regex::escape(&next.to_string()),
        };
        match (next, in_class) {
            ('[' | ']', _) => in_class = next == '[',
            ('{', false) => braces += 1,
            ('}', false) if braces > 0 => braces -= 1,
            _ => {}
        }
    }
    patterns::is_match(&[format!("(?s)^{regex}$").into(), args[2].clone()])
}
