//! The row of a host: the routes that a plugin has made, with the options that the agent has found for them.
use sampan_node_plugins::ingress::Route;
use serde::{Deserialize, Serialize};
use std::time::Duration;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Host {
    /// In the order of their precedence.
    pub routes: Vec<(Route, RouteOptions)>,
    pub otherwise: Option<DefaultBackend>,
    pub closed: Vec<ClosedPrefix>,
}

/// The backend for the paths that no route matches.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DefaultBackend {
    pub pool: String,
    pub filter: Option<String>,
    pub options: RouteOptions,
}

/// The proxy's verdict about the requests of a route.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Access {
    #[default]
    Open,
    /// An Ingress asks for a restriction that the proxy cannot enforce.
    Closed,
    /// A backend may read the path as that of a route which is closed or has another filter.
    Ambiguous,
    /// The route was stored without its options.
    Unknown,
}

/// The options of a route.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteOptions {
    pub access: Access,
    pub redirects: bool,
    /// The time for which a backend may be silent. None: the proxy's default.
    pub timeout: Option<Duration>,
}

/// Paths beyond its routes that a restriction covers with its own controller. Other rules must not serve them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClosedPrefix {
    /// Compared as text, in any case.
    pub text: String,
    /// Longer routes are closed, too.
    pub covers_routes: bool,
    pub unless: Option<Exception>,
}

/// The requests that a closed prefix lets pass.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Exception {
    /// Their route has this filter.
    Filtered(String),
    /// They use HTTPS. The others are redirected.
    Encrypted,
}

impl ClosedPrefix {
    /// Returns whether a path is closed, of which a route has matched so many bytes.
    pub fn covers(&self, path: &str, matched: usize) -> bool {
        let start = path.get(..self.text.len());
        (self.covers_routes || matched < self.text.len())
            && start.is_some_and(|start| start.eq_ignore_ascii_case(&self.text))
    }
}
