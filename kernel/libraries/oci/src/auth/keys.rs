//! Matches the keys of a Docker config file with the name of an image, as the kubelet does. Keys look like
//! `https://host/v1/`, `host:port`, `*.domain` and `host/repository`.

use crate::reference::Reference;

/// How well a key fits. The greater is tried first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Fit {
    /// False if the key's path ends within a name of the repository.
    whole_names: bool,
    path_length: usize,
    exact_host: bool,
}

/// Returns None if the key is not for this image.
pub(super) fn fit(key: &str, image: &Reference) -> Option<Fit> {
    let key = key.split_once("://").map_or(key, |(_, rest)| rest);
    let (host, path) = key.split_once('/').unwrap_or((key, ""));
    let exact_host = host == image.host() || host == image.registry();
    if !exact_host && !host_matches(host, image.registry()) {
        return None;
    }
    let path = match path.split_once('/').unwrap_or((path, "")) {
        ("v1" | "v2", rest) => rest,
        _ => path,
    };
    let repository = format!("{}/", image.repository());
    let rest = repository.strip_prefix(path)?;
    Some(Fit {
        whole_names: path.is_empty() || path.ends_with('/') || rest.starts_with('/'),
        path_length: path.len(),
        exact_host,
    })
}

/// A `*` stands for any text within one label of the host's name, and never for the port.
fn host_matches(pattern: &str, host: &str) -> bool {
    let (pattern, wanted_port) = pattern.rsplit_once(':').unwrap_or((pattern, ""));
    let (host, port) = host.rsplit_once(':').unwrap_or((host, ""));
    let mut labels = pattern.split('.').zip(host.split('.'));
    wanted_port == port
        && pattern.split('.').count() == host.split('.').count()
        && labels.all(|(pattern, label)| label_matches(pattern, label))
}

fn label_matches(pattern: &str, label: &str) -> bool {
    let Some((first, others)) = pattern.split_once('*') else {
        return pattern == label;
    };
    let (middle, last) = others.rsplit_once('*').unwrap_or(("", others));
    let within = label.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
    within.is_some_and(|within| {
        let mut pieces = middle.split('*');
        let rest = pieces.try_fold(within, |rest, piece| Some(rest.split_once(piece)?.1));
        rest.is_some()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_match_as_in_the_kubelet() {
        let image: Reference = "eu.r.example:5000/team/app".parse().unwrap();
        let in_order = [
            "eu.r.example:5000/team/app",
            "https://eu.r.example:5000/v2/team",
            "http://eu.r.example:5000/v1/",
            "*.r.e*a*e:5000",
            "eu.r.example:5000/te",
        ];
        let fits = in_order.map(|key| fit(key, &image));
        assert!(fits.iter().all(Option::is_some) && fits.windows(2).all(|pair| pair[0] > pair[1]));
        for other in [
            "*.example:5000",
            "*.r.example",
            "*.r.example:*",
            "eu*u.r.example:5000",
            "*.*.*:5000/other",
        ] {
            assert!(fit(other, &image).is_none(), "{other}");
        }
    }
}
