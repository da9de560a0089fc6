//! Plugins of the world `admission`, which change, accept or refuse writes.
use crate::{CallError, error::bounded, instance::Instance, world};
use serde_json::Value;

pub(crate) mod bindings {
    #![allow(missing_docs, clippy::all, rust_2018_idioms)]
    wasmtime::component::bindgen!({
        path: ["../../../wit/lifecycle", "../../../wit/admission"],
        world: "sampan:admission/admission",
        additional_derives: [PartialEq, Eq, Clone],
    });
}

pub use bindings::sampan::admission::types::{Operation, Request, Rule};

pub(crate) use bindings::Admission as AdmissionWorld;

world!(
    Admission,
    AdmissionPre,
    policy: "sampan:admission/policy@0.1.0",
    imports: ["sampan:admission/types@0.1.0"],
    deadline_ms: 200
);

/// Limit of the operations and resources in the rules of a plugin, which each write is compared with.
const MAX_RULE_ITEMS: usize = 1024;

const MAX_WARNINGS: usize = 16;

/// The answer to a request. By default it is accepted as it is.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AdmissionResponse {
    pub denial: Option<String>,
    pub warnings: Vec<String>,
    /// The changed object.
    pub object: Option<Value>,
}

/// An instance of an admission plugin.
pub struct AdmissionPlugin {
    pub(crate) instance: Instance<bindings::Admission>,
}

impl AdmissionPlugin {
    pub(crate) fn rules(&mut self) -> Result<Vec<Rule>, CallError> {
        let policy = self.instance.world.sampan_admission_policy();
        let rules = self.instance.guarded.call(|store| policy.call_rules(store))?;
        let items = rules
            .iter()
            .map(|rule| 1 + rule.operations.len() + rule.resources.len());
        if items.sum::<usize>() > MAX_RULE_ITEMS {
            return Err(self
                .instance
                .guarded
                .invalid(format!("its rules have more than {MAX_RULE_ITEMS} items")));
        }
        Ok(rules)
    }

    /// # Errors
    /// If the call fails, or the changed object is not JSON.
    pub fn mutate(&mut self, request: &Request) -> Result<AdmissionResponse, CallError> {
        let policy = self.instance.world.sampan_admission_policy();
        let mut answer = AdmissionResponse::default();
        match self.instance.guarded.call(|store| policy.call_mutate(store, request))? {
            Ok(None) => {}
            Ok(Some(json)) => {
                let invalid = |error| {
                    self.instance
                        .guarded
                        .invalid(format!("the object is not JSON: {error}"))
                };
                answer.object = Some(serde_json::from_str(&json).map_err(invalid)?);
            }
            Err(denial) => answer.denial = Some(bounded(denial)),
        }
        Ok(answer)
    }

    /// # Errors
    /// If the call fails.
    pub fn validate(&mut self, request: &Request) -> Result<AdmissionResponse, CallError> {
        let policy = self.instance.world.sampan_admission_policy();
        let verdict = self
            .instance
            .guarded
            .call(|store| policy.call_validate(store, request))?;
        let more = (verdict.warnings.len() > MAX_WARNINGS).then(|| format!("only {MAX_WARNINGS} warnings are shown"));
        let warnings = verdict.warnings.into_iter().take(MAX_WARNINGS);
        Ok(AdmissionResponse {
            denial: verdict.denial.map(bounded),
            warnings: warnings.map(bounded).chain(more).collect(),
            object: None,
        })
    }
}
