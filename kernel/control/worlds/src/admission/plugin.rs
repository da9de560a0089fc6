//! Calls an instance of a plugin, and checks its answers.
use crate::admission::{Context, Request, declaration::CLUSTER, imports::Imports, world::AdmissionWorld};
use sampan_sandbox::{CallError, Loaded, bounded, instance::Instance};
use serde_json::Value;
use std::time::Duration;

const MAX_WARNINGS: usize = 16;

/// The processor time for a review by a plugin that can read the cluster, since its work grows with the cluster.
const READER_DEADLINE: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdmissionCall {
    Mutate,
    Validate,
}

/// The answer to a request. By default it is accepted as it is.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AdmissionResponse {
    pub denial: Option<String>,
    pub warnings: Vec<String>,
    /// The changed object.
    pub object: Option<Value>,
}

/// An instance of an admission plugin.
pub struct AdmissionPlugin(Instance<AdmissionWorld>);

impl AdmissionPlugin {
    /// Creates a configured instance.
    ///
    /// # Errors
    /// If the instance does not start, or the plugin is of another world.
    pub fn new(loaded: &Loaded) -> Result<Self, CallError> {
        let mut plugin = AdmissionPlugin(loaded.instance()?);
        if loaded.imports(CLUSTER) {
            plugin.0.guarded.limits.deadline = READER_DEADLINE;
        }
        Ok(plugin)
    }

    /// Has the thread of a long call run `hook` every few milliseconds.
    pub fn with_tick_hook(mut self, hook: fn()) -> Self {
        self.0.guarded.store.data_mut().at_tick = hook;
        self
    }

    /// Reviews a request. [`needs_context`](crate::admission::needs_context) says whether the context may be left out.
    ///
    /// # Errors
    /// If the call fails, or the changed object is not JSON.
    pub fn review(
        &mut self,
        call: AdmissionCall,
        request: &Request,
        context: Option<Context>,
    ) -> Result<AdmissionResponse, CallError> {
        if let Some(context) = context {
            self.0.guarded.store.data_mut().imports = Imports::new(context, request);
        }
        let answer = match call {
            AdmissionCall::Mutate => self.mutate(request),
            AdmissionCall::Validate => self.validate(request),
        };
        // An idle instance must not keep a snapshot alive.
        self.0.guarded.store.data_mut().imports = Imports::default();
        answer
    }

    fn mutate(&mut self, request: &Request) -> Result<AdmissionResponse, CallError> {
        let policy = self.0.world.admission.sampan_admission_policy();
        let guarded = &mut self.0.guarded;
        let mut answer = AdmissionResponse::default();
        match guarded.call(|store| policy.call_mutate(store, request))? {
            Ok(None) => {}
            Ok(Some(json)) => {
                let invalid = |error| guarded.invalid(format!("the object is not JSON: {error}"));
                answer.object = Some(serde_json::from_str(&json).map_err(invalid)?);
            }
            Err(denial) => answer.denial = Some(bounded(denial)),
        }
        Ok(answer)
    }

    fn validate(&mut self, request: &Request) -> Result<AdmissionResponse, CallError> {
        let policy = self.0.world.admission.sampan_admission_policy();
        let verdict = self.0.guarded.call(|store| policy.call_validate(store, request))?;
        let more = (verdict.warnings.len() > MAX_WARNINGS).then(|| format!("only {MAX_WARNINGS} warnings are shown"));
        let warnings = verdict.warnings.into_iter().take(MAX_WARNINGS);
        Ok(AdmissionResponse {
            denial: verdict.denial.map(bounded),
            warnings: warnings.map(bounded).chain(more).collect(),
            object: None,
        })
    }
}
