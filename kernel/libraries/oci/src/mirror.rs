//! Mirrors: registries that are asked for an image before the one in its name.

use crate::{
    error::{ImageError, Result},
    reference::Reference,
};
use std::{fmt, str::FromStr};

/// A mirror, written as `REGISTRY=HOST[:PORT][/PREFIX]`. The registry `*` stands for all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mirror {
    /// None: all registries.
    registry: Option<String>,
    /// Takes the place of the registry in an image's name.
    location: String,
}

impl Mirror {
    pub fn serves(&self, image: &Reference) -> bool {
        self.registry
            .as_ref()
            .is_none_or(|registry| registry == image.registry())
    }

    /// Returns the image's name in the mirror.
    pub fn name_of(&self, image: &Reference) -> Result<Reference> {
        let version = image
            .tag()
            .map(|tag| format!(":{tag}"))
            .or(image.digest().map(|digest| format!("@{digest}")));
        let name = format!(
            "{}/{}{}",
            self.location,
            image.repository(),
            version.unwrap_or_default()
        );
        name.parse()
    }
}

impl FromStr for Mirror {
    type Err = ImageError;

    fn from_str(text: &str) -> Result<Self> {
        let invalid = |reason| ImageError::malformed(format!("mirror {text:?}"), reason);
        let (registry, location) = text.split_once('=').unwrap_or_default();
        if location.starts_with("http://") {
            return Err(invalid("leave out http://, and name the mirror in --insecure-registry"));
        }
        let location = location.trim_start_matches("https://").trim_end_matches('/');
        let is_registry = registry == "*" || (begins_with_host(registry) && !registry.contains('/'));
        if !is_registry || !begins_with_host(location) {
            return Err(invalid(
                "expected REGISTRY=HOST[:PORT][/PREFIX], each host with a dot or a port",
            ));
        }
        Ok(Self {
            registry: (registry != "*").then(|| registry.to_owned()),
            location: location.to_owned(),
        })
    }
}

/// A first part without a dot or a port would be read as a user of the default registry.
fn begins_with_host(text: &str) -> bool {
    let image = format!("{text}/image").parse::<Reference>();
    image.is_ok_and(|image| text.split('/').next() == Some(image.registry()))
}

impl fmt::Display for Mirror {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.location)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mirror_names_two_hosts() {
        let mirror: Mirror = "a.example=https://m.example/cache/".parse().unwrap();
        assert_eq!(mirror.to_string(), "m.example/cache");
        assert!(mirror.serves(&"a.example/x".parse().unwrap()) && !mirror.serves(&"b.example/x".parse().unwrap()));
        for text in [
            "m.example",
            "*=",
            "*=cache",
            "a=m.example",
            "a.example/x=m.example",
            "*=http://m.example",
        ] {
            assert!(text.parse::<Mirror>().is_err(), "{text}");
        }
    }
}
