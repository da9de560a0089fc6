//! Image names, parsed as by Docker: the default registry, `library/` and `:latest` are added.
mod grammar;

use std::{fmt, net::IpAddr, str::FromStr};

use crate::{
    digest::Digest,
    error::{ImageError, Result},
};

/// Limit of a name in bytes.
const MAX_NAME: usize = 1024;

/// Limit of a repository in bytes.
const MAX_REPOSITORY: usize = 255;

/// The registry of names without one.
const DEFAULT_REGISTRY: &str = "docker.io";

/// The host of the default registry, which a name may also have in its place.
const DEFAULT_HOST: &str = "index.docker.io";

/// The name of an image: registry, repository, and a tag, a digest, or both.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Reference {
    registry: String,
    repository: String,
    tag: Option<String>,
    digest: Option<Digest>,
}

impl Reference {
    /// Returns the registry's host and port as the user writes them.
    pub fn registry(&self) -> &str {
        &self.registry
    }

    /// Returns the host and port to connect to. They differ for the default registry.
    pub fn host(&self) -> &str {
        match self.registry() {
            DEFAULT_REGISTRY => DEFAULT_HOST,
            other => other,
        }
    }

    /// Returns the path in the registry, such as `library/nginx`.
    pub fn repository(&self) -> &str {
        &self.repository
    }

    /// Returns registry and repository, without tag and digest.
    pub fn name(&self) -> String {
        format!("{}/{}", self.registry(), self.repository())
    }

    /// Returns the tag; None if the name has only a digest.
    pub fn tag(&self) -> Option<&str> {
        self.tag.as_deref()
    }

    /// Returns the digest, if the name has one.
    pub fn digest(&self) -> Option<Digest> {
        self.digest
    }

    /// Returns the short form, without the default registry and its `library/`.
    pub fn familiar(&self) -> String {
        let whole = self.to_string();
        match whole.strip_prefix(&format!("{DEFAULT_REGISTRY}/")) {
            Some(rest) => rest.strip_prefix("library/").unwrap_or(rest).to_owned(),
            None => whole,
        }
    }

    /// Returns true if the registry is on this host, where plain HTTP is safe.
    pub(crate) fn is_loopback(&self) -> bool {
        let host = self.host();
        let host = host.rsplit_once(':').map_or(host, |(host, _)| host);
        host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
    }
}

impl FromStr for Reference {
    type Err = ImageError;

    fn from_str(name: &str) -> Result<Self> {
        let invalid = |reason: &str| ImageError::InvalidReference {
            name: name.chars().take(MAX_NAME).collect(),
            reason: reason.to_owned(),
        };

        if name.len() > MAX_NAME {
            return Err(invalid("it is longer than 1024 characters"));
        }
        if name.trim() != name {
            return Err(invalid("it begins or ends with white space"));
        }
        if name.contains("://") {
            return Err(invalid("write it without a scheme, as registry/repository:tag"));
        }

        let (rest, digest) = name
            .split_once('@')
            .map_or((name, None), |(rest, digest)| (rest, Some(digest)));
        let Ok(digest) = digest.map(str::parse::<Digest>).transpose() else {
            return Err(invalid(
                "its digest must be sha256: and 64 lower-case hexadecimal digits",
            ));
        };
        let (path, tag) = grammar::split_tag(rest).ok_or_else(|| invalid(reason(name, rest)))?;

        let (registry, path) = match path.split_once('/') {
            Some((DEFAULT_HOST, path)) => (DEFAULT_REGISTRY, path),
            Some((first, path)) if first.contains(['.', ':']) || first == "localhost" => (first, path),
            _ => (DEFAULT_REGISTRY, path),
        };
        let is_official = registry == DEFAULT_REGISTRY && !path.contains('/');
        let repository = format!("{}{path}", if is_official { "library/" } else { "" });
        if repository.len() > MAX_REPOSITORY {
            return Err(invalid("the repository is longer than 255 characters"));
        }

        Ok(Self {
            registry: registry.to_owned(),
            repository,
            tag: tag.or(digest.is_none().then_some("latest")).map(str::to_owned),
            digest,
        })
    }
}

/// Explains why a name does not follow the grammar. `rest` is the name without its digest.
fn reason(name: &str, rest: &str) -> &'static str {
    let last = rest.rsplit('/').next().unwrap_or(rest);
    let repository = last.split_once(':').map_or(last, |(repository, _)| repository);
    match name {
        "" => "it is empty",
        _ if repository.is_empty() => "the repository is empty",
        _ if rest.chars().any(char::is_whitespace) => "it contains white space",
        _ if repository.chars().any(|c| c.is_ascii_uppercase()) => "repository names are lower case",
        _ if last.ends_with(':') => "the tag after ':' is empty",
        _ if last.contains(':') => {
            "a tag is up to 128 letters, digits, '_', '.' and '-', and begins with a letter, digit or '_'"
        }
        _ => "expected [registry[:port]/]repository[:tag][@sha256:digest]",
    }
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.registry, self.repository)?;
        if let Some(tag) = &self.tag {
            write!(f, ":{tag}")?;
        }
        self.digest.map_or(Ok(()), |digest| write!(f, "@{digest}"))
    }
}

impl fmt::Debug for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(name: &str) -> Reference {
        name.parse().unwrap()
    }

    #[test]
    fn completes_as_docker_does() {
        let nginx = parse("nginx");
        assert_eq!(
            (nginx.repository(), nginx.tag(), nginx.digest()),
            ("library/nginx", Some("latest"), None)
        );
        assert_eq!(nginx.registry(), DEFAULT_REGISTRY);
        assert_eq!(nginx.host(), DEFAULT_HOST);
        assert_eq!(parse(&format!("{DEFAULT_HOST}/nginx")), nginx);
        assert_eq!(nginx.familiar(), "nginx:latest");
        assert_eq!(parse("grafana/loki:3").familiar(), "grafana/loki:3");
        assert_eq!(parse("registry.example/app").to_string(), "registry.example/app:latest");
        assert_eq!(parse("localhost/app").registry(), "localhost");
    }

    #[test]
    fn port_tag_and_digest() {
        let digest = Digest::of(b"x");
        let full = parse(&format!("localhost:5000/a/b:tag@{digest}"));
        assert_eq!(full.registry(), "localhost:5000");
        assert_eq!(
            (full.repository(), full.tag(), full.digest()),
            ("a/b", Some("tag"), Some(digest))
        );
        assert!(full.is_loopback() && parse("127.0.0.1:5000/a").is_loopback());
        assert!(!parse("nginx").is_loopback() && !parse("127.example/a").is_loopback());
        let bare = parse(&format!("nginx@{digest}"));
        assert_eq!((bare.tag(), bare.digest()), (None, Some(digest)));
    }

    #[test]
    fn says_what_is_wrong() {
        for (name, expected) in [
            ("", "empty"),
            ("Nginx", "lower case"),
            ("nginx:", "tag after ':' is empty"),
            ("nginx:a b", "white space"),
            ("nginx:-x", "a tag is"),
            ("https://registry.example/nginx", "without a scheme"),
            ("nginx@sha256:12", "its digest must"),
            (":latest", "repository is empty"),
            (" nginx", "white space"),
            (&"a".repeat(250), "longer than 255"),
            ("a//b", "expected [registry"),
        ] {
            let error = name.parse::<Reference>().unwrap_err().to_string();
            assert!(error.contains(expected), "{name:?}: {error}");
        }
    }
}
