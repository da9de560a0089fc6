//! An admission plugin that keeps the images of pods to some registries, and gives new pods default labels.
//!
//! Its config: `{"registries": ["registry.example.com"], "labels": {"team": "none"}}`. Without registries, all are allowed.
use sampan_sdk::{
    Value,
    admission::{Admission, Description, Request, Rule, Verdict, description, mutated_creations, set_default, writes},
    check_keys,
    serde_json::from_value,
};
use serde::Deserialize;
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

    /// Accepts any image that the pod had before, so that the finalizers of older pods can be removed.
    fn validate(&self, request: &Request) -> Verdict {
        let (pod, old) = match (request.object.read::<Pod>(), request.old_object.read::<Option<Pod>>()) {
            (Ok(pod), Ok(old)) => (pod, old),
            (Err(error), _) | (_, Err(error)) => return Verdict::deny(format!("cannot read the pod: {error}")),
        };
        let is_new = |image: &str| !images(old.as_ref()).any(|known| known == image);
        match images(Some(&pod)).find(|image| !self.allows(image) && is_new(image)) {
            Some(image) => Verdict::deny(format!(
                "the image {image} must be from {}",
                self.registries.join(" or ")
            )),
            None => Verdict::allow(),
        }
    }
}

/// The fields of a pod that name images.
#[derive(Deserialize)]
struct Pod {
    spec: PodSpec,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct PodSpec {
    init_containers: Option<Vec<Container>>,
    containers: Option<Vec<Container>>,
    ephemeral_containers: Option<Vec<Container>>,
}

#[derive(Deserialize)]
struct Container {
    image: Option<String>,
}

fn images(pod: Option<&Pod>) -> impl Iterator<Item = &str> {
    let lists = pod
        .into_iter()
        .flat_map(|Pod { spec }| [&spec.init_containers, &spec.containers, &spec.ephemeral_containers]);
    let containers = lists.flatten().flatten();
    containers.filter_map(|container| container.image.as_deref())
}

sampan_sdk::export_admission!(Guardrails);

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sdk::serde_json::json;

    #[test]
    fn new_images_of_every_kind_of_container_are_checked() {
        let mut policy = Guardrails::default();
        policy.configure(&json!({"registries": ["example.com"]})).unwrap();
        for list in ["initContainers", "containers", "ephemeralContainers"] {
            let pod = json!({"spec": {list: [{"image": "example.com/a"}, {}, {"image": "example.com.evil/b"}]}});
            let mut request = Request::creating("pods", pod.clone());
            let denial = Verdict::deny("the image example.com.evil/b must be from example.com");
            assert_eq!(policy.validate(&request), denial, "{list}");
            request.old_object = pod.into();
            assert_eq!(policy.validate(&request), Verdict::allow(), "{list}");
        }
        let unreadable = Request::creating("pods", json!({"spec": {"containers": "a"}}));
        assert!(policy.validate(&unreadable).denial.is_some());
    }
}
