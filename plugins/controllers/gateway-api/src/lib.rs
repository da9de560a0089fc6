//! The controller `gateway-api`: creates the GatewayClass `sampan` and a Service for each Gateway, and writes the status of the
//! Gateway API's objects.
//!
//! Traffic does not wait for a status: the plugin `ingress` of each node resolves the same objects with the same library.
mod class;
mod conditions;
mod expiry;
mod gateway;
mod objects;
mod policy;
mod route;
mod service;
mod status;
#[cfg(test)]
mod tests;
mod triggers;
mod warnings;

use gateway_model::{
    CLASSES, GATEWAYS, GRANTS, GRPC_ROUTES, HTTP_ROUTES, LISTENER_SETS, ROUTES, TCP_ROUTES, TLS_POLICIES, TLS_ROUTES,
    UDP_ROUTES,
};
use objects::{Objects, PLUGINS};
use sampan_sdk::controller::{Access, Controller, Description, Key, Plan, Predicate, Snapshot, Watch, description};

#[derive(Default)]
pub struct GatewayApi;

impl Controller for GatewayApi {
    const TRACKS_READS: bool = false;

    fn describe() -> Description {
        let summary = "Gives Gateways their addresses, and writes the status of the Gateway API's objects.";
        description("gateway-api", env!("CARGO_PKG_VERSION"), summary)
    }

    fn watches() -> Vec<Watch> {
        let own = [CLASSES, GATEWAYS, LISTENER_SETS, GRANTS, TLS_POLICIES]
            .into_iter()
            .chain(ROUTES);
        let others = [
            class::DEFINITIONS,
            PLUGINS,
            "namespaces",
            "services",
            "secrets",
            "configmaps",
        ];
        own.chain(others).map(Watch::For).collect()
    }

    fn predicates() -> Vec<Predicate> {
        let selectors = [
            "metadata.name=gatewayclasses.gateway.networking.k8s.io",
            "metadata.name=httproutes.gateway.networking.k8s.io",
        ];
        selectors
            .map(|selector| Predicate::fields(class::DEFINITIONS, selector))
            .into()
    }

    fn access() -> Option<Access> {
        Some(Access {
            reads: &[],
            writes: &[
                "services",
                CLASSES,
                GATEWAYS,
                LISTENER_SETS,
                TLS_POLICIES,
                HTTP_ROUTES,
                GRPC_ROUTES,
                TLS_ROUTES,
                TCP_ROUTES,
                UDP_ROUTES,
            ],
        })
    }

    fn reconcile(&self, key: &Key, snapshot: &dyn Snapshot, now_ms: u64) -> Result<Plan, String> {
        let mut plan = Plan::default();
        let objects = &Objects::new(snapshot, now_ms);
        let without = |suffix: &str| Key::new(key.resource.trim_end_matches(suffix), &key.namespace, &key.name);
        match key.resource.as_str() {
            _ if key.name.is_empty() => triggers::expand(&mut plan, key, objects),
            class::DEFINITIONS => class::create(&mut plan, objects),
            CLASSES => class::reconcile(&mut plan, key, objects),
            GATEWAYS => gateway::reconcile(&mut plan, key, objects),
            LISTENER_SETS => gateway::reconcile_set(&mut plan, key, objects),
            TLS_POLICIES => policy::reconcile(&mut plan, key, objects),
            resource if ROUTES.contains(&resource) => route::reconcile(&mut plan, key, objects),
            resource if resource.ends_with(triggers::COUNT) => {
                route::count(&mut plan, &without(triggers::COUNT), objects)
            }
            resource if resource.ends_with(warnings::WARN) => {
                warnings::warn(&mut plan, &without(warnings::WARN), objects)
            }
            _ => triggers::referrers(&mut plan, key, objects),
        }
        Ok(plan)
    }
}

sampan_sdk::export_controller!(GatewayApi);
