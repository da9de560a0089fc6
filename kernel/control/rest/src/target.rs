//! The object, collection or subresource that the path of a request names.
use crate::{backend::Backend, events, gateway_kinds::with_translated, query::Query, status::Failure};
use percent_encoding::percent_decode_str;
use sampan_api::{kinds, rpc};
use std::sync::{Arc, LazyLock};

/// The kinds that every cluster has. Finding one needs no call.
static BUILT_IN: LazyLock<Vec<Arc<rpc::Kind>>> = LazyLock::new(|| {
    let kinds = kinds::all().iter().map(rpc::Kind::from);
    with_translated(kinds.collect()).into_iter().map(Arc::new).collect()
});

#[derive(Clone, Debug)]
pub struct Target {
    pub kind: Arc<rpc::Kind>,
    /// Empty for all namespaces, and for cluster-scoped kinds.
    pub namespace: String,
    /// Empty for a collection.
    pub name: String,
    pub subresource: String,
    /// The path after the subresource `proxy`, with its first slash and still percent-encoded.
    pub path: String,
    /// The path has the older form `/watch/…`.
    pub is_watch: bool,
}

/// The segments of a path below a group version.
#[derive(Debug, Default, PartialEq)]
struct Segments<'a> {
    is_watch: bool,
    namespace: Option<&'a str>,
    plural: &'a str,
    name: &'a str,
    subresource: &'a str,
    rest: &'a str,
}

/// Removes the first segment of a path that begins with a slash.
pub fn next_segment<'a>(path: &mut &'a str) -> &'a str {
    let rest = path.strip_prefix('/').unwrap_or(path);
    let (segment, rest) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    *path = rest;
    segment
}

impl<'a> Segments<'a> {
    fn of(mut path: &'a str) -> Self {
        let mut plural = next_segment(&mut path);
        let is_watch = plural == "watch";
        if is_watch {
            plural = next_segment(&mut path);
        }
        let mut name = next_segment(&mut path);
        let mut subresource = next_segment(&mut path);
        let mut namespace = None;
        if plural == "namespaces" && !matches!(subresource, "" | "status" | "finalize") {
            (namespace, plural) = (Some(name), subresource);
            (name, subresource) = (next_segment(&mut path), next_segment(&mut path));
        }
        Segments {
            is_watch,
            namespace,
            plural,
            name,
            subresource,
            rest: path,
        }
    }
}

fn decoded(segment: &str) -> Result<String, Failure> {
    let text = percent_decode_str(segment).decode_utf8().ok();
    match text.filter(|text| !matches!(&**text, "." | "..") && !text.contains(['/', '%'])) {
        Some(text) => Ok(text.into_owned()),
        None => Err(Failure::bad_request(format!(
            "{segment:?} is not a valid name in a path"
        ))),
    }
}

/// Returns the kind with a plural in a group version.
pub async fn kind_of(api: &Backend, api_version: &str, plural: &str) -> Result<Arc<rpc::Kind>, Failure> {
    let is_it = |kind: &rpc::Kind| kind.plural == plural && kind.api_version == api_version;
    // An extension server may have taken over the metrics.
    if let Some(kind) = BUILT_IN
        .iter()
        .find(|kind| is_it(kind) && !api_version.starts_with("metrics.k8s.io/"))
    {
        return Ok(kind.clone());
    }
    let served = api.discover(api_version, plural).await?;
    let kind = served.kinds.into_iter().find(is_it).ok_or_else(Failure::no_such_path)?;
    Ok(Arc::new(kind))
}

impl Target {
    /// Finds the target of the path below a group version.
    pub async fn find(api: &Backend, api_version: &str, path: &str) -> Result<Self, Failure> {
        let segments = Segments::of(path);
        let kind = kind_of(api, api_version, segments.plural).await?;
        let is_in_scope = match segments.namespace {
            Some(namespace) => kind.namespaced && !namespace.is_empty(),
            None => !kind.namespaced || segments.name.is_empty(),
        };
        let is_served = match segments.subresource {
            "" => true,
            name => !segments.name.is_empty() && kind.subresources.iter().any(|known| known == name),
        };
        if !is_in_scope || !is_served || (segments.subresource != "proxy" && segments.rest.len() > 1) {
            return Err(Failure::no_such_path());
        }
        Ok(Target {
            kind,
            namespace: decoded(segments.namespace.unwrap_or_default())?,
            name: decoded(segments.name)?,
            subresource: segments.subresource.to_owned(),
            path: segments.rest.to_owned(),
            is_watch: segments.is_watch,
        })
    }

    pub fn key(&self) -> rpc::Key {
        rpc::Key {
            resource: self.kind.resource.clone(),
            namespace: self.namespace.clone(),
            name: self.name.clone(),
        }
    }

    /// Returns the objects of the collection that the query selects, or the one that the path names.
    pub fn selection(&self, query: &Query) -> rpc::Selection {
        let mut field_selector = query.text("fieldSelector").to_owned();
        if events::is_translated(&self.kind) {
            field_selector = events::field_selector(&field_selector);
        }
        if !self.name.is_empty() {
            let separator = if field_selector.is_empty() { "" } else { "," };
            field_selector = format!("metadata.name={}{separator}{field_selector}", self.name);
        }
        rpc::Selection {
            resource: self.kind.resource.clone(),
            namespace: self.namespace.clone(),
            label_selector: query.text("labelSelector").to_owned(),
            field_selector,
        }
    }

    /// Returns the apiVersion and the kind of the objects that are read and written here.
    pub fn body_kind(&self) -> (&str, &str) {
        kind_of_subresource(&self.subresource).unwrap_or((&self.kind.api_version, &self.kind.kind))
    }
}

/// Returns the apiVersion and the kind of a subresource, unless they are those of its parent.
pub fn kind_of_subresource(name: &str) -> Option<(&'static str, &'static str)> {
    Some(match name {
        "scale" => ("autoscaling/v1", "Scale"),
        "eviction" => ("policy/v1", "Eviction"),
        "token" => ("authentication.k8s.io/v1", "TokenRequest"),
        "binding" => ("v1", "Binding"),
        "attach" => ("v1", "PodAttachOptions"),
        "exec" => ("v1", "PodExecOptions"),
        "portforward" => ("v1", "PodPortForwardOptions"),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_split_as_kubernetes_does() {
        for (path, expected) in [
            ("/pods", (None, "pods", "", "", "")),
            ("/namespaces/a", (None, "namespaces", "a", "", "")),
            ("/namespaces/a/", (None, "namespaces", "a", "", "")),
            ("/namespaces/a/finalize", (None, "namespaces", "a", "finalize", "")),
            ("/namespaces/a/pods/", (Some("a"), "pods", "", "", "")),
            ("/watch/namespaces/a/pods/b", (Some("a"), "pods", "b", "", "")),
            (
                "/namespaces/a/pods/b:80/proxy/x//y/",
                (Some("a"), "pods", "b:80", "proxy", "/x//y/"),
            ),
            ("/nodes/n/status", (None, "nodes", "n", "status", "")),
        ] {
            let found = Segments::of(path);
            assert_eq!(
                (found.namespace, found.plural, found.name, found.subresource, found.rest),
                expected
            );
            assert_eq!(found.is_watch, path.starts_with("/watch/"));
        }
    }

    #[test]
    fn a_name_cannot_leave_its_segment() {
        assert_eq!(decoded("system%3Anode").unwrap(), "system:node");
        for wrong in ["..", "%2e%2e", "a%2Fb", "%ff", "%252F"] {
            assert!(decoded(wrong).is_err(), "{wrong}");
        }
    }
}
