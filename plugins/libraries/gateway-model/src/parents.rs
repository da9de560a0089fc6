//! Decides which Gateways and ListenerSets Sampan serves, and to which of their listeners a route attaches.
use crate::{
    CLASS, CLASSES, CONTROLLER, Cluster, GATEWAYS, GROUP, LISTENER_SETS, NamedValue, ObjectRef, Problem, annotations,
    check_fields, full_name, hostnames, kind, read, text,
    views::{Allowed, GatewayClassSpec, GatewaySpec, Listener, ListenerSetSpec, RouteSpec},
};
use sampan_sdk::{
    Value,
    controller::{Key, Object},
    views::LabelSelector,
};
use serde::Deserialize;
use std::{net::IpAddr, rc::Rc};

/// An object with listeners, whose Gateway has one of Sampan's classes.
pub struct Parent {
    /// The Gateway itself, or a ListenerSet.
    pub object: Rc<Object>,
    pub gateway: Rc<Object>,
    /// Set if none of its listeners is served.
    pub refusal: Option<Problem>,
}

/// A listener that a route is attached to, and the host names that they share.
pub struct Attachment<'a> {
    /// The name of the listener.
    pub listener: &'a str,
    pub is_passthrough: bool,
    pub hostnames: Vec<&'a str>,
}

/// A listener without its `tls`, whose problems leave it bound to its host.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ListenerSpec<'a> {
    pub name: &'a str,
    pub hostname: &'a str,
    pub port: u16,
    pub protocol: &'a str,
    allowed_routes: AllowedRoutes<'a>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct AllowedRoutes<'a> {
    #[serde(borrow)]
    kinds: Vec<ObjectRef<'a>>,
}

/// Returns the key of the Gateway or ListenerSet that a `parentRef` names.
pub fn key(from: &Object, reference: &Value) -> Option<Key> {
    let reference = ObjectRef::read(reference).ok()?;
    let resource = match (reference.group.unwrap_or(GROUP), reference.kind) {
        (GROUP, None | Some("Gateway")) => GATEWAYS,
        (GROUP, Some("ListenerSet")) if from.key.resource != LISTENER_SETS => LISTENER_SETS,
        _ => return None,
    };
    Some(reference.key(resource, from))
}

pub fn of_route(route: &Object) -> impl Iterator<Item = Key> {
    RouteSpec::new(route.spec())
        .parent_refs()
        .iter()
        .filter_map(|one| key(route, one))
}

/// Returns the key of a ListenerSet's Gateway.
pub fn gateway_of(set: &Object) -> Option<Key> {
    key(set, ListenerSetSpec::new(set.spec()).parent_ref())
}

/// Returns the key of the Service that has a Gateway's addresses. Services have stricter names than Gateways.
pub fn service_of(gateway: &Key) -> Key {
    let mut name = format!("{}-{CLASS}", gateway.name);
    if name.len() > 63 || name.contains('.') || name.starts_with(|first: char| first.is_ascii_digit()) {
        name = format!("gateway-{}", workload::template::hash(&name.into(), 0));
    }
    Key::new("services", &gateway.namespace, &name)
}

/// Refuses the `parametersRef` of a GatewayClass' spec, or of a Gateway's infrastructure.
pub fn parameters_refusal(reference: &Value) -> Option<Problem> {
    let message = "Sampan has no parameters: remove parametersRef from the Gateway and its class";
    (!reference.is_null()).then(|| Problem::new("InvalidParameters", message))
}

/// Returns the addresses that a Gateway requests.
///
/// # Errors
/// If one is no IP address.
pub fn requested_addresses(gateway: &Object) -> Result<Vec<IpAddr>, Problem> {
    let mut addresses = Vec::new();
    for address in read::<Vec<NamedValue<'_>>>(GatewaySpec::new(gateway.spec()).addresses())? {
        let kind = address.kind.unwrap_or("IPAddress");
        let value = address.value.unwrap_or_default();
        match (kind, value.parse()) {
            ("IPAddress", Ok(address)) => addresses.push(address),
            ("IPAddress", _) if value.is_empty() => {}
            _ => {
                let message = format!("the {kind} \"{value}\" is not supported: request an IP address");
                return Err(Problem::new("UnsupportedAddress", &message));
            }
        }
    }
    Ok(addresses)
}

impl Parent {
    /// Returns `None` if the object or its Gateway does not exist, or is another controller's.
    pub fn get(key: &Key, cluster: &dyn Cluster) -> Option<Parent> {
        let object = cluster.get(key)?;
        if key.resource == LISTENER_SETS {
            return Some(Parent::get(&gateway_of(&object)?, cluster)?.of_set(object, cluster));
        }

        let spec = GatewaySpec::new(object.spec());
        let class_name = spec.gateway_class_name();
        let class = cluster.get(&Key::new(CLASSES, "", class_name));
        let of_class = match class.as_ref().map(|class| GatewayClassSpec::new(class.spec())) {
            Some(class) if class.controller_name() == CONTROLLER => parameters_refusal(class.parameters_ref()),
            // The controller is about to create it again, and the Gateway must keep its address.
            None if class_name == CLASS => None,
            _ => return None,
        };

        let refusal = of_class
            .or(parameters_refusal(spec.infrastructure().parameters_ref()))
            .or(requested_addresses(&object).err())
            .or(annotations::check(&object).err())
            .or(check_fields(
                spec.json(),
                "gatewayClassName listeners addresses infrastructure allowedListeners tls",
            )
            .err());
        let gateway = object.clone();
        Some(Parent {
            object,
            gateway,
            refusal,
        })
    }

    /// Returns a ListenerSet of this Gateway.
    pub(crate) fn of_set(&self, object: Rc<Object>, cluster: &dyn Cluster) -> Parent {
        let gateway = self.gateway.clone();
        let allowed = GatewaySpec::new(gateway.spec()).allowed_listeners();
        let refusal = if !self.allows(allowed, "None", &object, cluster) {
            let message = "the Gateway's allowedListeners do not select the namespace of the ListenerSet";
            Some(Problem::new("NotAllowed", message))
        } else if let Some(problem) = &self.refusal {
            Some(Problem::new("ParentNotAccepted", &problem.message))
        } else {
            check_fields(object.spec(), "parentRef listeners")
                .and(annotations::check(&object))
                .err()
        };
        Parent {
            object,
            gateway,
            refusal,
        }
    }

    /// Returns whether `allowedRoutes` or `allowedListeners` select the namespace of an object.
    fn allows(&self, allowed: Allowed<'_>, default: &str, child: &Object, cluster: &dyn Cluster) -> bool {
        let selector = allowed.namespaces().selector();
        match allowed.namespaces().from().unwrap_or(default) {
            "All" => true,
            "Same" => child.key.namespace == self.object.key.namespace,
            // An unreadable selector would read as the empty one, which selects all.
            "Selector" if selector.is_set() && LabelSelector::checked(selector.json()).is_ok() => {
                let is_empty = selector.match_expressions().is_empty() && selector.match_labels().is_empty();
                let namespace = cluster.get(&Key::new("namespaces", "", &child.key.namespace));
                is_empty || namespace.is_some_and(|namespace| namespace.matches(selector.json()))
            }
            _ => false,
        }
    }

    /// Returns the name of a listener's group of routes.
    pub fn group(&self, listener: &str) -> String {
        format!("{}/{listener}", full_name(&self.object))
    }

    /// Returns the listeners that one of a route's `parentRefs` attaches it to.
    ///
    /// # Errors
    /// If there are none.
    pub fn attach<'a>(
        &'a self,
        route: &'a Object,
        reference: &Value,
        cluster: &dyn Cluster,
    ) -> Result<Vec<Attachment<'a>>, Problem> {
        if let Some(problem) = &self.refusal {
            let message = format!("the parent is not accepted: {}", problem.message);
            return Err(Problem::new("NoMatchingParent", &message));
        }

        let ObjectRef { section_name, port, .. } = ObjectRef::read(reference)?;
        // Each route comes here, so only the listeners that it names are read. An unreadable one is refused in its own status.
        let named = GatewaySpec::new(self.object.spec()).listeners().iter().filter(|one| {
            section_name.is_none_or(|name| one.name() == Some(name))
                && port.is_none_or(|port| one.port() == Some(port.into()))
        });
        let mut found: Vec<(ListenerSpec<'_>, Listener<'_>)> =
            named.filter_map(|view| Some((read(view.json()).ok()?, view))).collect();
        if found.is_empty() {
            return Err(Problem::new(
                "NoMatchingParent",
                "no listener has this sectionName and port",
            ));
        }

        found.retain(|(one, view)| {
            route_kinds(one).0.contains(&kind(route)) && self.allows(view.allowed_routes(), "Same", route, cluster)
        });
        if found.is_empty() {
            let message = "no listener allows routes of this kind and namespace: see its protocol and allowedRoutes";
            return Err(Problem::new("NotAllowedByListeners", message));
        }

        let own = match RouteSpec::new(route.spec()).hostnames().as_slice() {
            [] => &[Value::Null],
            named => named,
        };
        let attach = |(listener, view): (ListenerSpec<'a>, Listener<'a>)| {
            let shared = |name| hostnames::intersection(text(name), listener.hostname);
            let hostnames = Vec::from_iter(own.iter().filter_map(shared));
            let is_passthrough = view.tls().mode() == "Passthrough";
            (!hostnames.is_empty()).then_some(Attachment {
                listener: listener.name,
                is_passthrough,
                hostnames,
            })
        };
        let attachments = Vec::from_iter(found.into_iter().filter_map(attach));
        if attachments.is_empty() {
            return Err(Problem::new(
                "NoMatchingListenerHostname",
                "no listener has one of the route's hostnames",
            ));
        }
        Ok(attachments)
    }
}

/// Returns the kinds of routes that a listener takes, and a problem if it names others.
pub(crate) fn route_kinds(listener: &ListenerSpec<'_>) -> (Vec<&'static str>, Option<Problem>) {
    let protocol = listener.protocol;
    let mut kinds = match protocol {
        "HTTP" | "HTTPS" => vec!["HTTPRoute", "GRPCRoute"],
        "TLS" => vec!["TLSRoute"],
        "TCP" => vec!["TCPRoute"],
        "UDP" => vec!["UDPRoute"],
        _ => Vec::new(),
    };
    let named = &listener.allowed_routes.kinds;
    let names = |one: &ObjectRef<'_>, kind: &str| one.kind == Some(kind) && one.group.unwrap_or(GROUP) == GROUP;
    kinds.retain(|kind| named.is_empty() || named.iter().any(|one| names(one, kind)));
    let other = named.iter().find(|one| !kinds.iter().any(|kind| names(one, kind)));
    let other = other.map(|one| one.kind.unwrap_or_default());
    let message = other.map(|kind| format!("a listener for {protocol} takes no routes of the kind {kind:?}"));
    (
        kinds,
        message.map(|message| Problem::new("InvalidRouteKinds", &message)),
    )
}
