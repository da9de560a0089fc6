//! Decides which copies of a pulled image may stand in for its registry. Nodes are trusted as far as with a loaded image.
use super::loaded::are_trusted;
use sampan_api::rpc::Image;
use std::collections::{BTreeMap, BTreeSet};

/// A version of an image for one platform, and the nodes that have it.
#[derive(Debug, PartialEq, Eq)]
pub struct Holding<'a> {
    pub digest: &'a str,
    pub manifest: &'a str,
    pub nodes: Vec<&'a str>,
}

/// Why no copy counts, although a node has a public one.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The time of a pull is only the word of its node, so no version is known to be the latest.
    #[error("the nodes have different versions of it (see `sampan image ls`): name one by its digest")]
    Disagreement,
    #[error(
        "only the node {node} has it, and a node without a server cannot vouch for a name alone: to trust it, use {pinned}"
    )]
    SingleNode { node: String, pinned: String },
}

/// Returns `team/web` for `team/web:1` and for `team/web@sha256:…`.
fn repository(name: &str) -> &str {
    let tagged = name.split_once('@').map_or(name, |(tagged, _)| tagged);
    let tag = tagged.rsplit_once(':').filter(|(_, tag)| !tag.contains('/'));
    tag.map_or(tagged, |(repository, _)| repository)
}

/// Returns whether a node's image is one that a name may mean.
pub fn is_named(image: &Image, name: &str) -> bool {
    match name.split_once('@') {
        Some((_, digest)) => {
            repository(&image.name) == repository(name) && (image.digest == digest || image.manifest == digest)
        }
        None => image.name == name,
    }
}

/// Returns the copies that the node `asker` may take, given the images of all nodes that [`is_named`] accepts.
pub fn choose<'a>(
    name: &'a str,
    asker: &str,
    images: &'a [Image],
    is_server: &dyn Fn(&str) -> bool,
) -> Result<Vec<Holding<'a>>, Refusal> {
    let pinned = name.split_once('@').map(|(_, digest)| digest);
    let mut versions: BTreeMap<(&str, &str), BTreeSet<&str>> = BTreeMap::new();
    for image in images.iter().filter(|image| image.public && image.node != asker) {
        let version = (pinned.unwrap_or(&image.digest), image.manifest.as_str());
        versions.entry(version).or_default().insert(&image.node);
    }
    let Some((&(digest, manifest), nodes)) = versions.first_key_value() else {
        return Ok(Vec::new());
    };

    // A private copy counts here, since it may be newer.
    if pinned.is_none() && images.iter().any(|image| image.digest != digest) {
        return Err(Refusal::Disagreement);
    }

    let alone = Refusal::SingleNode {
        node: nodes.first().copied().unwrap_or_default().to_owned(),
        pinned: format!("{}@{manifest}", repository(name)),
    };
    let all = versions.into_iter().map(|((digest, manifest), nodes)| Holding {
        digest,
        manifest,
        nodes: Vec::from_iter(nodes),
    });
    // The asker verifies a manifest by its digest, but no node keeps an index.
    let counts = |copy: &Holding<'_>| pinned == Some(copy.manifest) || are_trusted(&copy.nodes, is_server);
    let trusted = Vec::from_iter(all.filter(counts));
    if trusted.is_empty() { Err(alone) } else { Ok(trusted) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each image is its node, digest, manifest, and `public` or `private`.
    fn chosen(name: &str, images: &[[&str; 4]]) -> Result<String, Refusal> {
        let image = |[node, digest, manifest, access]: &[&str; 4]| Image {
            name: "hub:5000/web:1".to_owned(),
            node: node.to_string(),
            digest: digest.to_string(),
            manifest: manifest.to_string(),
            public: *access == "public",
            ..Image::default()
        };
        let images = Vec::from_iter(images.iter().map(image).filter(|image| is_named(image, name)));
        let copies = choose(name, "asker", &images, &|node| node == "server")?;
        let text = |copy: &Holding<'_>| format!("{} on {}", copy.manifest, copy.nodes.join(","));
        Ok(Vec::from_iter(copies.iter().map(text)).join("; "))
    }

    #[test]
    fn a_tag_needs_the_node_of_a_server_or_two_nodes() {
        let tag = |images: &[[&str; 4]]| chosen("hub:5000/web:1", images);
        let on = |node| [node, "index", "amd", "public"];
        assert_eq!(tag(&[on("server")]).unwrap(), "amd on server");
        assert_eq!(tag(&[on("n1"), on("n2")]).unwrap(), "amd on n1,n2");

        let alone = tag(&[on("n1"), on("n1"), on("asker")]).unwrap_err().to_string();
        assert!(alone.ends_with("use hub:5000/web@amd"), "{alone}");
        let forged = ["n1", "index", "other", "public"];
        assert_eq!(tag(&[on("server"), forged]).unwrap(), "amd on server");
        assert!(tag(&[on("n2"), forged]).is_err());
    }

    #[test]
    fn no_version_wins_over_another() {
        for access in ["public", "private"] {
            let images = [["server", "old", "old", "public"], ["n1", "new", "new", access]];
            assert_eq!(chosen("hub:5000/web:1", &images), Err(Refusal::Disagreement));
        }
    }

    #[test]
    fn a_private_image_is_neither_offered_nor_mentioned() {
        for name in ["hub:5000/web:1", "hub:5000/web@a"] {
            assert_eq!(chosen(name, &[["server", "a", "a", "private"]]).unwrap(), "");
        }
    }

    #[test]
    fn any_node_serves_the_digest_of_a_manifest_but_not_that_of_an_index() {
        let images = [["n1", "index", "amd", "public"]];
        assert_eq!(chosen("hub:5000/web:2@amd", &images).unwrap(), "amd on n1");
        assert!(chosen("hub:5000/web@index", &images).is_err());
        assert_eq!(chosen("hub:5000/other@amd", &images).unwrap(), "");
    }
}
