//! Policies that `opa build -t wasm` has compiled, with Kubewarden's metadata or without.
mod abi;
mod data;
mod decision;
mod literal;

use crate::{
    config::{Config, Input, Metadata, Mode},
    host::{Verdict, fail},
};
use abi::Handle;
use data::Data;
use decision::{Convention, Decision};
use serde::Deserialize;
use serde_json::{json, value::RawValue};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Objects<'a> {
    #[serde(borrow)]
    object: Option<&'a RawValue>,
    #[serde(borrow)]
    old_object: Option<&'a RawValue>,
}

pub struct Rego {
    mode: Mode,
    input: Input,
    entrypoints: Vec<(u32, String)>,
    /// The input without the request, in JSON.
    envelope: String,
    data: Data,
}

impl Rego {
    pub fn new(metadata: &Metadata, config: &Config) -> Result<Self, String> {
        if metadata.mutating {
            return Err("a policy in Rego cannot be mutating".to_owned());
        }
        if metadata.expects_object && config.input.is_none() {
            return Err(
                "the policy reads neither input.request nor input.review: if its input is the object, as with \
                        Conftest, set \"input\" in the config to \"object\", and otherwise to \"review\""
                    .to_owned(),
            );
        }

        abi::link_builtins()?;
        let envelope =
            json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "parameters": config.settings});
        let mut policy = Rego {
            mode: metadata.execution_mode,
            input: config.input.unwrap_or(Input::Review),
            entrypoints: abi::numbered_entrypoints(),
            envelope: envelope.to_string(),
            data: Data::new(metadata, config)?,
        };

        let known = policy.entrypoint_names();
        policy.entrypoints.retain(|(number, name)| match &config.entrypoint {
            Some(wanted) => name == wanted,
            // Kubewarden evaluates only the first.
            None => policy.mode == Mode::Rego || *number == 0,
        });
        if policy.entrypoints.is_empty() {
            return Err(format!("the policy has no such entrypoint, only {known}"));
        }

        // A whole package has a value for any request, so this finds it before a write does.
        let is_review = |convention| matches!(convention, Convention::Review);
        policy.decide("{}", policy.data.without_objects(), is_review)?;
        Ok(policy)
    }

    pub fn entrypoint_names(&self) -> String {
        Vec::from_iter(self.entrypoints.iter().map(|(_, name)| name.as_str())).join(", ")
    }

    pub fn review(&mut self, request: &str) -> Result<Verdict, String> {
        let data = self.data.begin_request()?;
        Ok(self
            .decide(request, data, |_| true)
            .unwrap_or_else(|wrong| fail(&wrong)))
    }

    fn input_for(&self, request: &str) -> Handle {
        if matches!(self.input, Input::Object) {
            let Objects { object, old_object } = serde_json::from_str(request)
                .unwrap_or_else(|error| fail(&format!("cannot read the request: {error}")));
            return Handle::parse(object.or(old_object).map_or("{}", RawValue::get));
        }
        let input = Handle::parse(&self.envelope);
        let request = Handle::parse(request);
        // OPA's name and Gatekeeper's: a rule that looked for the other one would accept everything.
        input.insert(&["request"], request);
        input.insert(&["review"], request);
        input
    }

    /// Evaluates the entrypoints with the wanted conventions. The error names one whose value breaks its convention.
    fn decide(&self, request: &str, data: Handle, is_wanted: fn(Convention) -> bool) -> Result<Verdict, String> {
        let input = self.input_for(request);
        let mut decision = Decision::default();
        for (number, name) in &self.entrypoints {
            let convention = match self.mode {
                Mode::Gatekeeper => Convention::Deny,
                _ => Convention::of(name),
            };
            if is_wanted(convention) {
                let added = decision.add(name, convention, abi::evaluate(*number, input, data));
                added.map_err(|wrong| format!("the value of {name} {wrong}"))?;
            }
        }
        Ok(Verdict {
            denial: (!decision.denials.is_empty()).then(|| decision.denials.join(", ")),
            warnings: decision.warnings,
        })
    }
}
