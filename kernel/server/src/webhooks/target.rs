//! Resolves a `clientConfig` to one place to connect to. A Service is resolved to a ready endpoint, since a server may have no
//! route to the addresses of Services and pods.
use super::{ClientConfig, ServiceReference, WebhookError, config::parse_url};
use rand::seq::IteratorRandom;
use sampan_api::{Key, LabelSelector, Selection};
use sampan_state::Snapshot;
use serde_json::Value;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Route {
    /// A name or an address, and a port.
    Host(String, u16),
    /// A port of a pod, through its node.
    Pod(Key, u16),
}

pub struct Target {
    pub route: Route,
    /// The name that the certificate must have.
    pub name: String,
    /// The header `Host`.
    pub authority: String,
    pub path: String,
}

impl Target {
    pub fn of(config: &ClientConfig, state: &Snapshot) -> Result<Self, WebhookError> {
        let Some(service) = &config.service else {
            let url = parse_url(config.url.as_deref().unwrap_or_default()).map_err(WebhookError::Config)?;
            let name = url.host_str().unwrap_or_default().trim_matches(['[', ']']).to_owned();
            return Ok(Target {
                route: Route::Host(name.clone(), url.port_or_known_default().unwrap_or_default()),
                name,
                authority: url.authority().to_owned(),
                path: url.path().to_owned(),
            });
        };
        let (name, port) = (
            format!("{}.{}.svc", service.name, service.namespace),
            service.port().unwrap_or_default(),
        );
        Ok(Target {
            route: route_to(service, port, state)?,
            authority: format!("{name}:{port}"),
            name,
            path: service
                .path
                .clone()
                .filter(|path| !path.is_empty())
                .unwrap_or_else(|| "/".to_owned()),
        })
    }
}

fn route_to(reference: &ServiceReference, port: u16, state: &Snapshot) -> Result<Route, WebhookError> {
    let ServiceReference { namespace, name, .. } = reference;
    let service = state.get(&Key::new("services", namespace, name));
    let spec = service
        .ok_or_else(|| WebhookError::NoService(name.clone()))?
        .field_value("spec");
    if let ("ExternalName", Some(host)) = (text(&spec["type"]), spec["externalName"].as_str()) {
        return Ok(Route::Host(host.to_owned(), port));
    }
    let is_tcp = |known: &Value| matches!(text(&known["protocol"]), "" | "TCP");
    let served = items(&spec["ports"]).find(|known| known["port"] == port && is_tcp(known));
    let served = served.ok_or_else(|| WebhookError::NoPort(name.clone(), port))?;
    let slices = Selection {
        namespace: namespace.clone(),
        labels: LabelSelector::parse(&format!("kubernetes.io/service-name={name}"))?,
        ..Selection::of("endpointslices.discovery.k8s.io")
    };
    let mut routes = Vec::new();
    for (_, slice) in state.list(&slices) {
        let (ports, endpoints) = (slice.field_value("ports"), slice.field_value("endpoints"));
        let port = items(&ports).find(|known| text(&known["name"]) == text(&served["name"]));
        let Some(port) = port.and_then(|port| u16::try_from(port["port"].as_u64()?).ok()) else {
            continue;
        };
        let ready = items(&endpoints).filter(|endpoint| endpoint["conditions"]["ready"] != false);
        routes.extend(ready.map(|endpoint| match &endpoint["targetRef"] {
            pod if pod["kind"] == "Pod" => Route::Pod(Key::new("pods", namespace, text(&pod["name"])), port),
            _ => Route::Host(text(&endpoint["addresses"][0]).to_owned(), port),
        }));
    }
    let chosen = routes.into_iter().choose(&mut rand::rng());
    chosen.ok_or_else(|| WebhookError::NoEndpoints(name.clone()))
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}
