//! Resolves a `clientConfig` to one place to connect to. A Service is resolved to a ready endpoint, since a server may have no
//! route to the addresses of Services and pods.
use super::{ClientConfig, ServiceReference, WebhookError, config::parse_url};
use rand::seq::IteratorRandom;
use sampan_api::{Key, views::ServiceSpec};
use sampan_kinds::service::endpoints;
use sampan_state::Snapshot;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Route {
    /// A name or an address outside the cluster, and a port. The proxy variables apply.
    Host(String, u16),
    /// The address and port of a Service's endpoint that is no pod.
    Endpoint(String, u16),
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
            let url = parse_url(config.url.as_deref().unwrap_or_default()).map_err(WebhookError::config)?;
            let name = url.host_str().unwrap_or_default().trim_matches(['[', ']']).to_owned();
            return Ok(Target {
                route: Route::Host(name.clone(), url.port_or_known_default().unwrap_or_default()),
                name,
                authority: url.authority().to_owned(),
                // envtest writes `https://HOST//PATH`, which Kubernetes calls with one slash.
                path: format!("/{}", url.path().trim_start_matches('/')),
            });
        };
        let name = format!("{}.{}.svc", service.name, service.namespace);
        let port = service.port().unwrap_or_default();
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
    let service = service.ok_or_else(|| WebhookError::NoService(name.clone()))?;
    let spec = service.field_value("spec");
    let spec = ServiceSpec::new(&spec);
    if spec.type_() == ServiceSpec::TYPE_EXTERNAL_NAME && spec.has(ServiceSpec::EXTERNAL_NAME) {
        return Ok(Route::Host(spec.external_name().to_owned(), port));
    }

    let ready = endpoints::ready(state, &service, |_, number| number == port);
    let ready = ready.ok_or_else(|| WebhookError::NoPort(name.clone(), port))?;
    let chosen = ready.into_iter().choose(&mut rand::rng());
    let chosen = chosen.ok_or_else(|| WebhookError::NoEndpoints(name.clone()))?;
    Ok(match chosen.pod {
        Some(pod) => Route::Pod(Key::new("pods", namespace, &pod), chosen.port),
        None => Route::Endpoint(chosen.address, chosen.port),
    })
}
