//! Checks the functions, the variables and the `data` that Rego refers to. The interpreter notices an unknown name only when it
//! gets there, and within a function it can drop the error, which would let a violation pass.
use crate::{
    builtins,
    walk::{Walk, signature},
};
use regorus::{
    unstable::{Expr, Import, Module, Ref, Rule, Span},
    utils::get_path_string,
};
use std::collections::{BTreeMap, BTreeSet};

/// A reference into `data.inventory`. A part that is not a literal is `None`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct Read {
    pub api_version: Option<String>,
    pub kind: Option<String>,
}

/// Refuses references to what does not exist, and returns those into the inventory.
pub fn check(modules: &[Ref<Module>]) -> Result<BTreeSet<Read>, String> {
    let mut globals = Globals {
        arities: BTreeMap::new(),
        names: ["_", "data", "input"].into(),
    };
    for module in modules {
        globals.names.extend(module.imports.iter().filter_map(alias));
        for (refr, args) in module.policy.iter().map(|rule| signature(rule)) {
            globals.arities.insert(qualified(module, &name(refr)), args.len());
            globals.names.extend(path(refr)[0]);
        }
    }
    let mut reads = BTreeSet::new();
    for module in modules {
        for import in &module.imports {
            reads.extend(inventory_read(&import.refr)?);
        }
        for rule in &module.policy {
            reads.extend(globals.check_rule(module, rule)?);
        }
    }
    Ok(reads)
}

struct Globals<'a> {
    /// The number of arguments of each rule, by its path.
    arities: BTreeMap<String, usize>,
    names: BTreeSet<&'a str>,
}

impl Globals<'_> {
    /// This is laxer than OPA: a variable counts as defined if any place in the rule could bind it.
    fn check_rule(&self, module: &Module, rule: &Rule) -> Result<Vec<Read>, String> {
        let (mut walk, mut used, mut reads) = (Walk::of(rule), Vec::new(), Vec::new());
        while let Some(expr) = walk.next() {
            if let Expr::Call { fcn, params, .. } = expr {
                let inputs = self
                    .inputs(module, &name(fcn), params.len())
                    .map_err(|why| error_at(fcn, &why))?;
                walk.bind(&params[inputs..]);
            }
            reads.extend(inventory_read(expr)?);
            used.extend(path(expr)[0].map(|variable| (variable, expr)));
        }
        match used
            .iter()
            .find(|(variable, _)| !self.names.contains(variable) && !walk.bound.contains(variable))
        {
            Some((variable, expr)) => Err(error_at(expr, &format!("the variable {variable} is not defined"))),
            None => Ok(reads),
        }
    }

    /// Returns how many arguments of a call are inputs. One more receives the result.
    fn inputs(&self, module: &Module, function: &str, given: usize) -> Result<usize, String> {
        let own = self.arities.get(&qualified(module, function)).copied();
        match own.or_else(|| builtins::arity(function)) {
            _ if function == "print" => Ok(given),
            Some(arity) if given == arity || given == arity + 1 => Ok(arity),
            Some(arity) => Err(format!("the function {function} takes {arity} arguments")),
            None => Err(format!("the function {function} is not defined, or not supported")),
        }
    }
}

fn error_at(expr: &Expr, why: &str) -> String {
    let at = expr.span();
    format!("{}:{}:{}: {why}", at.source.file(), at.line, at.col)
}

fn alias(import: &Import) -> Option<&str> {
    import.r#as.as_ref().map(Span::text).or(path(&import.refr).pop()?)
}

fn name(expr: &Expr) -> String {
    get_path_string(expr, None).unwrap_or_default()
}

/// Returns the path from `data` of a name in a module.
fn qualified(module: &Module, local: &str) -> String {
    let (first, rest) = local.split_at(local.find('.').unwrap_or(local.len()));
    match module.imports.iter().find(|import| alias(import) == Some(first)) {
        Some(import) => name(&import.refr) + rest,
        None if first == "data" => local.to_owned(),
        None => format!("data.{}.{local}", name(&module.package.refr)),
    }
}

/// Returns the parts of a reference such as `a.b["c"][d]`, at least one.
fn path(expr: &Expr) -> Vec<Option<&str>> {
    let (mut parts, last) = match expr {
        Expr::Var { span, .. } => (Vec::new(), Some(span.text())),
        Expr::RefDot { refr, field, .. } => (path(refr), Some(field.0.text())),
        Expr::RefBrack { refr, index, .. } => match &**index {
            Expr::String { value, .. } | Expr::RawString { value, .. } => {
                (path(refr), value.as_string().ok().map(|text| &**text))
            }
            _ => (path(refr), None),
        },
        _ => (Vec::new(), None),
    };
    parts.push(last);
    parts
}

fn inventory_read(expr: &Expr) -> Result<Option<Read>, String> {
    let (api_version, kind) = match path(expr)[..] {
        [Some("data"), Some("inventory"), ref rest @ ..] => match *rest {
            [Some("cluster"), version, kind, ..] | [Some("namespace"), _, version, kind, ..] => (version, kind),
            _ => (None, None),
        },
        [Some("data"), Some("lib"), ..] => return Ok(None),
        [Some("data"), ..] => return Err(error_at(expr, "a template can read only data.inventory and data.lib")),
        _ => return Ok(None),
    };
    Ok(Some(Read {
        api_version: api_version.map(str::to_owned),
        kind: kind.map(str::to_owned),
    }))
}
