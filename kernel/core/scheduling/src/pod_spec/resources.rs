//! Resource requests of pods and resources of nodes, by Kubernetes' rules: init containers, sidecars, overhead,
//! extended resources.
use crate::symbols::Symbols;
use k8s_openapi::{api::core::v1::PodSpec, apimachinery::pkg::api::resource::Quantity};
use sampan_api::{
    pod_model::resources::{self, Peak},
    quantity::{ParseQuantityError, container_requests, entries, millis, request_parts, units},
};
use sampan_sandbox::scheduler::{Amount, PodClass, Resources};
use std::collections::BTreeMap;

/// Maximum of an amount, so that a hundred times as much does not overflow.
const MAX_AMOUNT: u64 = (1 << 56) - 1;

/// Requests that scores assume for a container without any.
const SCORED_CPU: u64 = 100;
const SCORED_MEMORY: u64 = 200 << 20;

/// Amounts by resource name.
#[derive(Clone, Debug, Default)]
pub struct Amounts {
    pub resources: Resources,
    pub pods: u32,
    others: BTreeMap<String, u64>,
}

/// The sum of the requests of a node's pods.
#[derive(Clone, Debug, Default)]
pub struct Demand {
    pub milli_cpu: u64,
    pub memory: u64,
    pub ephemeral_storage: u64,
    pub pods: u32,
    pub extended: BTreeMap<u32, u64>,
}

impl Amounts {
    /// Reads Kubernetes' map of resource names to quantities.
    ///
    /// # Errors
    /// If a value is not a quantity.
    pub fn of(map: BTreeMap<String, Quantity>) -> Result<Self, ParseQuantityError> {
        Amounts::parse(entries(Some(&map)))
    }

    fn parse<'a>(quantities: impl IntoIterator<Item = (&'a str, &'a str)>) -> Result<Self, ParseQuantityError> {
        let mut amounts = Amounts::default();
        let bounded = |value: i64| u64::try_from(value).unwrap_or_default().min(MAX_AMOUNT);
        for (name, text) in quantities {
            match name {
                "cpu" => amounts.resources.milli_cpu = bounded(millis(text)?),
                "memory" => amounts.resources.memory = bounded(units(text)?),
                "ephemeral-storage" => amounts.resources.ephemeral_storage = bounded(units(text)?),
                "pods" => amounts.pods = u32::try_from(units(text)?).unwrap_or(u32::MAX),
                _ => drop(amounts.others.insert(name.to_owned(), bounded(units(text)?))),
            }
        }
        Ok(amounts)
    }

    pub fn extended(&self, symbols: &mut Symbols) -> Vec<Amount> {
        let others = self.others.iter();
        others
            .map(|(name, amount)| Amount {
                name: symbols.number(name),
                amount: *amount,
            })
            .collect()
    }

    /// Combines two sets of amounts by a rule.
    fn with(mut self, other: &Amounts, rule: impl Fn(u64, u64) -> u64) -> Self {
        let rule = |a: u64, b: u64| rule(a, b).min(MAX_AMOUNT);
        let mine = &mut self.resources;
        let theirs = other.resources;
        mine.milli_cpu = rule(mine.milli_cpu, theirs.milli_cpu);
        mine.memory = rule(mine.memory, theirs.memory);
        mine.ephemeral_storage = rule(mine.ephemeral_storage, theirs.ephemeral_storage);
        for (name, amount) in &other.others {
            let mine = self.others.entry(name.clone()).or_default();
            *mine = rule(*mine, *amount);
        }
        self
    }
}

impl resources::Amount for Amounts {
    fn plus(self, other: &Self) -> Self {
        self.with(other, u64::saturating_add)
    }

    fn at_least(self, other: &Self) -> Self {
        self.with(other, u64::max)
    }
}

/// Returns a pod's requests, and the CPU and memory that scores use.
///
/// # Errors
/// If a value is not a quantity.
pub fn of_pod(spec: &PodSpec) -> Result<(Amounts, u64, u64), ParseQuantityError> {
    let mut peak = Peak::default();
    let mut assumed_cpu = 0;
    let mut assumed_memory = 0;
    let own = spec.resources.as_ref().and_then(|own| own.requests.as_ref());
    for requests in spec.containers.iter().map(container_requests) {
        let lacks = |name: &str| !requests.contains_key(name) && own.is_none_or(|own| !own.contains_key(name));
        assumed_cpu += SCORED_CPU * u64::from(lacks("cpu"));
        assumed_memory += SCORED_MEMORY * u64::from(lacks("memory"));
    }
    for (role, requests) in request_parts(spec) {
        peak.add(role, &Amounts::parse(requests)?);
    }
    let overhead = Amounts::parse(entries(spec.overhead.as_ref()))?;
    let sum = peak.total().with(&overhead, u64::saturating_add);
    let cpu = sum.resources.milli_cpu.saturating_add(assumed_cpu).min(MAX_AMOUNT);
    let memory = sum.resources.memory.saturating_add(assumed_memory).min(MAX_AMOUNT);
    Ok((sum, cpu, memory))
}

impl Demand {
    /// Adds or subtracts a pod of a class.
    pub fn count(&mut self, class: &PodClass, more: bool) {
        let change = |field: &mut u64, amount: u64| {
            *field = if more {
                field.saturating_add(amount)
            } else {
                field.saturating_sub(amount)
            }
        };
        change(&mut self.milli_cpu, class.requests.milli_cpu);
        change(&mut self.memory, class.requests.memory);
        change(&mut self.ephemeral_storage, class.requests.ephemeral_storage);
        for extended in &class.extended {
            change(self.extended.entry(extended.name).or_default(), extended.amount);
        }
        self.pods = if more {
            self.pods.saturating_add(1)
        } else {
            self.pods.saturating_sub(1)
        };
    }
}

/// Returns an image's name with its tag, as nodes report it: `nginx` becomes `nginx:latest`.
pub fn image_name(name: &str) -> String {
    let last = name.rsplit('/').next().unwrap_or(name);
    if last.contains(':') || last.contains('@') {
        name.to_owned()
    } else {
        format!("{name}:latest")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn asked(spec: serde_json::Value) -> (u64, u64, u64, u64) {
        let (amounts, cpu, memory) = of_pod(&serde_json::from_value(spec).unwrap()).unwrap();
        (amounts.resources.milli_cpu, amounts.resources.memory, cpu, memory)
    }

    fn container(requests: serde_json::Value) -> serde_json::Value {
        json!({"name": "c", "image": "i", "resources": {"requests": requests}})
    }

    #[test]
    fn containers_add_up_and_an_init_container_counts_where_it_is_more() {
        let (one, two) = (
            container(json!({"cpu": "100m", "memory": "1Ki"})),
            container(json!({"cpu": "200m"})),
        );
        let init = container(json!({"cpu": "250m", "memory": "4Ki"}));
        let spec = json!({"containers": [one, two], "initContainers": [init], "overhead": {"cpu": "5m"}});
        assert_eq!(asked(spec), (305, 4096, 305, 4096 + SCORED_MEMORY));
    }

    #[test]
    fn a_request_of_the_pod_replaces_those_of_its_containers() {
        let containers = [container(json!({"cpu": "100m", "memory": "1Ki"})), container(json!({}))];
        let spec =
            json!({"containers": containers, "resources": {"requests": {"cpu": "1"}}, "overhead": {"cpu": "5m"}});
        assert_eq!(asked(spec), (1005, 1024, 1005, 1024 + SCORED_MEMORY));
    }

    #[test]
    fn sidecars_run_beside_what_comes_after_them() {
        let sidecar = |cpu| {
            let mut sidecar = container(json!({ "cpu": cpu }));
            sidecar["restartPolicy"] = "Always".into();
            sidecar
        };
        let init = container(json!({"cpu": "300m"}));
        let containers = [container(json!({"cpu": "100m"}))];
        let before = json!({"containers": containers, "initContainers": [sidecar("50m"), init]});
        assert_eq!(asked(before).0, 350);
        let after = json!({"containers": containers, "initContainers": [init, sidecar("50m")]});
        assert_eq!(asked(after).0, 300);
    }

    #[test]
    fn names_of_images_have_a_tag() {
        let names = ["nginx", "r:5000/nginx", "r/nginx:1", "nginx@sha256:0"].map(image_name);
        assert_eq!(
            names,
            ["nginx:latest", "r:5000/nginx:latest", "r/nginx:1", "nginx@sha256:0"]
        );
    }
}
