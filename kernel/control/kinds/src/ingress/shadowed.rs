//! Refuses an Ingress with a restriction that would not hold, because another Ingress would get its requests and ask for nothing.
use super::hosts::all_claims;
use crate::{
    Document, Request,
    annotations::{classes, settings},
};
use network_annotations::{
    hosts::Hosts,
    ingress::{self, CLASS, Class, FILTER, OWN_CLASS, Route},
    nginx::Access,
};
use sampan_api::{ApiError, Meta, Selection, ingress_references::INGRESSES, views::Ingress};
use serde_json::Value;
use std::{cell::LazyCell, collections::BTreeSet};

/// The class, the restrictions and the routes of an Ingress.
#[derive(PartialEq)]
struct Facts {
    /// `None` if its class does not exist.
    is_served: Option<bool>,
    is_restricted: bool,
    routes: BTreeSet<Route>,
}

impl Facts {
    fn of(meta: &Meta, spec: &Value, classes: &[Class]) -> Self {
        let class = ingress::class_name(spec, meta.annotations.get(CLASS).map(String::as_str));
        let settings = settings(meta, spec);
        // A canary has the routes and the restrictions of its main Ingress.
        let routes = settings.canary.is_none().then(|| ingress::routes(spec));
        Facts {
            is_served: ingress::is_served(class, classes),
            is_restricted: settings.access != Access::default()
                || settings.problems.iter().any(|problem| problem.closes)
                || meta.annotations.contains_key(FILTER),
            routes: routes.unwrap_or_default(),
        }
    }

    /// Returns the first of these routes that an open Ingress would serve instead.
    fn shadowed_by(&self, open: &Facts, goes_first: impl Fn(&Route) -> bool) -> Option<&Route> {
        let is_shadowed = |own: &&Route| match self.is_served {
            Some(true) => open.routes.contains(own) && goes_first(own),
            Some(false) => false,
            None => open.routes.iter().any(|other| other.covers(own)),
        };
        self.routes.iter().find(is_shadowed)
    }
}

pub(super) fn admit(request: &Request<'_>, next: &Document) -> Result<(), ApiError> {
    if next.metadata.annotations.is_empty() {
        return Ok(());
    }
    let classes = classes(request.state);
    let facts = |one: &Document| Facts::of(&one.metadata, one.get(Ingress::SPEC).json(), &classes);
    let own = facts(next);
    if !own.is_restricted || request.stored.is_some_and(|stored| facts(stored) == own) {
        return Ok(());
    }

    let stored = request.stored.and_then(|stored| stored.metadata.creation_timestamp);
    let created = stored.unwrap_or(request.now).as_millis();
    let hosts = BTreeSet::from_iter(own.routes.iter().map(|route| route.host.as_str()));
    let selection = Selection::of(INGRESSES);
    let related = request
        .state
        .list(&selection)
        .filter(|(key, other)| key != request.key && hosts.iter().any(|host| other.may_mention("spec", host)));
    let owners = LazyCell::new(|| Hosts::from_iter(all_claims(request.state)));
    for (key, other) in related {
        let open = Facts::of(&other.metadata, &other.field_value("spec"), &classes);
        let is_older = other
            .metadata
            .creation_timestamp
            .is_none_or(|time| time.as_millis() <= created);
        let is_open = open.is_served == Some(true) && !open.is_restricted;
        let goes_first = |route: &Route| {
            let owns = |namespace: &str| owners.is_owner(namespace, &route.host);
            if key.namespace == request.key.namespace {
                return is_older;
            }
            owns(&key.namespace) || (is_older && !owns(&request.key.namespace))
        };
        let Some(route) = own.shadowed_by(&open, goes_first).filter(|_| is_open) else {
            continue;
        };

        let is_foreign = key.namespace != request.key.namespace && !route.host.is_empty();
        if is_foreign && owners.refusal(&key.namespace, &route.host).is_some() {
            continue;
        }

        let remedy = match own.is_served {
            None => format!("its class does not exist. Create the class first, or use \"{OWN_CLASS}\""),
            _ => "the owner's or else the older Ingress wins. Remove the path there, or put the restriction there"
                .to_owned(),
        };
        let message = format!(
            "the Ingress {}/{} would serve {route} without the restrictions of this one, because {remedy}",
            key.namespace, key.name
        );
        return Err(next.invalid("spec.rules", message));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cluster, request, with};
    use sampan_api::Key;
    use serde_json::json;

    fn ingress(name: &str, class: &str, path: &str, annotations: Value) -> Value {
        let rule = json!({"host": "a.test", "http": {"paths": [{"path": path, "pathType": "Prefix"}]}});
        json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "spec": {"ingressClassName": class, "rules": [rule]},
            "metadata": {"name": name, "namespace": "edge", "annotations": annotations}})
    }

    #[test]
    fn a_restriction_is_refused_if_an_open_ingress_would_serve_its_path() {
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "edge"}});
        let state = with(
            &with(&cluster(), &namespace),
            &ingress("open", "sampan", "/shop", json!({})),
        );
        let ranges = json!({"nginx.ingress.kubernetes.io/whitelist-source-range": "192.0.2.0/24"});

        for (class, path, annotations, cause) in [
            ("sampan", "/shop/", ranges.clone(), Some("the older Ingress wins")),
            (
                "sampna",
                "/shop/admin",
                ranges.clone(),
                Some("its class does not exist"),
            ),
            ("sampan", "/shop/admin", ranges.clone(), None),
            ("sampna", "/shopping", ranges, None),
            ("sampan", "/shop", json!({"note": "open"}), None),
        ] {
            let next = Document::from_value(ingress("admin", class, path, annotations)).unwrap();
            let error = admit(&request(&Key::new(INGRESSES, "edge", "admin"), None, &state), &next).err();
            let names_cause = error.map(|error| cause.is_some_and(|cause| error.causes[0].message.contains(cause)));
            assert_eq!(names_cause, cause.map(|_| true), "{class} {path}");
        }
    }

    #[test]
    fn a_guest_does_not_shadow_the_owner() {
        let shared = ingress(
            "shared",
            "sampan",
            "/other",
            json!({network_annotations::hosts::SHARE_HOSTS: "guest"}),
        );
        let mut of_guest = ingress("open", "sampan", "/shop", json!({}));
        of_guest["metadata"]["namespace"] = "guest".into();
        let namespace = |name| json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}});
        let objects = [namespace("edge"), namespace("guest"), shared, of_guest];
        let state = objects.iter().fold(cluster(), |state, object| with(&state, object));

        let next = Document::from_value(ingress("admin", "sampan", "/shop", json!({FILTER: "gate"}))).unwrap();
        admit(&request(&Key::new(INGRESSES, "edge", "admin"), None, &state), &next).unwrap();
    }

    #[test]
    fn an_ingress_that_has_lost_the_host_shadows_nothing() {
        let mut state = cluster();
        for (namespace, path) in [("edge", "/other"), ("guest", "/shop")] {
            let mut open = ingress("open", "sampan", path, json!({}));
            open["metadata"]["namespace"] = namespace.into();
            state = with(
                &state,
                &json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}}),
            );
            state = with(&state, &open);
        }

        let next = Document::from_value(ingress("admin", "sampan", "/shop", json!({FILTER: "gate"}))).unwrap();
        admit(&request(&Key::new(INGRESSES, "edge", "admin"), None, &state), &next).unwrap();
    }
}
