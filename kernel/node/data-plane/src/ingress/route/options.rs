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
            options.take(change);
        }
        options
    }

    /// Returns whether a change only states an option, and so concerns no request.
    pub fn is_stated_by(change: &HeaderChange) -> bool {
        RouteOptions::default().take(change)
    }

    /// Sets the option that a change states, and returns whether there is one.
    fn take(&mut self, change: &HeaderChange) -> bool {
        let HeaderChange::Remove(name) = change else {
            return false;
        };
        match name.as_str() {
            "x-sampan-buffer-body" => self.buffers_bodies = Some(true),
            "x-sampan-stream-body" => self.buffers_bodies = Some(false),
            "x-sampan-keep-underscores" => self.keeps_underscores = true,
            "x-sampan-allow-http" => self.allows_http = true,
            _ => return false,
        }
        true
    }
}
