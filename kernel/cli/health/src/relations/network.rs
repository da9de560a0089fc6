//! The rules for Services, and for the Ingresses and webhooks that need them.
use super::{Relations, is_troubled};
use crate::{
    Problem, Severity,
    facts::{Detail, Facts, Labels, Reference},
    inventory::SLICES,
};
use sampan_api::plugin;

impl Relations<'_> {
    /// - Problem of the network: A port of a Service has no ready endpoint, unless its workloads are meant to have no pods
    ///   (`NoEndpoints`).
    pub(super) fn service(&self, service: &Reference, selector: &Labels, ports: &[String]) -> Option<Problem> {
        self.inventory.complete(SLICES)?;
        if let Some(served) = self.served.get(&(service.namespace.as_str(), service.name.as_str())) {
            let port = ports.iter().find(|port| !served.contains(port))?;
            let port = if port.is_empty() {
                "its port".to_owned()
            } else {
                format!("its port {port}")
            };
            return Some(Problem::wrong(
                "NoEndpoints",
                &format!("no endpoint has the target of {port}"),
            ));
        }

        if selector.is_empty() {
            return Some(Problem::wrong(
                "NoEndpoints",
                "it has no selector, and no EndpointSlice gives it a ready endpoint",
            ));
        }
        self.without_pods(service, selector)
    }

    /// Returns why the selector of a Service finds no ready pod, unless its workloads want none.
    fn without_pods(&self, service: &Reference, selector: &Labels) -> Option<Problem> {
        let mut is_idle = false;
        let mut is_wanted = false;
        for facts in self.index.candidates(&service.namespace, selector) {
            let (labels, wants_pods) = match &facts.detail {
                Detail::Pod { labels, .. } if is_troubled(facts) => (labels, true),
                Detail::Workload { labels, wants_pods } => (labels, *wants_pods),
                Detail::CronJob { labels, .. } => (labels, false),
                _ => continue,
            };
            if !selector.iter().all(|(key, value)| labels.get(key) == Some(value)) {
                continue;
            }

            // The pod or its workload is listed with the cause.
            if wants_pods && is_troubled(facts) {
                return Some(Problem::new(
                    Severity::Waiting,
                    "NoEndpoints",
                    "none of its pods is ready",
                    "",
                ));
            }
            is_idle |= !wants_pods;
            is_wanted |= wants_pods;
        }

        let labels = Vec::from_iter(selector.iter().map(|(key, value)| format!("{key}={value}"))).join(",");
        let message = format!("no ready pod has the labels {labels} and the target port");
        (is_wanted || !is_idle).then(|| Problem::wrong("NoEndpoints", &message))
    }

    /// Returns why the servers cannot call a webhook's Service. Unlike other Services, it needs pods at all times.
    ///
    /// - Problem of extensions of the API: The Service of an admission or conversion webhook is missing (`ServiceMissing`), or has no
    ///   ready endpoint. A webhook with a URL is not checked.
    pub(super) fn webhook(&self, namespace: &str, name: &str) -> Option<Problem> {
        self.inventory.complete(SLICES)?;
        if !["", namespace].contains(&self.namespace) || self.served.contains_key(&(namespace, name)) {
            return None;
        }
        self.inventory.complete("services")?;
        let Some(service) = self.index.named("services", namespace, name) else {
            let message = format!("its webhook's Service {namespace}/{name} does not exist");
            return Some(Problem::wrong("ServiceMissing", &message));
        };
        // An external name has no endpoints.
        let Detail::Service { selector, ports } = &service.detail else {
            return None;
        };
        let severity = self
            .service(&service.object, selector, ports)
            .map_or(Severity::Wrong, |problem| problem.severity);
        let message = format!("its webhook's Service {namespace}/{name} has no ready endpoint");
        Some(Problem::new(severity, "NoEndpoints", &message, ""))
    }

    /// - Problem of the network: A Service that an Ingress names is missing (`ServiceMissing`).
    pub(super) fn missing_service(&self, ingress: &Reference, services: &[String]) -> Option<Problem> {
        self.inventory.complete("services")?;
        let is_missing = |name: &&String| self.index.named("services", &ingress.namespace, name).is_none();
        let name = services.iter().find(is_missing)?;
        Some(Problem::wrong(
            "ServiceMissing",
            &format!("Service \"{name}\" not found"),
        ))
    }

    /// - Problem of the network: The filter that an Ingress names is missing (`FilterMissing`).
    pub(super) fn missing_filter(&self, filter: &str) -> Option<Problem> {
        let fills = |known: &Facts| matches!(&known.detail, Detail::ActivePlugin { slot } if slot == filter);
        let is_missing = !filter.is_empty() && !self.inventory.complete(plugin::RESOURCE)?.within("").any(fills);
        is_missing.then(|| {
            Problem::wrong(
                "FilterMissing",
                &format!("no filter is active in the slot \"{filter}\""),
            )
        })
    }
}
