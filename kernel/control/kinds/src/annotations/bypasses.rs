//! The warning about an Ingress whose pattern serves the restricted path of another, or the other way round.
use super::{classes, settings};
use crate::Document;
use network_annotations::{
    bypasses::{self, Id, Path, REMEDY},
    ingress::{self, FILTER},
    nginx::PREFIX,
};
use sampan_api::{Selection, ingress_references::INGRESSES, meta::Meta};
use sampan_state::Snapshot;
use serde_json::Value;
use std::collections::BTreeMap;

/// A write reads at most this many other Ingresses. The event `RestrictionBypassed` covers all.
const MAX_OTHERS: usize = 200;

fn paths(meta: &Meta, spec: &Value) -> BTreeMap<String, Vec<Path>> {
    let id = Id {
        created_ms: meta.creation_timestamp.map_or(u64::MAX, |time| time.as_millis()),
        namespace: meta.namespace.clone(),
        name: meta.name.clone(),
    };
    let settings = settings(meta, spec);
    if settings.canary.is_some() {
        return BTreeMap::new();
    }
    bypasses::paths(id, spec, settings, meta.annotations.get(FILTER).map(String::as_str))
}

fn may_have_patterns(meta: &Meta) -> bool {
    let mut names = meta.annotations.keys().filter_map(|key| key.strip_prefix(PREFIX));
    names.any(|name| name == "use-regex" || name == "rewrite-target")
}

/// Returns the warning about the first bypass that a served Ingress takes part in.
pub fn warning(object: &Document, state: &Snapshot) -> Option<String> {
    let meta = &object.metadata;
    let own = Some(paths(meta, &object["spec"])).filter(|own| !own.is_empty())?;
    let (selection, classes) = (Selection::of(INGRESSES), classes(state));
    let others = state.list(&selection).filter(|(key, other)| {
        (*key.namespace != *meta.namespace || *key.name != *meta.name)
            && (may_have_patterns(meta) || may_have_patterns(&other.metadata))
            && own
                .keys()
                .any(|host| host.is_empty() || other.may_mention("spec", host))
    });
    others.take(MAX_OTHERS).find_map(|(_, other)| {
        let spec = other.field_value("spec");
        let annotated = other.metadata.annotations.get(ingress::CLASS).map(String::as_str);
        ingress::is_served(spec["ingressClassName"].as_str().or(annotated), &classes).filter(|is| *is)?;
        let theirs = paths(&other.metadata, &spec);
        theirs.iter().find_map(|(host, theirs)| {
            let (path, pattern) = *bypasses::find(own.get(host)?.iter().chain(theirs).collect()).first()?;
            let [restricted, open] = [path, pattern].map(Path::ingress);
            // The writer may have no right to read the Ingresses of that namespace.
            let whose = if restricted.namespace == meta.namespace {
                format!("{host}{:.200} of the Ingress {}/{}", path.text(), restricted.namespace, restricted.name)
            } else {
                format!("a path of {host} in an Ingress of another namespace")
            };
            Some(format!(
                "spec.rules: {whose} may be served without its restrictions, by the pattern {:.200} of the Ingress {}/{}: {REMEDY}",
                pattern.text(),
                open.namespace,
                open.name
            ))
        })
    })
}
