//! Finds a built-in function: among those in `functions`, those shared with the adapter for OPA's policies, or those of `regorus`.
use crate::budget;
use crate::functions::{FUNCTIONS, Function, is_json};
use rego_builtins::Term;
use regorus::{
    Source, Value,
    unstable::{BUILTINS, BuiltinFcn, Expr, Ref, Span},
};
use std::collections::{BTreeMap, BTreeSet};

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
            Code::Own(function) => match function(args) {
                None if self.name == "json.unmarshal" && is_json(&args[0]) => {
                    return Err(format!("{}, or has a number or character out of range", too_deep()));
                }
                result => result,
            },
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
