//! Keeps the objects of the Gateway API, and finds the keys that a change affects.
//!
//! The entries of a route depend on no other route and on no endpoint, so a change costs the same among any number of routes.
mod entries;

use gateway_model::{
    CLASSES, GATEWAYS, GRANTS, GROUP, LISTENER_SETS, ROUTES, TLS_POLICIES, annotations,
    backends::{self, Backend, Traffic},
    items, parents, text, tls,
    views::{GatewaySpec, ObjectReference, RouteSpec},
};
use sampan_sdk::{
    Value,
    controller::{Key as ObjectKey, Object},
    ingress_02::{Change, Delta},
    network::Service,
    serde_json::{self, json},
    views::{AnyObject, ObjectMeta},
};
use serde::Deserialize;
use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

/// A backend, and the parent of a route that names it.
type PoolKey = (Backend, ObjectKey);

/// The unit that entries are computed for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key {
    /// A route, or a Gateway with its ListenerSets.
    Object(ObjectKey),
    Pool(Box<PoolKey>),
}

type Keys = BTreeSet<crate::Key>;

fn add_object(key: &ObjectKey, keys: &mut Keys) {
    keys.insert(crate::Key::Gateway(Key::Object(key.clone())));
}

fn add_pool(pool: PoolKey, keys: &mut Keys) {
    keys.insert(crate::Key::Gateway(Key::Pool(Box::new(pool))));
}

#[derive(Default)]
pub struct Gateways {
    /// Also has the Namespaces.
    objects: BTreeMap<ObjectKey, Rc<Object>>,
    /// The inverse of [`dependencies`].
    dependents: BTreeMap<ObjectKey, BTreeSet<Rc<ObjectKey>>>,
    /// The number of routes that name each pool.
    pools: BTreeMap<PoolKey, usize>,
}

/// Parses the fields that entries depend on, so that a new status is no change.
fn parse(key: &ObjectKey, json: &str) -> Option<Object> {
    #[derive(Default, Deserialize)]
    #[serde(default, rename_all = "camelCase")]
    struct Fields {
        kind: Value,
        spec: Value,
        metadata: Option<Box<Fields>>,
        creation_timestamp: Value,
        labels: Value,
        annotations: Value,
    }

    let fields: Fields = serde_json::from_str(json).ok()?;
    let metadata = fields.metadata?;
    let mut json = match key.resource.as_str() {
        "namespaces" => json!({"metadata": {"labels": metadata.labels}}),
        _ => json!({"kind": fields.kind, "metadata": {"creationTimestamp": metadata.creation_timestamp}}),
    };
    for (name, value) in metadata.annotations.as_object().into_iter().flatten() {
        if annotations::has_effect(name, text(value)) {
            json[AnyObject::METADATA][ObjectMeta::ANNOTATIONS][name] = value.clone();
        }
    }
    json[AnyObject::SPEC] = fields.spec;
    Some(Object::new(key.clone(), 0, json))
}

fn restriction_of(service: &Service) -> Option<String> {
    let all = service.metadata.annotations.iter();
    annotations::restriction_of_backend(all.map(|(key, value)| (key.as_str(), value.as_str())))
}

fn pools_of(route: &Object) -> BTreeSet<PoolKey> {
    let mut pools = BTreeSet::new();
    for reference in backends::references(route) {
        for is_passthrough in [false, true] {
            let backend = Backend::named(route, &reference, Traffic::of(route, is_passthrough));
            pools.extend(parents::of_route(route).map(|parent| (backend.clone(), parent)));
        }
    }
    pools
}

/// Returns the objects that the entries of an object depend on. A ReferenceGrant without a name stands for all of a namespace.
fn dependencies(object: &Object) -> Vec<ObjectKey> {
    fn add_grants(value: &Value, keys: &mut Vec<ObjectKey>) {
        let namespace = ObjectReference::new(value).namespace();
        keys.extend(namespace.map(|namespace| ObjectKey::new(GRANTS, namespace, "")));
        let fields = value.as_object().into_iter().flat_map(|fields| fields.values());
        fields.chain(items(value)).for_each(|inner| add_grants(inner, keys));
    }

    let gateway = GatewaySpec::new(object.spec());
    let namespace = ObjectKey::new("namespaces", "", &object.key.namespace);
    let mut keys = match object.key.resource.as_str() {
        GATEWAYS => vec![ObjectKey::new(CLASSES, "", gateway.gateway_class_name())],
        LISTENER_SETS => parents::gateway_of(object).into_iter().chain([namespace]).collect(),
        resource if ROUTES.contains(&resource) => backends::services(object)
            .chain(parents::of_route(object))
            .chain([namespace])
            .collect(),
        _ => return Vec::new(),
    };

    let rules = RouteSpec::new(object.spec()).rules();
    for part in [gateway.listeners().json(), gateway.tls().json(), rules.json()] {
        add_grants(part, &mut keys);
    }
    keys
}

impl Gateways {
    /// Stores a Namespace or an object of the Gateway API. Returns false for other objects.
    pub fn receive(&mut self, delta: &Delta, keys: &mut Keys) -> bool {
        let (key, json) = match delta {
            Delta::Changed(object) => (&object.key, Some(&object.json)),
            Delta::Gone(key) => (key, None),
        };
        if key.resource != "namespaces" && !key.resource.ends_with(GROUP) {
            return false;
        }
        let key = ObjectKey::new(&key.resource, &key.namespace, &key.name);
        let after = json.and_then(|json| parse(&key, json)).map(Rc::new);
        if self.objects.get(&key) == after.as_ref() {
            return true;
        }
        if let Some(before) = self.objects.remove(&key) {
            self.touch(&before, keys);
            self.unindex(&before);
        }
        if let Some(after) = after {
            self.touch(&after, keys);
            self.index(&after);
            self.objects.insert(key, after);
        }
        true
    }

    fn index(&mut self, object: &Object) {
        let key = Rc::new(object.key.clone());
        for dependency in dependencies(object) {
            self.dependents.entry(dependency).or_default().insert(key.clone());
        }
        for pool in pools_of(object) {
            *self.pools.entry(pool).or_default() += 1;
        }
    }

    fn unindex(&mut self, object: &Object) {
        for dependency in dependencies(object) {
            let others = self.dependents.get_mut(&dependency);
            if others.is_some_and(|others| others.remove(&object.key) && others.is_empty()) {
                self.dependents.remove(&dependency);
            }
        }
        for pool in pools_of(object) {
            if let Some(count @ 2..) = self.pools.remove(&pool) {
                self.pools.insert(pool, count - 1);
            }
        }
    }

    fn dependents_of<'a>(&'a self, key: &ObjectKey) -> impl Iterator<Item = &'a Rc<Object>> + use<'a> {
        let keys = self.dependents.get(key).into_iter().flatten();
        keys.filter_map(|key| self.objects.get(key))
    }

    fn in_namespace<'a>(&'a self, resource: &'a str, namespace: &'a str) -> impl Iterator<Item = &'a Rc<Object>> {
        let all = self
            .objects
            .range(ObjectKey::new(resource, namespace, "")..)
            .map(|(_, object)| object);
        all.take_while(move |object| object.key.resource == resource && object.key.namespace == namespace)
    }

    /// Adds the keys of an object and of all that depend on it. Dependencies have no cycle.
    fn touch(&self, object: &Object, keys: &mut Keys) {
        let mut key = object.key.clone();
        match key.resource.as_str() {
            "namespaces" | CLASSES => {}
            GRANTS => key.name.clear(),
            TLS_POLICIES => tls::targets(object).for_each(|(service, _)| {
                self.touch_routes(&service, keys);
                self.touch_pools(service, keys);
            }),
            LISTENER_SETS => parents::gateway_of(object)
                .iter()
                .for_each(|gateway| add_object(gateway, keys)),
            _ => add_object(&key, keys),
        }
        pools_of(object).into_iter().for_each(|pool| add_pool(pool, keys));
        self.dependents_of(&key)
            .for_each(|dependent| self.touch(dependent, keys));
    }

    fn touch_routes(&self, service: &ObjectKey, keys: &mut Keys) {
        self.dependents_of(service)
            .for_each(|route| add_object(&route.key, keys));
    }

    fn touch_pools(&self, service: ObjectKey, keys: &mut Keys) {
        let first = (
            Backend {
                service,
                ..Backend::default()
            },
            ObjectKey::default(),
        );
        let own = self
            .pools
            .range(&first..)
            .take_while(|(pool, _)| pool.0.service == first.0.service);
        own.for_each(|(pool, _)| add_pool(pool.clone(), keys));
    }

    /// Adds the keys that a changed Service or EndpointSlice affects.
    pub fn touched(&self, change: &Change<'_>, keys: &mut Keys) {
        match change {
            Change::Service(pair) => {
                let service = ObjectKey::new("services", &pair.name.namespace, &pair.name.name);
                let [before, after] =
                    [pair.before, pair.after].map(|one| one.map(|one| (&one.spec.ports, restriction_of(one))));
                if before != after {
                    self.touch_routes(&service, keys);
                }
                for gateway in self.in_namespace(GATEWAYS, &service.namespace) {
                    if parents::service_of(&gateway.key) == service {
                        add_object(&gateway.key, keys);
                    }
                }
                self.touch_pools(service, keys);
            }
            Change::EndpointSlice(pair) => {
                for name in pair.both().filter_map(|slice| slice.service()) {
                    self.touch_pools(ObjectKey::new("services", &pair.name.namespace, name), keys);
                }
            }
            _ => {}
        }
    }
}
