//! The Secrets and ConfigMaps that all nodes may read, since each serves all Ingresses and Gateways.
//!
//! Keeps the invariant I2 of `docs/internals/networking.md`.
use sampan_api::{
    Key, Object, Selection,
    ingress_references::{self, Content, GATEWAY_GROUP, GATEWAYS, LISTENER_SETS},
    views::{self, List, Secret},
};
use sampan_state::Snapshot;
use serde_json::Value;

const GRANTS: &str = "referencegrants.gateway.networking.k8s.io";
const TLS: &str = "kubernetes.io/tls";

views::declare! {
    ReferenceGrantSpec {
        referrers: List<'a, ReferenceGrantFrom<'a>> = "from";
        targets: List<'a, ReferenceGrantTo<'a>> = "to";
    }

    ReferenceGrantFrom {
        group: &'a str;
        kind: &'a str;
        namespace: &'a str;
    }

    ReferenceGrantTo {
        /// Only an empty text is the core group.
        group: Option<&'a str>;
        kind: &'a str;
        /// JSON, since a name of the wrong type must not cover all objects, as an absent one does.
        name: &'a Value;
    }
}

/// Returns whether an object that may refer to a Secret or a ConfigMap does so.
pub fn allows(key: &Key, state: &Snapshot) -> bool {
    if key.name.is_empty() || key.namespace.is_empty() {
        return false;
    }
    let stored = state.get(key);
    let is_meant =
        |(named, content): (Key, Content)| named == *key && stored.as_ref().is_none_or(|stored| has(stored, content));
    let beside = ingress_references::RESOURCES.map(|resource| Selection::within(resource, &key.namespace));
    beside.into_iter().chain(granted(key, state)).any(|selection| {
        let mut referrers = state.list(&selection).filter(|(_, object)| may_name(object, &key.name));
        referrers.any(|(own, object)| ingress_references::of(&own, &object).into_iter().any(is_meant))
    })
}

/// Spares the parsing of most objects.
fn may_name(object: &Object, name: &str) -> bool {
    object.may_mention("spec", name) || object.metadata.annotations.values().any(|value| value.contains(name))
}

/// A reference opens no object that has another purpose, such as the token of a ServiceAccount with its `ca.crt`.
fn has(object: &Object, content: Content) -> bool {
    let has_key = |name: &str| !object.field_value(Secret::DATA.name)[name].is_null();
    let given = object.field_value(Secret::TYPE.name);
    if !given.is_null() && !given.is_string() {
        return false;
    }

    // A ConfigMap has no type, and reads as `Opaque`.
    match (content, Secret::TYPE.read(&given)) {
        (Content::Certificate, TLS) | (Content::Passwords, "Opaque") => true,
        (Content::Authority, "Opaque" | TLS) => has_key("ca.crt"),
        (Content::PasswordFile, "Opaque") => has_key("auth"),
        _ => false,
    }
}

/// Returns the objects of other namespaces that ReferenceGrants allow to refer to a key.
fn granted(key: &Key, state: &Snapshot) -> Vec<Selection> {
    let kind = if key.resource == "secrets" {
        "Secret"
    } else {
        "ConfigMap"
    };
    let covers = |to: ReferenceGrantTo<'_>| covers(to, kind, &key.name);
    let referrers = |from: ReferenceGrantFrom<'_>| {
        let resource = match (from.group(), from.kind()) {
            (GATEWAY_GROUP, "Gateway") => GATEWAYS,
            (GATEWAY_GROUP, "ListenerSet") => LISTENER_SETS,
            _ => return None,
        };
        let namespace = Some(from.namespace()).filter(|name| !name.is_empty())?;
        Some(Selection::within(resource, namespace))
    };

    let grants = Selection::within(GRANTS, &key.namespace);
    let specs = state.list(&grants).map(|(_, grant)| grant.field_value("spec"));
    let covering = specs.filter(|spec| ReferenceGrantSpec::new(spec).targets().iter().any(covers));
    covering
        .flat_map(|spec| Vec::from_iter(ReferenceGrantSpec::new(&spec).referrers().iter().filter_map(referrers)))
        .collect()
}

/// Returns whether an item of a ReferenceGrant's `to` covers an object. One without a name covers all of its kind.
fn covers(to: ReferenceGrantTo<'_>, kind: &str, name: &str) -> bool {
    to.group() == Some("") && to.kind() == kind && (to.name().is_null() || to.name() == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_of_the_wrong_type_opens_no_secret() {
        use serde_json::json;

        let has_passwords = |of: Value| has(&Object::default().with_field("type", &of), Content::Passwords);
        assert!(has_passwords(Value::Null) && has_passwords(json!("")) && !has_passwords(json!(["other"])));

        let is_covered = |name: Value| {
            let to = json!({"group": "", "kind": "Secret", "name": name});
            covers(ReferenceGrantTo::new(&to), "Secret", "a")
        };
        assert!(is_covered(Value::Null) && is_covered(json!("a")) && !is_covered(json!(["b"])));
    }
}
