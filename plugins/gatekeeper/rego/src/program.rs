//! The compiled Rego of a template. Each has its own tree of rules, since libraries of different templates share their names.
use crate::{
    budget,
    compile::{Compiled, compile},
    documents::value_at,
    paths::{Read, package},
    spec::RegoSource,
    syntax::parse,
};
use regorus::Value;
use std::collections::BTreeSet;

/// Bytes of Rego in a template. The budget cannot interrupt the compiler.
const MAX_SOURCE: usize = 64 << 10;

pub struct Program {
    compiled: Compiled,
    /// The path of the rule `violation`.
    rule: Vec<Value>,
    data: Value,
}

impl Program {
    pub fn compile(source: RegoSource) -> Result<Self, String> {
        if source.rego.len() + source.libs.iter().map(String::len).sum::<usize>() > MAX_SOURCE {
            return Err(format!("the Rego and its libs have more than {} KiB", MAX_SOURCE >> 10));
        }
        let is_v0 = match source.version.as_str() {
            "" | "v0" => true,
            "v1" => false,
            other => return Err(format!("the version {other:?} of Rego is unknown: expected v0 or v1")),
        };
        let mut modules = vec![parse("rego", &source.rego, is_v0)?];
        for (index, lib) in source.libs.iter().enumerate() {
            let module = parse(&format!("libs[{index}]"), lib, is_v0)?;
            if package(&module).first() != Some(&"lib".into()) {
                return Err(format!("the package of libs[{index}] must start with \"lib.\""));
            }
            modules.push(module);
        }
        let rule = [package(&modules[0]), vec!["violation".into()]].concat();
        let compiled = compile(&modules)?;
        let node = compiled.tree.find(&rule).map(|id| &compiled.tree.0[id]);
        if node.is_none_or(|node| node.arity.is_some_and(|arity| arity > 0)) {
            return Err("the Rego has no rule \"violation\"".to_owned());
        }
        Ok(Program {
            compiled,
            rule,
            data: Value::new_object(),
        })
    }

    /// Returns why the template is refused when it is written. One that is stored already fails only if it evaluates that rule.
    pub fn problem(&self) -> Option<String> {
        self.compiled.problem.clone()
    }

    pub fn reads(&self) -> &BTreeSet<Read> {
        &self.compiled.reads
    }

    pub fn set_data(&mut self, data: Value) {
        self.data = data;
    }

    pub fn violations(&self, input: Value) -> Result<Vec<String>, String> {
        let result = value_at(&self.compiled.tree, &self.rule, &self.data, input);
        // A function that runs out of budget returns only a part of its result.
        budget::check()?;
        let message = |violation: &Value| match &violation["msg"] {
            Value::String(text) => Ok(text.to_string()),
            _ => Err("a violation has no string \"msg\"".to_owned()),
        };
        match &result? {
            None => Ok(Vec::new()),
            Some(Value::Set(violations)) => violations.iter().map(message).collect(),
            // In Rego v1, `violation[{…}] if` makes an object.
            Some(Value::Object(violations)) => violations.keys().map(message).collect(),
            _ => Err("the rule \"violation\" is not a set".to_owned()),
        }
    }
}
