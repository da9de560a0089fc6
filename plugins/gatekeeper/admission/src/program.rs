//! The compiled Rego of a template. Each has its own engine, since libraries of different templates share their names.
use crate::{
    budget, builtins,
    inventory::Version,
    patterns,
    references::{self, Read},
    syntax::normalize,
    undefined,
};
use regorus::{Engine, PolicyLengthConfig, Value};
use serde::Deserialize;
use std::{collections::BTreeSet, fmt::Display, num::NonZeroU32};

/// Bytes of Rego in a template. The budget cannot interrupt the compiler.
const MAX_SOURCE: usize = 64 << 10;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Source {
    pub rego: String,
    pub libs: Vec<String>,
    pub version: String,
}

pub struct Program {
    engine: Engine,
    /// The path of the rule `violation`.
    rule: String,
    pub reads: BTreeSet<Read>,
    pub data_version: Version,
}

impl Program {
    pub fn compile(source: Source) -> Result<Self, String> {
        if source.rego.len() + source.libs.iter().map(String::len).sum::<usize>() > MAX_SOURCE {
            return Err(format!("the Rego and its libs have more than {} KiB", MAX_SOURCE >> 10));
        }
        let mut engine = Engine::new();
        let is_v0 = match source.version.as_str() {
            "" | "v0" => true,
            "v1" => false,
            other => return Err(format!("the version {other:?} of Rego is unknown: expected v0 or v1")),
        };
        engine.set_rego_v0(is_v0);
        // As in OPA, a built-in function is undefined for wrong arguments, and lines have any length.
        engine.set_strict_builtin_errors(false);
        engine.set_policy_length_config(PolicyLengthConfig {
            max_col: NonZeroU32::MAX,
            ..PolicyLengthConfig::default()
        });
        let mut parser = engine.clone();
        let mut add = |name: &str, rego: &str| {
            let rego = normalize(rego, is_v0)?;
            parser.add_policy(name.to_owned(), rego.clone()).map_err(one_line)?;
            let module = parser.get_modules().last().ok_or("the Rego is empty")?;
            engine
                .add_policy(name.to_owned(), undefined::guard(&rego, module)?)
                .map_err(one_line)
        };
        let package = add("rego", &source.rego)?;
        for (index, lib) in source.libs.iter().enumerate() {
            let package = add(&format!("libs[{index}]"), lib)?;
            if package.split('.').nth(1) != Some("lib") {
                return Err(format!("the package of libs[{index}] must start with \"lib.\""));
            }
        }
        if !engine
            .has_declared_rule_rooted_at("rego", "violation")
            .map_err(one_line)?
        {
            return Err("the Rego has no rule \"violation\"".to_owned());
        }
        let reads = references::check(parser.get_modules())?;
        builtins::add(&mut engine)?;
        let rule = format!("{package}.violation");
        engine
            .compile_with_entrypoint(&rule.as_str().into())
            .map_err(one_line)?;
        Ok(Program {
            engine,
            rule,
            reads,
            data_version: Version::new(),
        })
    }

    pub fn set_data(&mut self, data: Value, version: Version) -> Result<(), String> {
        self.engine.clear_data();
        self.engine.add_data(data).map_err(one_line)?;
        self.engine
            .compile_with_entrypoint(&self.rule.as_str().into())
            .map_err(one_line)?;
        self.data_version = version;
        Ok(())
    }

    pub fn violations(&self, input: Value) -> Result<Vec<String>, String> {
        // A copy shares the compiled code, and leaves nothing of an aborted evaluation to the next request.
        let mut engine = self.engine.clone();
        budget::limit(&mut engine);
        engine.set_input(input);
        let result = engine.eval_rule(self.rule.clone());
        patterns::take_failure()?;
        budget::check()?;
        let message = |violation: &Value| match &violation["msg"] {
            Value::String(text) => Ok(text.to_string()),
            _ => Err("a violation has no string \"msg\"".to_owned()),
        };
        match &result.map_err(one_line)? {
            Value::Undefined => Ok(Vec::new()),
            Value::Set(violations) => violations.iter().map(message).collect(),
            // In Rego v1, `violation[{…}] if` makes an object.
            Value::Object(violations) => violations.keys().map(message).collect(),
            _ => Err("the rule \"violation\" is not a set".to_owned()),
        }
    }
}

/// Keeps the place and the cause of an error, without the excerpt of the source: a warning has one line.
fn one_line(error: impl Display) -> String {
    let text = format!("{error:#}");
    let part = |prefix| text.lines().rev().find_map(|line| line.trim().strip_prefix(prefix));
    match part("--> ").zip(part("error: ")) {
        Some((place, cause)) => format!("{place}: {cause}"),
        None => text.trim().replace('\n', " "),
    }
}
