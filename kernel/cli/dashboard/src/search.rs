//! The search over the objects of all kinds. Servers have no index of words, so it reads their lists, within limits.
use crate::response::{self, Response};
use anyhow::{Context, Result, ensure};
use futures::{StreamExt, stream};
use sampan_api::{
    kinds, rpc,
    views::{Container, Ingress, Node, Pod, Service},
};
use sampan_manifests::{custom_kinds, doc::Doc};
use sampan_session::{Session, failure};
use serde::Deserialize;
use serde_json::{Value, json};
use std::{collections::HashSet, time::Duration};
use tokio::time::{Instant, timeout_at};

/// Time for a whole search.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Kinds that are read at a time, and the objects of one request.
const CONCURRENCY: usize = 4;
const PAGE: u32 = 200;

/// Limits for each kind: the objects and bytes that are read, and the matches that are returned.
const MAX_OBJECTS: usize = 20_000;
const MAX_BYTES: usize = 64 << 20;
const MAX_HITS: usize = 20;

#[derive(Deserialize)]
pub struct Search {
    query: String,
    /// Empty stands for all. Objects without a namespace are searched in any case.
    namespace: String,
}

/// The search of one kind so far.
#[derive(Default)]
struct Found {
    hits: Vec<Value>,
    matches: usize,
    objects: usize,
    bytes: usize,
}

impl Found {
    fn add(&mut self, doc: &Doc, words: &[String]) {
        self.objects += 1;
        let Some(matched) = matched(doc, words) else { return };
        self.matches += 1;
        let hit = || json!({"namespace": doc.namespace(), "name": doc.name(), "matched": matched, "problem": sampan_health::of(doc)});
        if words.iter().any(|word| word == doc.name()) {
            self.hits.insert(0, hit());
            self.hits.truncate(MAX_HITS);
        } else if self.hits.len() < MAX_HITS {
            self.hits.push(hit());
        }
    }

    fn check_limits(&self) -> Result<()> {
        ensure!(
            self.objects < MAX_OBJECTS && self.bytes < MAX_BYTES,
            "only the first {} objects were searched: choose a namespace, or filter the table of this kind",
            self.objects
        );
        Ok(())
    }
}

/// Returns a line of JSON for each kind, with an `error` if not all of its objects were searched.
pub async fn stream(search: Search, session: Session) -> Result<Response> {
    let resources = resources(&session).await?;
    let words = Vec::from_iter(search.query.split_whitespace().map(str::to_lowercase));
    let deadline = Instant::now() + TIMEOUT;
    Ok(response::streamed(move |chunks| async move {
        let search_kind = async |resource: String| {
            let mut found = Found::default();
            let result = timeout_at(
                deadline,
                read(&resource, &search.namespace, &words, &mut found, &session),
            )
            .await;
            let result = result.ok().context("the search took too long: choose a namespace");
            let error = result.flatten().err();
            let line = json!({"resource": resource, "hits": found.hits, "matches": found.matches, "objects": found.objects,
                "error": error.as_ref().map(failure::words), "forbidden": error.as_ref().is_some_and(failure::is_forbidden)});
            chunks.line(line).await;
        };
        stream::iter(resources)
            .for_each_concurrent(CONCURRENCY, &search_kind)
            .await;
    }))
}

/// Returns the resources to search. Events are left out, since they repeat the names of their objects.
async fn resources(session: &Session) -> Result<Vec<String>> {
    let stored = kinds::all().iter().filter(|kind| kind.verbs().contains(&"watch"));
    let built_in = stored.filter(|kind| kind.kind != "Event");
    let mut all = Vec::from_iter(built_in.map(|kind| kind.resource.to_owned()));
    let discover = || async { session.objects().discover(rpc::DiscoverRequest::default()).await };
    let mut seen = HashSet::new();
    for kind in session.retry(discover).await?.kinds {
        // The first version of a kind is the preferred one.
        if kind.custom && seen.insert((kind.group_version().0.to_owned(), kind.plural.clone())) {
            all.push(kind.resource);
        }
    }
    Ok(all)
}

async fn read(resource: &str, namespace: &str, words: &[String], found: &mut Found, session: &Session) -> Result<()> {
    let kind = custom_kinds::of_name(resource).ok();
    let kind = kind.context("this kind is new: start `sampan dashboard` again")?;
    let namespace = if kind.namespaced { namespace } else { "" };
    let mut next = Some(rpc::ListRequest {
        selection: Some(rpc::Selection::within(resource, namespace)),
        limit: PAGE,
        ..rpc::ListRequest::default()
    });
    while let Some(request) = next {
        found.check_limits()?;
        let list = || async { session.objects().list(request.clone()).await };
        let page = match session.retry(list).await {
            // A server of the last release may lack the kind, so it has no such objects.
            Err(error) if failure::is_not_found(&error) => break,
            page => page?,
        };
        for object in &page.objects {
            found.bytes += object.json.len();
            found.add(&Doc::from_message(object)?, words);
        }
        next = request.after(&page);
    }
    Ok(())
}

/// Returns `None` unless an object has all words, and otherwise its texts with those that kind, namespace and name lack.
fn matched(doc: &Doc, words: &[String]) -> Option<Vec<String>> {
    let identity = format!("{} {}/{}", doc.kind.kind, doc.namespace(), doc.name()).to_lowercase();
    let others = words.iter().filter(|word| !identity.contains(word.as_str()));
    let found = others.map(|word| texts(doc).find(|text| text.to_lowercase().contains(word.as_str())));
    found.collect()
}

/// Returns the labels, images, hosts and addresses of an object. Annotations and data may have secrets.
fn texts(doc: &Doc) -> impl Iterator<Item = String> {
    let labels = doc
        .metadata()
        .labels()
        .iter()
        .map(|(name, value)| format!("{name}={value}"));
    let images = crate::objects::containers(doc).map(Container::image);

    // An object of any kind counts that has one of these fields.
    let value = &doc.value;
    let hosts = Ingress::new(value).spec().rules().iter().map(|rule| rule.host());
    let of_node = Node::new(value).status().addresses().iter().map(|one| one.address());
    let addresses = [
        Pod::new(value).status().pod_ip(),
        Service::new(value).spec().cluster_ip(),
    ];

    labels.chain(images.chain(hosts).chain(of_node).chain(addresses).map(str::to_owned))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(name: &str) -> Doc {
        let metadata =
            json!({"name": name, "namespace": "shop", "labels": {"tier": "Front"}, "annotations": {"a": "hidden"}});
        let spec = json!({"containers": [{"image": "nginx:1"}]});
        Doc::new(json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})).unwrap()
    }

    #[test]
    fn an_object_needs_all_words() {
        let find = |query: &str| matched(&pod("web"), &Vec::from_iter(query.split(' ').map(str::to_owned)));
        assert_eq!(find("pod shop/we"), Some(Vec::new()));
        assert_eq!(find("tier=front nginx").unwrap(), ["tier=Front", "nginx:1"]);
        assert_eq!(find("web redis"), None);
        assert_eq!(find("hidden"), None);
    }

    #[test]
    fn a_large_kind_ends_with_an_error_and_keeps_the_exact_name() {
        let (mut found, words, other) = (Found::default(), ["web".to_owned()], pod("web-1"));
        (1..MAX_OBJECTS).for_each(|_| found.add(&other, &words));
        found.check_limits().unwrap();
        found.add(&pod("web"), &words);
        assert!(found.check_limits().is_err());
        assert_eq!((found.hits.len(), found.matches), (MAX_HITS, MAX_OBJECTS));
        assert_eq!(found.hits[0]["name"], "web");
    }
}
