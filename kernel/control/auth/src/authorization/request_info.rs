//! Reads the action of a REST request from its method and URL, as Kubernetes' servers do.
use sampan_api::rbac::{Action, ResourceAction};
use std::borrow::Cow;
use url::form_urlencoded;

pub struct RequestInfo<'a> {
    method: String,
    /// Without its percent-encoding.
    path: Cow<'a, str>,
    has_watch: bool,
    /// The one name that the field selector allows; else empty.
    selected: String,
}

impl<'a> RequestInfo<'a> {
    /// `target` is the path with its query.
    pub fn new(method: &str, target: &'a str) -> Self {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let parameter = |wanted: &str| {
            let found = form_urlencoded::parse(query.as_bytes()).find(|(name, _)| name == wanted);
            found.map(|(_, value)| value)
        };
        let selector = parameter("fieldSelector").unwrap_or_default();
        let selected = selector
            .strip_prefix("metadata.name=")
            .filter(|name| !name.contains(['\\', '/', '%', '=', ',']));
        RequestInfo {
            method: method.to_ascii_lowercase(),
            path: decoded(path),
            has_watch: parameter("watch").is_some_and(|value| value != "0" && !value.eq_ignore_ascii_case("false")),
            selected: selected.unwrap_or_default().to_owned(),
        }
    }

    pub fn path(&self) -> &str {
        &self.path
    }

    pub fn action(&self) -> Action<'_> {
        let other = Action::Path {
            verb: &self.method,
            path: &self.path,
        };
        let segments: Vec<&str> = self.path.trim_matches('/').split('/').take(9).collect();
        let (group, mut rest) = match &segments[..] {
            ["api", _, rest @ ..] if !rest.is_empty() => ("", rest),
            ["apis", group, _, rest @ ..] if !rest.is_empty() => (*group, rest),
            _ => return other,
        };

        let mut verb = match self.method.as_str() {
            "get" | "head" => "get",
            "post" => "create",
            "put" => "update",
            "patch" => "patch",
            "delete" => "delete",
            _ => "",
        };
        if let [older @ ("watch" | "proxy"), after @ ..] = rest {
            (verb, rest) = (*older, after);
        }

        let mut namespace = "";
        if let ["namespaces", name, after @ ..] = rest {
            namespace = *name;
            if !matches!(after, [] | ["status" | "finalize", ..]) {
                rest = after;
            }
        }

        let part = |at: usize| rest.get(at).copied().unwrap_or_default();
        let (verb, name) = match (verb, part(1)) {
            ("get", "") => (if self.has_watch { "watch" } else { "list" }, self.selected.as_str()),
            ("delete", "") => ("deletecollection", ""),
            named => named,
        };
        Action::Resource(ResourceAction {
            verb,
            group,
            resource: part(0),
            subresource: if verb == "proxy" { "" } else { part(2) },
            namespace,
            name,
        })
    }
}

/// Removes percent-encoding. The text is read as the value of a query parameter, in which only `+` and `&` mean something else.
pub fn decoded(text: &str) -> Cow<'_, str> {
    if !text.contains('%') {
        return Cow::Borrowed(text);
    }
    let pair = format!("text={}", text.replace('+', "%2B").replace('&', "%26"));
    Cow::Owned(
        form_urlencoded::parse(pair.as_bytes())
            .map(|(_, value)| value)
            .collect(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{SeedableRng, rngs::StdRng, seq::IndexedRandom};

    fn read(request: &str) -> String {
        let (method, target) = request.split_once(' ').unwrap();
        match RequestInfo::new(method, target).action() {
            Action::Path { verb, path } => format!("{verb} {path}"),
            Action::Resource(on) => [on.verb, on.group, on.namespace, on.resource, on.name, on.subresource].join(","),
        }
    }

    #[test]
    fn requests_are_read_as_in_kubernetes() {
        for (request, action) in [
            ("GET /apis/g/v1/", "get /apis/g/v1/"),
            ("GET /api/v1/pods?watch=false", "list,,,pods,,"),
            (
                "GET /apis/g/v1/r?watch&fieldSelector=metadata.name%3Da",
                "watch,g,,r,a,",
            ),
            ("GET /apis/g/v1/r?fieldSelector=metadata.name%3D%3Da", "list,g,,r,,"),
            ("GET /apis/g/v1/watch/namespaces/n/r/a", "watch,g,n,r,a,"),
            ("PUT /api/v1/namespaces/n/finalize", "update,,n,namespaces,n,finalize"),
            ("DELETE /apis/g/v1/namespaces/n/r", "deletecollection,g,n,r,,"),
            ("POST /apis/g/v1/namespaces/n/r%2Fa+b/s/more", "create,g,n,r,a+b,s"),
        ] {
            assert_eq!(read(request), action, "{request}");
        }
    }

    #[test]
    fn percent_encoding_changes_no_action() {
        let parts = ["/", "/", "/namespaces", "/watch", "/status", "/a", "/b+&=", "/ä"];
        let mut random = StdRng::seed_from_u64(1);
        for length in (0..8).cycle().take(1000) {
            let path: String = (0..length).map(|_| *parts.choose(&mut random).unwrap()).collect();
            let encoded: String = path.bytes().map(|byte| format!("%{byte:02X}")).collect();
            assert_eq!(
                read(&format!("GET /apis/g/v{path}")),
                read(&format!("GET /apis/g/v{encoded}"))
            );
        }
    }
}
