//! Finds the TLS Secrets that the served Ingresses, Gateways and ListenerSets name, and the hosts that they name them for.
use network_annotations::hosts::Id;
use sampan_api::{
    Key, Object, Selection,
    ingress_references::{GATEWAYS, INGRESSES, LISTENER_SETS},
    pod_model::gateway_api::{GatewayClassSpec, GatewaySpec, ListenerSetSpec, ListenerTls, ObjectReference},
    views::{self, AnyObject, IngressRule, IngressSpec, IngressTLS},
};
use sampan_state::Snapshot;
use std::{collections::BTreeSet, sync::Arc};

pub const GATEWAY_CLASSES: &str = "gatewayclasses.gateway.networking.k8s.io";
const GATEWAY_CONTROLLER: &str = "sampan.dev/gateway";

/// With this annotation set to `false`, the Secrets that an Ingress or a Gateway names get no certificate by ACME.
const TLS_ACME: &str = "kubernetes.io/tls-acme";

views::declare! {
    Listener {
        hostname: &'a str;
        protocol: &'a str;
        tls: ListenerTls<'a>;
    }
}

/// An entry of `spec.tls`, or a certificate of a listener.
pub struct Reference {
    pub referrer: Key,
    pub secret: Key,
    pub hosts: Vec<String>,
    /// The Gateway of the listener, as `default/edge`.
    pub gateway: Option<String>,
    pub names_cert_manager: bool,
    pub declines: bool,
}

#[derive(Default)]
pub struct References {
    pub all: Vec<Reference>,
    /// The host of each listener, with its namespace.
    pub listeners: BTreeSet<(String, String)>,
}

impl References {
    /// `served` are the Ingresses of Sampan's classes.
    pub fn of(state: &Snapshot, served: &BTreeSet<Id>) -> Self {
        let mut found = References::default();
        for (key, ingress) in living(state, INGRESSES) {
            if served.contains(&Id::new(&key.namespace, &key.name)) {
                found.add_ingress(&key, &ingress);
            }
        }

        let gateways = Vec::from_iter(
            living(state, GATEWAYS)
                .into_iter()
                .filter(|(_, one)| is_ours(one, state)),
        );
        for (key, gateway) in &gateways {
            found.add_listeners(key, gateway, key);
        }
        for (key, set) in living(state, LISTENER_SETS) {
            let parent = accepting_parent(&set).filter(|parent| gateways.iter().any(|(own, _)| own == parent));
            if let Some(parent) = parent {
                found.add_listeners(&key, &set, &parent);
            }
        }
        found
    }

    fn add_ingress(&mut self, key: &Key, ingress: &Object) {
        let spec = ingress.field_value("spec");
        let spec = IngressSpec::new(&spec);
        let listed = BTreeSet::from_iter(spec.tls().iter().flat_map(IngressTLS::hosts));

        for tls in spec.tls() {
            let mut hosts = Vec::from_iter(tls.hosts());
            // The proxy presents such a certificate for the hosts of the rules.
            if hosts.is_empty() {
                let of_rules = spec.rules().iter().map(IngressRule::host);
                hosts.extend(of_rules.filter(|host| !listed.contains(host)));
            }
            self.add(key, ingress, tls.secret_name(), &hosts, None);
        }
    }

    fn add_listeners(&mut self, key: &Key, object: &Object, gateway: &Key) {
        let spec = object.field_value("spec");
        for listener in GatewaySpec::new(&spec).listeners() {
            let listener = Listener::new(listener.json());
            let host = listener.hostname();
            self.listeners.insert((host.to_owned(), key.namespace.to_string()));
            if !["HTTPS", "TLS"].contains(&listener.protocol()) || listener.tls().mode() == "Passthrough" {
                continue;
            }

            // A ReferenceGrant lets another namespace read a Secret, but not cause one.
            let is_own_secret = |one: &ObjectReference<'_>| {
                let is_secret = one.group().is_empty() && ["", "Secret"].contains(&one.kind());
                is_secret && one.namespace().is_none_or(|namespace| *namespace == *key.namespace)
            };
            for secret in listener.tls().certificate_refs().iter().filter(is_own_secret) {
                self.add(key, object, secret.name().unwrap_or_default(), &[host], Some(gateway));
            }
        }
    }

    fn add(&mut self, key: &Key, object: &Object, secret: &str, hosts: &[&str], gateway: Option<&Key>) {
        if !sampan_api::is_name(secret) {
            return;
        }
        let annotations = &object.metadata.annotations;
        let tls_acme = annotations.get(TLS_ACME).map(String::as_str);
        let names_issuer = annotations.keys().any(|name| name.starts_with("cert-manager.io/"));

        let hosts = hosts.iter().filter(|host| !host.is_empty());
        self.all.push(Reference {
            referrer: key.clone(),
            secret: Key::new("secrets", &key.namespace, secret),
            hosts: hosts.map(|host| (*host).to_owned()).collect(),
            gateway: gateway.map(|gateway| format!("{}/{}", gateway.namespace, gateway.name)),
            names_cert_manager: names_issuer || tls_acme == Some("true"),
            declines: tls_acme == Some("false"),
        });
    }
}

/// Returns the objects that are not being deleted, alone or with their namespace.
fn living(state: &Snapshot, resource: &str) -> Vec<(Key, Arc<Object>)> {
    let is_leaving = |object: &Object| object.metadata.deletion_timestamp.is_some();
    let all = Selection::of(resource);
    let kept = state.list(&all).filter(|(key, object)| {
        let namespace = state.get(&Key::new("namespaces", "", &key.namespace));
        !is_leaving(object) && !namespace.is_some_and(|namespace| is_leaving(&namespace))
    });
    kept.collect()
}

fn is_ours(gateway: &Object, state: &Snapshot) -> bool {
    let spec = gateway.field_value("spec");
    let class = state.get(&Key::new(
        GATEWAY_CLASSES,
        "",
        GatewaySpec::new(&spec).gateway_class_name(),
    ));
    class.is_some_and(|class| GatewayClassSpec::new(&class.field_value("spec")).controller_name() == GATEWAY_CONTROLLER)
}

/// Returns the Gateway of a ListenerSet, if the controller has found that it takes the present spec of the set.
fn accepting_parent(set: &Object) -> Option<Key> {
    let json = set.to_value();
    let accepted = AnyObject::new(&json).condition("Accepted");
    // A set whose listeners all wait for their certificates is not accepted yet.
    let is_allowed = accepted.status() == "True" || accepted.reason() == "ListenersNotValid";
    let is_current = accepted.json()["observedGeneration"] == set.metadata.generation;

    let parent = ObjectReference::new(ListenerSetSpec::new(&json["spec"]).parent_ref());
    let namespace = parent.namespace().unwrap_or(&set.metadata.namespace);
    let key = Key::new(GATEWAYS, namespace, parent.name()?);
    (is_allowed && is_current).then_some(key)
}
