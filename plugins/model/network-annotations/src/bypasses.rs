//! Finds restricted paths that a longer pattern of another Ingress may serve without their restrictions.
//!
//! The order of paths is that of `routes.rs` in the plugin `ingress`. Only the literal parts of patterns are compared.
use crate::{
    ingress::literal_prefix,
    nginx::{Access, Settings, path_regex},
};
use serde_json::Value;
use std::{cmp::Reverse, collections::BTreeMap, rc::Rc};

/// A path is compared with at most this many patterns, so that the work for a host is linear.
const MAX_CANDIDATES: usize = 100;

/// Names an Ingress. Of two equally long paths, that of the lower one goes first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Id {
    pub created_ms: u64,
    pub namespace: String,
    pub name: String,
}

#[derive(PartialEq)]
struct Ingress {
    id: Id,
    access: Access,
    filter: Option<String>,
}

impl Ingress {
    fn is_open(&self) -> bool {
        self.access == Access::default() && self.filter.is_none()
    }

    fn has_login(&self) -> bool {
        let access = &self.access;
        access.basic.is_some() || access.external.is_some() || access.clients.is_some() || self.filter.is_some()
    }

    /// Returns whether it has all restrictions of another. Client certificates apply to the whole host anyway.
    fn enforces(&self, other: &Ingress) -> bool {
        let (own, wanted) = (&self.access, &other.access);
        (wanted.allowed.is_none() || own.allowed == wanted.allowed)
            && (wanted.denied.is_empty() || own.denied == wanted.denied)
            && (wanted.basic.is_none() || (own.basic == wanted.basic && self.id.namespace == other.id.namespace))
            && (wanted.external.is_none() || own.external == wanted.external)
            && (other.filter.is_none() || self.filter == other.filter)
            && (!own.satisfy_any || own == wanted)
    }
}

/// A pattern, or a restricted path.
#[derive(PartialEq)]
pub struct Path {
    ingress: Rc<Ingress>,
    text: String,
    /// The beginning of the paths that it matches, in lower case.
    literal: String,
    is_regex: bool,
    /// It names nothing after its literal part, as `/api/(.*)`.
    is_catch_all: bool,
}

impl Path {
    /// Returns `None` for an exact path, which goes before all patterns, and for an open prefix.
    fn new(ingress: &Rc<Ingress>, path: &Value, uses_regex: bool) -> Option<Self> {
        let text = path["path"].as_str().unwrap_or("/");
        let (literal, rest) = text.split_at(literal_prefix(text).len());
        let is_exact = path["pathType"] == "Exact";
        let is_regex = uses_regex && !(is_exact && rest.is_empty()) && path_regex(text).is_ok();
        let mut literal = literal.to_ascii_lowercase();
        if (!is_regex || rest.starts_with("(/|$)")) && !literal.ends_with('/') {
            literal.push('/');
        }
        (is_regex || (!is_exact && rest.is_empty() && !ingress.is_open())).then(|| Path {
            ingress: ingress.clone(),
            text: text.to_owned(),
            literal,
            is_regex,
            is_catch_all: rest.chars().all(|letter| "()/|$.*+?:".contains(letter)),
        })
    }

    pub fn ingress(&self) -> &Id {
        &self.ingress.id
    }

    pub fn text(&self) -> &str {
        &self.text
    }

    /// The lower rank goes first.
    fn rank(&self) -> (Reverse<usize>, &Id) {
        let length = self.text.trim_end_matches('/').len();
        (Reverse(length), &self.ingress.id)
    }

    /// Returns whether this pattern takes requests from a restricted path with a compatible literal part.
    fn bypasses(&self, path: &Path) -> bool {
        let [own, other] = [self, path].map(|one| one.literal.trim_end_matches('/').len());
        let is_harmless = if own > other {
            // An exception such as `/public/(.*)` beside `/(.*)` is intended.
            path.is_catch_all
        } else {
            // The nodes put the restricted path first.
            self.ingress.is_open() || (own < other && path.ingress.has_login() && !self.ingress.has_login())
        };
        // Equal paths are reported as a conflict.
        !is_harmless && self.rank() < path.rank() && self.text != path.text && !self.ingress.enforces(&path.ingress)
    }
}

/// Returns the patterns and the restricted paths of an Ingress, by host. `filter` is the name of its Wasm filter.
pub fn paths(id: Id, spec: &Value, settings: Settings, filter: Option<&str>) -> BTreeMap<String, Vec<Path>> {
    if settings.problems.iter().any(|problem| problem.closes) {
        return BTreeMap::new();
    }
    let ingress = Rc::new(Ingress {
        id,
        access: settings.access,
        filter: filter.map(str::to_owned),
    });
    let mut by_host = BTreeMap::<_, Vec<_>>::new();
    for rule in spec["rules"].as_array().into_iter().flatten() {
        let host = rule["host"].as_str().unwrap_or_default();
        let paths = rule["http"]["paths"].as_array().into_iter().flatten();
        for path in paths.filter_map(|path| Path::new(&ingress, path, settings.uses_regex)) {
            by_host.entry(host.to_owned()).or_default().push(path);
        }
    }
    by_host
}

/// What to do about a bypass, after a sentence that names the Ingress of the pattern.
pub const REMEDY: &str = "give that Ingress the same restrictions, or begin the two paths with different literal text";

/// Returns each restricted path of a host that is bypassed, with a pattern that does so.
pub fn find(mut paths: Vec<&Path>) -> Vec<(&Path, &Path)> {
    paths.sort_by_key(|path| path.rank());
    let mut patterns = BTreeMap::<&str, Vec<&Path>>::new();
    for path in paths.iter().filter(|path| path.is_regex) {
        patterns.entry(&path.literal).or_default().push(path);
    }
    let restricted = paths.iter().filter(|path| !path.ingress.is_open());
    let bypasses = restricted.filter_map(|path| {
        let literal = path.literal.as_str();
        let wider = literal
            .char_indices()
            .filter_map(|(end, _)| patterns.get(&literal[..end]));
        let within = patterns
            .range(literal..)
            .take_while(|(other, _)| other.starts_with(literal));
        let candidates = wider.chain(within.map(|(_, all)| all)).flatten();
        let pattern = candidates.take(MAX_CANDIDATES).find(|one| one.bypasses(path))?;
        Some((*path, *pattern))
    });
    bypasses.collect()
}
