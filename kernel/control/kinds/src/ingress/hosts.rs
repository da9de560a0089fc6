//! Refuses an Ingress that asks for the host of another namespace. The nodes decide again, since writes may race and consent may end.
//!
//! Keeps the invariant I10 of `docs/internals/networking.md`.
use crate::{Document, Request, annotations::classes};
use network_annotations::{
    hosts::{Claims, Hosts, Id, SHARE_HOSTS, Use},
    ingress::{self, Class},
};
use sampan_api::{ApiError, Meta, Object, Selection, ingress_references::INGRESSES, time::Timestamp};
use sampan_state::Snapshot;
use serde_json::Value;
use std::collections::BTreeSet;

/// Returns `None` if Sampan does not serve the Ingress.
fn claims(meta: &Meta, spec: &Value, created: Option<Timestamp>, classes: &[Class]) -> Option<Claims> {
    let annotation = |key: &str| meta.annotations.get(key).map(String::as_str);
    let mut names = spec["ingressClassName"]
        .as_str()
        .into_iter()
        .chain(annotation(ingress::CLASS));
    ingress::is_served(names.find(|name| !name.is_empty()), classes).filter(|is_served| *is_served)?;

    let created = created.map(|time| time.to_string()).unwrap_or_default();
    Some(Claims::new(Id::new(&meta.namespace, &meta.name), &created, annotation(SHARE_HOSTS)).with_spec(spec))
}

/// Returns the claims of the served Ingresses that pass a filter.
pub fn stored_claims(state: &Snapshot, is_wanted: impl Fn(&Object) -> bool) -> Vec<Claims> {
    let (selection, classes) = (Selection::of(INGRESSES), classes(state));
    let wanted = state.list(&selection).filter(|(_, one)| is_wanted(one));
    let read = |one: &Object| {
        claims(
            &one.metadata,
            &one.field_value("spec"),
            one.metadata.creation_timestamp,
            &classes,
        )
    };
    wanted.filter_map(|(_, one)| read(&one)).collect()
}

pub(super) fn admit(request: &Request<'_>, next: &Document) -> Result<(), ApiError> {
    let classes = classes(request.state);
    let created = request
        .stored
        .map_or(Some(request.now), |stored| stored.metadata.creation_timestamp);
    let read = |one: &Document| claims(&one.metadata, &one["spec"], created, &classes);
    let Some(own) = read(next).filter(|own| {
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

    // Most hosts concern one namespace, and then no Ingress is parsed.
    let is_foreign = |other: &Object| other.metadata.namespace != own.id.namespace && is_related(other);
    if !request
        .state
        .list(&Selection::of(INGRESSES))
        .any(|(_, other)| is_foreign(&other))
    {
        return Ok(());
    }

    let hosts = Hosts::from_iter(stored_claims(request.state, is_related));
    hosts.check(own).map_err(|message| next.invalid("spec.rules", message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cluster, request, with};
    use sampan_api::Key;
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
            let next = Document::from_value(ingress(namespace, host, class)).unwrap();
            let error = admit(&request(&Key::new(INGRESSES, namespace, "web"), None, &state), &next).err();
            let names_remedy = error.map(|error| error.causes[0].message.contains(SHARE_HOSTS));
            assert_eq!(names_remedy, is_refused.then_some(true), "{namespace} {host} {class}");
        }
    }
}
