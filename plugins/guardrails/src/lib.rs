//! An admission plugin that keeps the images of pods to some registries, and gives new pods default labels.
//!
//! Its config: `{"registries": ["registry.example.com"], "labels": {"team": "none"}}`. Without registries, all are allowed.
use sampan_sdk::{
    Value,
    admission::{Admission, Description, Request, Rule, Verdict, description, mutated_creations, set_default, writes},
    check_keys,
    serde_json::from_value,
};
use std::collections::BTreeMap;

#[derive(Default)]
pub struct Guardrails {
    registries: Vec<String>,
    labels: BTreeMap<String, String>,
}

impl Guardrails {
    fn allows(&self, image: &str) -> bool {
        let is_from = |registry: &String| {
            image
                .strip_prefix(registry.trim_end_matches('/'))
                .is_some_and(|rest| rest.starts_with('/'))
        };
        self.registries.is_empty() || self.registries.iter().any(is_from)
    }
}

impl Admission for Guardrails {
    fn describe() -> Description {
        let summary = "Keeps images to some registries, and gives pods default labels.";
        description("guardrails", env!("CARGO_PKG_VERSION"), summary)
    }

    fn configure(&mut self, config: &Value) -> Result<(), String> {
        check_keys(config, &["registries", "labels"])?;
        let registries: Option<_> =
            from_value(config["registries"].clone()).map_err(|error| format!("registries: {error}"))?;
        let labels: Option<_> = from_value(config["labels"].clone()).map_err(|error| format!("labels: {error}"))?;
        (self.registries, self.labels) = (registries.unwrap_or_default(), labels.unwrap_or_default());
        Ok(())
    }

    fn rules(&self) -> Vec<Rule> {
        let mut rules = vec![writes(&["pods", "pods/ephemeralcontainers"])];
        rules.extend((!self.labels.is_empty()).then(|| mutated_creations(&["pods"])));
        rules
    }

    fn mutate(&self, request: &mut Request) -> Result<(), String> {
        for (key, value) in &self.labels {
            set_default(&mut request.object, &["metadata", "labels", key], value.as_str());
        }
        Ok(())
    }

    /// An image that the pod has already passes, so that the finalizers of older pods can be removed.
    fn validate(&self, request: &Request) -> Verdict {
        let is_new = |image: &str| !images(&request.old_object).any(|known| known == image);
        match images(&request.object).find(|image| !self.allows(image) && is_new(image)) {
            Some(image) => Verdict::deny(format!(
                "the image {image} must be from {}",
                self.registries.join(" or ")
            )),
            None => Verdict::allow(),
        }
    }
}

fn images(pod: &Value) -> impl Iterator<Item = &str> {
    let lists = ["initContainers", "containers", "ephemeralContainers"].into_iter();
    let containers = lists.filter_map(move |list| pod["spec"][list].as_array()).flatten();
    containers.filter_map(|container| container["image"].as_str())
}

sampan_sdk::export_admission!(Guardrails);
