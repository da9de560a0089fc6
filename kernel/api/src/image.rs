//! The default pull policy of images, which servers store and nodes assume.

/// Returns the pull policy of a container that sets none: `Always` for the tag `latest`, and for a name with neither tag nor
/// digest, else `IfNotPresent`.
pub fn default_pull_policy(image: &str) -> &'static str {
    let (name, digest) = image
        .split_once('@')
        .map_or((image, ""), |(name, digest)| (name, digest));
    // The host before the first slash may have a port.
    let tag = name
        .rsplit('/')
        .next()
        .and_then(|last| last.split_once(':'))
        .map(|(_, tag)| tag);
    let is_latest = tag == Some("latest") || (tag.is_none() && digest.is_empty());
    if is_latest { "Always" } else { "IfNotPresent" }
}
