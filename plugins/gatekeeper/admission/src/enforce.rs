//! Reviews a request with the constraints that match it.
use crate::{
    cache::{Cache, parse},
    config::Config,
    constraint::{Action, Constraint},
    inventory::{Inventory, insert},
    matching::Header,
    template::Template,
};
use gatekeeper_rego::{Json, budget};
use regorus::Value;
use sampan_sdk::admission::{Verdict, cluster, review};
use serde::Deserialize;

#[derive(Default)]
pub struct Enforcer {
    templates: Cache<Template>,
    constraints: Cache<Constraint>,
    config: Config,
    inventory: Inventory,
}

/// The part of an AdmissionRequest that is matched. The rest is parsed only if a constraint matches.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Request {
    operation: String,
    namespace: String,
    object: Option<Header>,
    old_object: Option<Header>,
}

impl Enforcer {
    pub fn review(&mut self) -> Result<Verdict, String> {
        self.constraints
            .refresh(&cluster::kind("constraints.gatekeeper.sh/v1beta1", "*"))?;
        if self.constraints.iter().next().is_none() {
            return Ok(Verdict::allow());
        }

        self.config.refresh()?;
        let json = review::admission_request();
        let namespace = review::namespace_object();
        let request: Request = parse(&json)?;
        let matched = request.matched(namespace.as_deref(), &self.constraints, &self.config)?;
        if matched.is_empty() {
            return Ok(Verdict::allow());
        }

        self.templates
            .refresh(&cluster::kind("templates.gatekeeper.sh/v1", "ConstraintTemplate"))?;
        let mut input = request.input(&json, namespace.as_deref())?;
        let mut denials = Vec::new();
        let mut warnings = Vec::new();
        for (action, constraint) in matched {
            // A constraint without a template is about to be deleted.
            let template = self
                .templates
                .iter_mut()
                .find(|template| template.defines(&constraint.kind));
            let Some(template) = template.filter(|template| template.reviews(&request.operation)) else {
                continue;
            };

            let parameters = constraint.spec.parameters.as_ref().map(|given| given.0.clone());
            insert(
                &mut input,
                &["parameters"],
                parameters.unwrap_or_else(Value::new_object),
            );
            let result = template.evaluate(input.clone(), &mut self.inventory, &self.config);
            let is_last = result.is_err() && budget::is_spent();

            // As in Gatekeeper, an error counts as a violation of this constraint.
            let messages = result.unwrap_or_else(|why| vec![format!("cannot evaluate {}: {why}", constraint.kind)]);
            let lines = if action == Action::Deny {
                &mut denials
            } else {
                &mut warnings
            };
            lines.extend(
                messages
                    .iter()
                    .map(|message| format!("[{}] {message}", constraint.metadata.name)),
            );
            if is_last {
                break;
            }
        }

        let denial = (!denials.is_empty()).then(|| denials.join("\n"));
        Ok(Verdict { denial, warnings })
    }
}

impl Request {
    fn objects(&self) -> impl Iterator<Item = &Header> {
        self.object.iter().chain(&self.old_object)
    }

    /// Returns the constraints that match the object or the old one. Those that deny come first, so that no other spends their
    /// budget.
    fn matched<'a>(
        &self,
        namespace: Option<&str>,
        constraints: &'a Cache<Constraint>,
        config: &Config,
    ) -> Result<Vec<(Action, &'a Constraint)>, String> {
        let is_audit = review::is_audit();
        let itself = self.objects().find(|object| object.is_namespace());
        let name = itself.map_or(&self.namespace, |itself| &itself.metadata.name);
        if config.excludes(if is_audit { "audit" } else { "webhook" }, name) {
            return Ok(Vec::new());
        }
        let mut namespace = parse::<Header>(namespace.unwrap_or("{}"))?.metadata;
        namespace.name.clone_from(name);
        let namespace = (!name.is_empty()).then_some(&namespace);
        let mut matched: Vec<_> = constraints
            .iter()
            .filter(|constraint| {
                self.objects()
                    .any(|object| constraint.spec.r#match.matches(object, namespace))
            })
            .filter_map(|constraint| Some((constraint.action(is_audit)?, constraint)))
            .collect();
        matched.sort_by_key(|(action, constraint)| (*action, &constraint.metadata.name));
        Ok(matched)
    }

    /// Returns Rego's `input` without the parameters. Its `review` is the AdmissionRequest with Gatekeeper's changes.
    fn input(&self, json: &str, mut namespace: Option<&str>) -> Result<Value, String> {
        let Json(mut review) = parse(json)?;
        if self.operation == "DELETE" {
            let old = review["oldObject"].clone();
            insert(&mut review, &["object"], old);
        }
        if self.objects().any(Header::is_namespace)
            && let Ok(fields) = review.as_object_mut()
        {
            fields.remove(&Value::from("namespace"));
            namespace = None;
        }
        insert(
            &mut review,
            &["namespaceObject"],
            parse::<Json>(namespace.unwrap_or("null"))?.0,
        );
        let mut input = Value::new_object();
        insert(&mut input, &["review"], review);
        Ok(input)
    }
}
