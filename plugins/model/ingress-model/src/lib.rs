//! Keys, defaults and constructors of the types of the world `ingress`.
//!
//! The SDK and the kernel each generate their own types from the contract, so a macro gives both the same methods.

/// Implements the methods for the generated types. `$types` names their module at the place of the call.
#[macro_export]
macro_rules! constructors {
    ($types:ident) => {
        #[allow(clippy::derivable_impls)] // The generators derive a trait for all types or for none.
        mod constructors {
            use super::$types::{
                Access, Action, Backend, Entry, EntryKey, FixedResponse, Forward, HostName, Limits, Path, Pool,
                Protocol, Route, RouteKey, Target, Timeouts,
            };

            impl Entry {
                /// Returns the key of the entry in its table.
                pub fn key(&self) -> EntryKey {
                    match self {
                        Entry::Pool(pool) => EntryKey::Pool(pool.name.clone()),
                        Entry::Route(route) => EntryKey::Route(route.key.clone()),
                        Entry::Host(host) => EntryKey::Host(host.key.clone()),
                        Entry::Listener(listener) => EntryKey::Listener(listener.name.clone()),
                    }
                }
            }

            impl Pool {
                /// Returns a pool for HTTP/1.1 without TLS.
                pub fn new(name: &str, backends: Vec<Backend>) -> Self {
                    Pool {
                        name: name.to_owned(),
                        protocol: Protocol::Http1,
                        backends,
                        dns: None,
                        tls: None,
                    }
                }
            }

            impl RouteKey {
                pub fn new(group: &str, host: HostName, id: &str) -> Self {
                    RouteKey {
                        group: group.to_owned(),
                        host,
                        id: id.to_owned(),
                    }
                }
            }

            impl Route {
                /// Returns a route that admits everyone, and has its id as its name.
                pub fn new(key: RouteKey, path: Path, action: Action) -> Self {
                    Route {
                        name: key.id.clone(),
                        key,
                        fallback: false,
                        order: Vec::new(),
                        path,
                        conditions: Vec::new(),
                        access: Access::default(),
                        limits: Limits::default(),
                        cors: None,
                        action,
                        response_headers: Vec::new(),
                    }
                }
            }

            impl Action {
                pub fn respond(status: u16, body: &str) -> Self {
                    Action::Respond(FixedResponse {
                        status,
                        body: body.to_owned(),
                    })
                }
            }

            impl Target {
                /// Returns a target with the weight 1.
                pub fn new(pool: &str) -> Self {
                    Target {
                        pool: Some(pool.to_owned()),
                        weight: 1,
                        redirect: None,
                        host: None,
                        path: None,
                        request_headers: Vec::new(),
                        response_headers: Vec::new(),
                    }
                }
            }

            impl Forward {
                /// Passes all requests to one pool, unchanged.
                pub fn to(pool: &str) -> Self {
                    Forward {
                        targets: vec![Target::new(pool)],
                        ..Forward::default()
                    }
                }
            }

            impl Default for Forward {
                fn default() -> Self {
                    Forward {
                        targets: Vec::new(),
                        host: None,
                        path: None,
                        request_headers: Vec::new(),
                        mirrors: Vec::new(),
                        timeouts: Timeouts::default(),
                        retry: None,
                        affinity: None,
                    }
                }
            }

            impl Default for Timeouts {
                fn default() -> Self {
                    Timeouts {
                        request_ms: None,
                        attempt_ms: None,
                        idle_ms: None,
                    }
                }
            }

            impl Default for Access {
                fn default() -> Self {
                    Access {
                        https_only: false,
                        allowed: None,
                        denied: Vec::new(),
                        client_certificate: None,
                        basic: None,
                        external: None,
                        satisfy_any: false,
                        filter: None,
                    }
                }
            }

            impl Default for Limits {
                fn default() -> Self {
                    Limits {
                        body_bytes: None,
                        rates: Vec::new(),
                        connections: None,
                        exempt: Vec::new(),
                    }
                }
            }
        }
    };
}
