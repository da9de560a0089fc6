//! Reads the parts of the parser's syntax tree, above all references such as `a.b["c"][d]`, and checks those into `data`.
use crate::syntax::KEYWORD_MARK;
use regorus::{
    Value,
    unstable::{ArithOp, BinOp, BoolOp, Expr, Module, Span},
};

/// A reference into `data.inventory`. A part that is not a literal is `None`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct Read {
    pub api_version: Option<String>,
    pub kind: Option<String>,
}

/// A reference, as its root and its keys. Each other expression is a root without keys.
pub struct Reference<'a> {
    pub root: &'a Expr,
    pub keys: Vec<Key<'a>>,
}

pub enum Key<'a> {
    Constant(Value),
    Computed(&'a Expr),
}

impl<'a> Reference<'a> {
    pub fn of(mut root: &'a Expr) -> Self {
        let mut keys = Vec::new();
        loop {
            let (above, key) = match root {
                Expr::RefDot { refr, field, .. } => (refr, Key::Constant(field.1.clone())),
                Expr::RefBrack { refr, index, .. } => (refr, scalar(index).map_or(Key::Computed(index), Key::Constant)),
                _ => break,
            };
            keys.push(key);
            root = above;
        }
        keys.reverse();
        Reference { root, keys }
    }

    /// Returns the name at the root, if that is one.
    pub fn name(&self) -> Option<&'a str> {
        let Expr::Var { span, .. } = self.root else { return None };
        Some(span.text().strip_suffix(KEYWORD_MARK).unwrap_or(span.text()))
    }

    /// Returns the name and the keys up to the first that is computed.
    pub fn constant_prefix(&self) -> Vec<Value> {
        let keys = self.keys.iter().map_while(|key| match key {
            Key::Constant(key) => Some(key.clone()),
            Key::Computed(_) => None,
        });
        self.name().map(Value::from).into_iter().chain(keys).collect()
    }

    /// Returns the name and the keys, if none is computed.
    pub fn constant(&self) -> Option<Vec<Value>> {
        Some(self.constant_prefix()).filter(|path| path.len() > self.keys.len())
    }

    /// Checks a reference whose root is `data`, and returns what it reads of the inventory.
    pub fn inventory_read(&self) -> Result<Option<Read>, String> {
        let texts = Vec::from_iter(self.keys.iter().map(|key| match key {
            Key::Constant(key) => text(key),
            Key::Computed(_) => None,
        }));
        let (api_version, kind) = match texts[..] {
            [Some("inventory"), Some("cluster"), version, kind, ..]
            | [Some("inventory"), Some("namespace"), _, version, kind, ..] => (version, kind),
            [Some("inventory"), ..] => (None, None),
            [Some("lib"), ..] => return Ok(None),
            _ => {
                return Err(error_at(
                    self.root.span(),
                    "a template can read only data.inventory and data.lib",
                ));
            }
        };
        Ok(Some(Read {
            api_version: api_version.map(str::to_owned),
            kind: kind.map(str::to_owned),
        }))
    }
}

pub fn scalar(expr: &Expr) -> Option<Value> {
    match expr {
        Expr::String { value, .. }
        | Expr::RawString { value, .. }
        | Expr::Number { value, .. }
        | Expr::Bool { value, .. }
        | Expr::Null { value, .. } => Some(value.clone()),
        _ => None,
    }
}

pub fn text(value: &Value) -> Option<&str> {
    match value {
        Value::String(text) => Some(text),
        _ => None,
    }
}

/// Returns the path of a module's package below `data`.
pub fn package(module: &Module) -> Vec<Value> {
    Reference::of(&module.package.refr).constant_prefix()
}

pub fn dotted(path: &[Value]) -> String {
    let keys = path
        .iter()
        .map(|key| text(key).map_or_else(|| key.to_string(), str::to_owned));
    Vec::from_iter(keys).join(".")
}

pub fn error_at(at: &Span, why: &str) -> String {
    format!("{}:{}:{}: {why}", at.source.file(), at.line, at.col)
}

pub fn unexpected(expr: &Expr) -> String {
    error_at(expr.span(), "this expression is not supported here")
}

/// Returns the built-in function of an infix operator.
pub fn operator(expr: &Expr) -> &'static str {
    match expr {
        Expr::ArithExpr { op, .. } => match op {
            ArithOp::Add => "plus",
            ArithOp::Sub => "minus",
            ArithOp::Mul => "mul",
            ArithOp::Div => "div",
            ArithOp::Mod => "rem",
        },
        Expr::BoolExpr { op, .. } => match op {
            BoolOp::Lt => "lt",
            BoolOp::Le => "lte",
            BoolOp::Eq => "equal",
            BoolOp::Ge => "gte",
            BoolOp::Gt => "gt",
            BoolOp::Ne => "neq",
        },
        Expr::BinExpr { op: BinOp::Union, .. } => "or",
        _ => "and",
    }
}
