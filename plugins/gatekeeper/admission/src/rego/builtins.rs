//! Finds a built-in function: among those here, those shared with the adapter for OPA's policies, or those of `regorus`.
use crate::budget;
use rego_builtins::Term;
use regorus::{
    Source, Value,
    unstable::{BUILTINS, BuiltinFcn, Expr, Ref, Span},
};
use std::collections::{BTreeMap, BTreeSet};

/// `None` is Rego's undefined. The compiler checks the number of arguments.
type Function = fn(&[Value]) -> Option<Value>;

/// The operators, and the functions that OPA compiles into a policy but `regorus` lacks or has otherwise.
const FUNCTIONS: &[(&str, usize, Function)] = &[
    ("equal", 2, |args| Some((args[0] == args[1]).into())),
    ("neq", 2, |args| Some((args[0] != args[1]).into())),
    ("lt", 2, |args| Some((args[0] < args[1]).into())),
    ("lte", 2, |args| Some((args[0] <= args[1]).into())),
    ("gt", 2, |args| Some((args[0] > args[1]).into())),
    ("gte", 2, |args| Some((args[0] >= args[1]).into())),
    ("plus", 2, |args| arithmetic('+', args)),
    ("minus", 2, |args| arithmetic('-', args).or_else(|| of_sets('-', args))),
    ("mul", 2, |args| arithmetic('*', args)),
    ("div", 2, |args| arithmetic('/', args)),
    ("rem", 2, |args| arithmetic('%', args)),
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
    ("json.is_valid", 1, is_json),
    ("numbers.range", 2, range),
    ("to_number", 1, to_number),
    ("trace", 1, |args| {
        matches!(args[0], Value::String(_)).then(|| true.into())
    }),
    ("walk", 1, walk),
];

/// The deepest value that a shared function gets. Objects of the API are flatter.
const MAX_DEPTH: usize = 200;

thread_local! {
    /// The functions of `regorus` take their place in the source, for messages that nobody reads here.
    static PLACE: Option<(Span, [Ref<Expr>; 4])> = place();
}

#[derive(Clone, Copy)]
pub struct Builtin {
    pub name: &'static str,
    pub arity: usize,
    code: Code,
}

#[derive(Clone, Copy)]
enum Code {
    Own(Function),
    Shared(rego_builtins::Builtin),
    Regorus(BuiltinFcn),
}

impl PartialEq for Builtin {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Builtin {
    pub fn named(name: &str) -> Option<Self> {
        let own = FUNCTIONS
            .iter()
            .find(|own| own.0 == name)
            .map(|own| (own.0, own.1, Code::Own(own.2)));
        let shared =
            || rego_builtins::Builtin::named(name).map(|shared| (shared.name, shared.arity, Code::Shared(shared)));
        let other = || {
            BUILTINS
                .get_key_value(name)
                .map(|(name, code)| (*name, code.1.into(), Code::Regorus(*code)))
        };
        let (name, arity, code) = own.or_else(shared).or_else(other)?;
        Some(Builtin { name, arity, code })
    }

    /// As in OPA, the result for wrong arguments is `Value::Undefined`.
    pub fn call(&self, args: &[Value]) -> Result<Value, String> {
        let too_deep = || format!("{}: a value is nested too deeply", self.name);
        let result = match self.code {
            Code::Own(function) => function(args),
            Code::Shared(shared) => {
                // Matching allocates nothing.
                if let Some(Value::String(text)) = searched(self.name).and_then(|index| args.get(index)) {
                    budget::charge(100 * text.len() as u64);
                }
                let terms: Option<Vec<_>> = args.iter().map(|argument| term(argument, 0)).collect();
                budget::check()?;
                shared.call(&terms.ok_or_else(too_deep)?)?.and_then(value)
            }
            Code::Regorus((function, _)) => {
                let result = PLACE.with(|place| {
                    place
                        .as_ref()
                        .map(|(span, exprs)| function(span, &exprs[..args.len()], args, false))
                });
                match result.ok_or_else(too_deep)? {
                    // OPA has a result beyond these limits, so an undefined one could hide a violation.
                    Err(error) if error.is::<regorus::LimitError>() || is_about_depth(&error.to_string()) => {
                        return Err(too_deep());
                    }
                    other => other.ok(),
                }
            }
        };
        Ok(result.unwrap_or(Value::Undefined))
    }
}

fn place() -> Option<(Span, [Ref<Expr>; 4])> {
    let source = Source::from_contents(String::new(), "_".to_owned()).ok()?;
    let span = Span {
        source,
        line: 1,
        col: 1,
        start: 0,
        end: 1,
    };
    let expr = Ref::new(Expr::Null {
        span: span.clone(),
        value: Value::Null,
        eidx: 0,
    });
    Some((span, std::array::from_fn(|_| expr.clone())))
}

fn is_about_depth(error: &str) -> bool {
    error.contains("nesting limit") || error.contains("recursion limit")
}

/// Returns which argument a function searches with a pattern.
fn searched(function: &str) -> Option<usize> {
    match function {
        "regex.replace" => Some(0),
        "glob.match" => Some(2),
        _ => (function.starts_with("regex.") || function == "re_match").then_some(1),
    }
}

fn term(value: &Value, depth: usize) -> Option<Term> {
    let member = |member| term(member, depth + 1);
    Some(match value {
        _ if depth > MAX_DEPTH || budget::is_spent() => return None,
        Value::Null | Value::Undefined => Term::Null,
        Value::Bool(value) => Term::Bool(*value),
        Value::Number(number) => Term::Number(number.format_decimal()),
        Value::String(text) => Term::String(text.as_ref().to_owned()),
        Value::Array(items) => Term::Array(items.iter().map(member).collect::<Option<_>>()?),
        Value::Set(items) => Term::Set(items.iter().map(member).collect::<Option<_>>()?),
        Value::Object(fields) => {
            let pairs = fields.iter_sorted().map(|(key, value)| member(key).zip(member(value)));
            Term::Object(pairs.collect::<Option<_>>()?)
        }
    })
}

fn value(term: Term) -> Option<Value> {
    Some(match term {
        Term::Null => Value::Null,
        Term::Bool(value) => value.into(),
        Term::Number(text) => Value::from_numeric_string(&text).ok()?,
        Term::String(text) => text.into(),
        Term::Array(items) => items.into_iter().map(value).collect::<Option<Vec<_>>>()?.into(),
        Term::Set(items) => items.into_iter().map(value).collect::<Option<BTreeSet<_>>>()?.into(),
        Term::Object(pairs) => {
            let pairs = pairs.into_iter().map(|pair| value(pair.0).zip(value(pair.1)));
            pairs.collect::<Option<BTreeMap<_, _>>>()?.into()
        }
    })
}

fn arithmetic(operator: char, args: &[Value]) -> Option<Value> {
    let [Value::Number(one), Value::Number(other)] = args else {
        return None;
    };
    let result = match operator {
        '+' => one.add(other),
        '-' => one.sub(other),
        '*' => one.mul(other),
        '/' => one.clone().divide(other),
        _ if args[1] == Value::from(0_i64) || !one.is_integer() || !other.is_integer() => return None,
        _ => one.clone().modulo(other),
    };
    result.ok().map(Value::from)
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

fn is_json(args: &[Value]) -> Option<Value> {
    let is_valid = |text: &str| serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok();
    Some(matches!(&args[0], Value::String(text) if is_valid(text)).into())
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

/// Returns each pair of a path and the value there, parents before their members.
fn walk(args: &[Value]) -> Option<Value> {
    let (mut pairs, mut pending) = (Vec::<Value>::new(), vec![(Vec::new(), &args[0])]);
    while let Some((path, value)) = pending.pop().filter(|_| !budget::is_spent()) {
        let members: Vec<(Value, &Value)> = match value {
            Value::Array(items) => (0_usize..).map(Value::from).zip(items.iter()).collect(),
            Value::Set(items) => items.iter_sorted().map(|item| (item.clone(), item)).collect(),
            Value::Object(fields) => fields.iter_sorted().map(|(key, value)| (key.clone(), value)).collect(),
            _ => Vec::new(),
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
