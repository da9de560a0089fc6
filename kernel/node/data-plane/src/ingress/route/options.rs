//! The settings of a route for which the contract has no field. A route states one by removing a request header of a reserved
//! name, which no request has. `network_annotations::nginx::Options` writes them.
use sampan_node_plugins::ingress::{Action, HeaderChange, Route};

#[derive(Default)]
pub struct RouteOptions {
    /// The proxy reads a request's whole body before it calls the backend. If the route does not say, the proxy does that for
    /// Ingresses, and for bodies without a length.
    pub buffers_bodies: Option<bool>,
    /// The names of headers may have underscores, also at the ports for Ingresses.
    pub keeps_underscores: bool,
    /// A login is asked for over plain HTTP, also if the host has a certificate.
    pub allows_http: bool,
}

impl RouteOptions {
    pub fn of(route: &Route) -> Self {
        let mut options = RouteOptions::default();
        let Action::Forward(forward) = &route.action else {
            return options;
        };
        for change in &forward.request_headers {
            let HeaderChange::Remove(name) = change else { continue };
            match name.as_str() {
                "x-sampan-buffer-body" => options.buffers_bodies = Some(true),
                "x-sampan-stream-body" => options.buffers_bodies = Some(false),
                "x-sampan-keep-underscores" => options.keeps_underscores = true,
                "x-sampan-allow-http" => options.allows_http = true,
                _ => {}
            }
        }
        options
    }
}
