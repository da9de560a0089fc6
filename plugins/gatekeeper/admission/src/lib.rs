//! Enforces Gatekeeper's Constraints with the Rego of their ConstraintTemplates. `docs/reference/gatekeeper.md` says what it
//! does as Gatekeeper, and what not.
mod cache;
mod config;
mod constraint;
mod enforce;
mod inventory;
mod matching;
mod template;

use config::Config;
use enforce::Enforcer;
use gatekeeper_rego::budget::{self, DEFAULT_MILLIS, MAX_MILLIS, Meter};
use sampan_sdk::admission::{Admission, Description, Operation, Request, Rule, Verdict, description};
use std::cell::RefCell;

#[global_allocator]
static ALLOCATOR: Meter = Meter;

/// What Gatekeeper's webhook is registered for, without the subresources that only read.
const RESOURCES: [&str; 13] = [
    "*",
    "*/scale",
    "nodes/proxy",
    "pods/attach",
    "pods/binding",
    "pods/ephemeralcontainers",
    "pods/eviction",
    "pods/exec",
    "pods/portforward",
    "pods/proxy",
    "pods/resize",
    "services/proxy",
    "services/status",
];

const IGNORE_LABEL: &str = "admission.gatekeeper.sh/ignore";

#[derive(Default)]
pub struct Gatekeeper {
    enforcer: RefCell<Enforcer>,
    budget_millis: Option<u64>,
}

impl Admission for Gatekeeper {
    fn describe() -> Description {
        description("gatekeeper", env!("CARGO_PKG_VERSION"), env!("CARGO_PKG_DESCRIPTION"))
    }

    fn configure(&mut self, config: &serde_json::Value) -> Result<(), String> {
        sampan_sdk::check_keys(config, &["budgetMillis"])?;
        if let Some(given) = config.get("budgetMillis") {
            let millis = given.as_u64().filter(|millis| (1..=MAX_MILLIS).contains(millis));
            self.budget_millis =
                Some(millis.ok_or_else(|| format!("budgetMillis must be a number from 1 to {MAX_MILLIS}"))?);
        }
        Ok(())
    }

    fn rules(&self) -> Vec<Rule> {
        vec![Rule {
            operations: vec![
                Operation::Create,
                Operation::Update,
                Operation::Delete,
                Operation::Connect,
            ],
            resources: RESOURCES.map(str::to_owned).into(),
            mutates: false,
        }]
    }

    /// `gatekeeper.grants` has the grant for the inventory, so that an operator can withdraw it.
    fn reads(&self) -> Vec<String> {
        ["config", "constraints", "syncset", "templates"]
            .map(|group| format!("*.{group}.gatekeeper.sh"))
            .into()
    }

    fn validate(&self, request: &Request) -> Verdict {
        budget::reset(self.budget_millis.unwrap_or(DEFAULT_MILLIS));
        let verdict = if is_own(request) {
            check_own(request)
        } else {
            check_ignore_label(request).and_then(|()| self.enforcer.borrow_mut().review())
        };
        if budget::was_full() {
            // A full cache would also fail the requests that do not need it.
            self.enforcer.take();
        }
        verdict.unwrap_or_else(Verdict::deny)
    }
}

sampan_sdk::export_admission!(Gatekeeper);

/// No constraint applies to Gatekeeper's objects, definitions and namespace, so that none blocks its repair or an upgrade.
fn is_own(request: &Request) -> bool {
    let is_definition = request.resource == "customresourcedefinitions.apiextensions.k8s.io";
    let resource = if is_definition {
        &request.name
    } else {
        &request.resource
    };
    resource.ends_with(".gatekeeper.sh") || (resource == "namespaces" && request.name == Config::KEY.0)
}

/// Checks what the schemas of Gatekeeper's objects cannot.
fn check_own(request: &Request) -> Result<Verdict, String> {
    let keeps_spec = request.operation == Operation::Update && request.object["spec"] == request.old_object["spec"];
    let warnings = match request.resource.split_once('.') {
        _ if keeps_spec || request.operation == Operation::Delete => Vec::new(),
        Some((_, "templates.gatekeeper.sh")) => template::check(&request.object.to_string())?,
        Some((_, "constraints.gatekeeper.sh")) => constraint::check(&request.object.to_string())?,
        Some((_, "config.gatekeeper.sh")) if (&*request.namespace, &*request.name) != Config::KEY => {
            return Err("a Config must have the name \"config\" and the namespace \"gatekeeper-system\"".to_owned());
        }
        _ => Vec::new(),
    };
    Ok(Verdict { denial: None, warnings })
}

fn check_ignore_label(request: &Request) -> Result<(), String> {
    let path = ["metadata", "labels", IGNORE_LABEL];
    if request.resource == "namespaces" && !request.object.at(&path).is_null() && request.old_object.at(&path).is_null()
    {
        return Err(format!(
            "the label {IGNORE_LABEL} is not supported: exclude the namespace in spec.match of the Config"
        ));
    }
    Ok(())
}
