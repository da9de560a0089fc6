//! Refuses an Ingress or a class that would give the host of one namespace to another. The nodes decide again, since writes may
//! race and consent may end.
//!
//! Keeps the invariant I10 of `docs/internals/networking.md`.
use crate::{
    Document, Request,
    annotations::{class_of, classes},
};
use network_annotations::{
    hosts::{Claims, HELD_SINCE, Hosts, Id, OWNED_HOSTS, SHARE_HOSTS, Use},
    ingress::{self, Class},
};
use sampan_api::{
    ApiError, Meta, Object, Selection,
    ingress_references::INGRESSES,
    time::Timestamp,
    views::{Ingress, IngressClass},
};
use sampan_state::{Snapshot, features};
use serde_json::Value;
use std::collections::BTreeSet;

/// The feature level from which on Namespaces have a record of their hosts. An older server takes one from any client.
pub(super) const RECORD_LEVEL: u32 = 14;

/// Returns `None` if Sampan does not serve the Ingress.
fn claims(meta: &Meta, spec: &Value, created: Option<Timestamp>, classes: &[Class]) -> Option<Claims> {
    let annotation = |key: &str| meta.annotations.get(key).map(String::as_str);
    let class = ingress::class_name(spec, annotation(ingress::CLASS));
    ingress::is_served(class, classes).filter(|is_served| *is_served)?;

    let created = created.map(|time| time.to_string()).unwrap_or_default();
    let claims = Claims::new(Id::new(&meta.namespace, &meta.name), &created, annotation(SHARE_HOSTS));
    Some(claims.held(annotation(HELD_SINCE)).with_spec(spec))
}

/// Returns the claims of the served Ingresses that pass a filter.
pub fn stored_claims(state: &Snapshot, is_wanted: impl Fn(&Object) -> bool) -> Vec<Claims> {
    served_claims(state, &classes(state), is_wanted)
}

fn served_claims(state: &Snapshot, classes: &[Class], is_wanted: impl Fn(&Object) -> bool) -> Vec<Claims> {
    let selection = Selection::of(INGRESSES);
    let wanted = state.list(&selection).filter(|(_, one)| is_wanted(one));
    wanted.filter_map(|(_, one)| claims_of(&one, classes)).collect()
}

pub(super) fn claims_of(ingress: &Object, classes: &[Class]) -> Option<Claims> {
    let meta = &ingress.metadata;
    claims(meta, &ingress.field_value("spec"), meta.creation_timestamp, classes)
}

/// Returns the items of the records of all namespaces whose texts pass a filter.
fn recorded_claims(state: &Snapshot, is_wanted: impl Fn(&str) -> bool) -> Vec<Claims> {
    let mut claims = Vec::new();
    if features::in_force(state) < RECORD_LEVEL {
        return claims;
    }
    for (key, namespace) in state.list(&Selection::of("namespaces")) {
        let record = namespace.metadata.annotations.get(OWNED_HOSTS);
        let items = network_annotations::list(record.map_or("", String::as_str)).filter(|item| is_wanted(item));
        claims.extend(items.flat_map(|item| Claims::of_record(&key.name, item)));
    }
    claims
}

/// Returns the claims of all served Ingresses and all records.
pub fn all_claims(state: &Snapshot) -> Vec<Claims> {
    let mut claims = stored_claims(state, |_| true);
    claims.extend(recorded_claims(state, |_| true));
    claims
}

fn set_held_since(ingress: &mut Document, value: Option<String>) {
    match value {
        Some(value) => ingress.metadata.annotations.insert(HELD_SINCE.to_owned(), value),
        None => ingress.metadata.annotations.remove(HELD_SINCE),
    };
}

pub(super) fn admit(request: &Request<'_>, next: &mut Document) -> Result<(), ApiError> {
    // No client may make its Ingress older.
    let held_since = request
        .stored
        .and_then(|stored| stored.metadata.annotations.get(HELD_SINCE));
    set_held_since(next, held_since.cloned());

    let classes = classes(request.state);
    let created = request
        .stored
        .map_or(Some(request.now), |stored| stored.metadata.creation_timestamp);
    let read = |one: &Document| claims(&one.metadata, one.get(Ingress::SPEC).json(), created, &classes);
    let Some(mut own) = read(next).filter(|own| {
        request
            .stored
            .and_then(read)
            .is_none_or(|stored| stored.hosts != own.hosts)
    }) else {
        return Ok(());
    };

    // The texts by which the Ingresses of the same hosts, of their wildcards and of the names below them are found.
    let asked = own.hosts.iter().filter(|(_, usage)| **usage >= Use::Challenges);
    let texts = BTreeSet::from_iter(asked.flat_map(|(host, _)| {
        match host.strip_prefix('*') {
            Some(ending) => vec![ending.to_owned()],
            None => Vec::from_iter(
                network_annotations::hosts::wildcard_of(host)
                    .into_iter()
                    .chain([host.clone()]),
            ),
        }
    }));
    let is_related = |other: &Object| texts.iter().any(|text| other.may_mention("spec", text));
    let recorded = recorded_claims(request.state, |item| texts.iter().any(|text| item.contains(text)));

    // Most hosts concern one namespace, and then no Ingress is parsed.
    let is_foreign = |other: &Object| other.metadata.namespace != own.id.namespace && is_related(other);
    let all = Selection::of(INGRESSES);
    if recorded.iter().all(|one| one.id.namespace == own.id.namespace)
        && !request.state.list(&all).any(|(_, other)| is_foreign(&other))
    {
        return Ok(());
    }

    let hosts = Hosts::from_iter(stored_claims(request.state, is_related).into_iter().chain(recorded));
    hosts.inherit(&mut own);
    set_held_since(next, own.held_annotation());
    hosts.check(own).map_err(|message| next.invalid("spec.rules", message))
}

/// Refuses a class with which Sampan would begin to serve an older Ingress for the host of another namespace.
pub(super) fn admit_class(request: &Request<'_>, next: &Document) -> Result<(), ApiError> {
    let created = request.stored.and_then(|stored| stored.metadata.creation_timestamp);
    let class = class_of(
        &next.metadata,
        next.get(IngressClass::SPEC).json(),
        created.or(Some(request.now)),
    );
    let mut after = classes(request.state);
    after.retain(|other| other.name() != class.name());
    after.insert(after.partition_point(|other| other.name() < class.name()), class);

    let before = all_claims(request.state);
    let served = BTreeSet::from_iter(before.iter().map(|claims| claims.id.clone()));
    let is_new = |one: &Object| !served.contains(&Id::new(&one.metadata.namespace, &one.metadata.name));
    let mut hosts = Hosts::from_iter(before);
    for claims in served_claims(request.state, &after, is_new) {
        let Id { namespace, name } = claims.id.clone();
        let mut losers = hosts.take(claims).into_iter();
        if let Some((loser, host)) = losers.find(|(loser, _)| served.contains(loser)) {
            let message = format!(
                "with this class, the older Ingress {namespace}/{name} would take the host {host} from the namespace {0}: remove \
                 its rule, or give it the annotation {SHARE_HOSTS}: {0}/{host}",
                loser.namespace
            );
            return Err(next.invalid("spec.controller", message));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cluster, request, with};
    use sampan_api::{Key, Operation, Plan, Write};
    use serde_json::json;

    fn ingress(namespace: &str, host: &str, class: &str) -> Value {
        json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"name": "web", "namespace": namespace},
            "spec": {"ingressClassName": class, "rules": [{"host": host}]}})
    }

    #[test]
    fn the_host_of_another_namespace_is_refused_unless_that_shares_it() {
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}});
        let mut owner = ingress("shop", "*.shop.test", "sampan");
        owner["metadata"]["annotations"] = json!({SHARE_HOSTS: "blog/blog.shop.test"});
        let state = with(&with(&cluster(), &namespace), &owner);

        for (namespace, host, class, is_refused) in [
            ("blog", "*.shop.test", "sampan", true),
            ("blog", "pay.shop.test", "sampan", true),
            ("blog", "blog.shop.test", "sampan", false),
            ("blog", "pay.shop.test", "of-another-controller", false),
            ("blog", "", "sampan", false),
            ("shop", "pay.shop.test", "sampan", false),
        ] {
            let mut next = Document::from_value(ingress(namespace, host, class)).unwrap();
            let error = admit(
                &request(&Key::new(INGRESSES, namespace, "web"), None, &state),
                &mut next,
            )
            .err();
            let names_remedy = error.map(|error| error.causes[0].message.contains(SHARE_HOSTS));
            assert_eq!(names_remedy, is_refused.then_some(true), "{namespace} {host} {class}");
        }
    }

    /// Returns a state with the namespaces of these Ingresses, which are created in this order, a second apart.
    fn with_ingresses(ingresses: &[Value]) -> Snapshot {
        let mut state = cluster();
        for (second, ingress) in (1..).zip(ingresses) {
            let metadata = json!({"name": ingress["metadata"]["namespace"]});
            state = with(
                &state,
                &json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}),
            );
            let object = Object::from_value(ingress).unwrap();
            let write = Write::new(object.key().unwrap(), Operation::Create(object));
            state = state.after(&Plan::from(write), second * 1000).unwrap();
        }
        state
    }

    #[test]
    fn a_host_stays_with_its_namespace_when_its_ingress_is_renamed() {
        let state = with_ingresses(&[ingress("shop", "a.test", "sampan"), ingress("blog", "*.test", "sampan")]);
        let mut renamed = ingress("shop", "a.test", "sampan");
        renamed["metadata"]["name"] = "renamed".into();
        renamed["metadata"]["annotations"] = json!({HELD_SINCE: "a.test=1,b.test=1"});
        let (key, mut next) = (
            Key::new(INGRESSES, "shop", "renamed"),
            Document::from_value(renamed).unwrap(),
        );
        let now = Timestamp::from_millis(60_000);
        admit(
            &Request {
                now,
                ..request(&key, None, &state)
            },
            &mut next,
        )
        .unwrap();
        assert_eq!(next.metadata.annotations[HELD_SINCE], "a.test=19700101000001");

        let of_blog = stored_claims(&state, |one| one.metadata.namespace == "blog");
        let own = claims(&next.metadata, &next["spec"], Some(now), &[]);
        let hosts = Hosts::from_iter(of_blog.into_iter().chain(own));
        assert!(hosts.refusal("shop", "a.test").is_none() && hosts.refusal("blog", "a.test").is_some());
    }

    #[test]
    fn a_new_class_takes_no_host() {
        let state = with_ingresses(&[ingress("blog", "a.test", "nginx"), ingress("shop", "a.test", "sampan")]);
        for (controller, is_refused) in [(ingress::CONTROLLER, true), ("k8s.io/ingress-nginx", false)] {
            let class = json!({"apiVersion": "networking.k8s.io/v1", "kind": "IngressClass", "metadata": {"name": "nginx"},
                "spec": {"controller": controller}});
            let key = Key::new("ingressclasses.networking.k8s.io", "", "nginx");
            let result = admit_class(&request(&key, None, &state), &Document::from_value(class).unwrap());
            assert_eq!(result.is_err(), is_refused, "{controller}");
        }
    }
}
