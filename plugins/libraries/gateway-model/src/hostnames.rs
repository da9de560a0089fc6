//! Host names of listeners and routes. The empty name stands for every host, and `*.` for one or more labels.
use network_annotations::ingress::is_host_name;
use sampan_sdk::ingress_02::HostName;

/// Returns `None` for a name that a node would refuse.
pub fn parse(text: &str) -> Option<HostName> {
    let valid = |name: &str| is_host_name(name).then(|| name.to_owned());
    match text.strip_prefix("*.") {
        _ if text.is_empty() => Some(HostName::Any),
        Some(suffix) => valid(suffix).map(HostName::Suffix),
        None => valid(text).map(HostName::Exact),
    }
}

/// Returns the name for the hosts that both names stand for.
pub fn intersection<'a>(one: &'a str, other: &'a str) -> Option<&'a str> {
    let covers = |wide: &str, narrow: &str| {
        wide.is_empty() || wide == narrow || wide.strip_prefix('*').is_some_and(|suffix| narrow.ends_with(suffix))
    };
    covers(one, other)
        .then_some(other)
        .or(covers(other, one).then_some(one))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_intersection_is_the_narrower_name() {
        for (one, other, both) in [
            ("", "*.a.test", Some("*.a.test")),
            ("*.test", "*.a.test", Some("*.a.test")),
            ("*.test", "b.a.test", Some("b.a.test")),
            ("a.test", "a.test", Some("a.test")),
            ("*.a.test", "a.test", None),
            ("*.a.test", "ba.test", None),
        ] {
            assert_eq!((intersection(one, other), intersection(other, one)), (both, both));
        }
    }
}
