//! The routes of one host. A request is compared only with those whose paths have a literal start that its path has, too.
use crate::ingress::route::CompiledRoute;
use http::request::Parts;
use std::{borrow::Cow, sync::Arc};

/// Sorted by [`position`]. The first change after a clone copies a pointer for each route.
#[derive(Clone, Default)]
pub struct PathIndex(Arc<Vec<Arc<CompiledRoute>>>);

/// The lower goes first.
type Rank<'a> = (bool, &'a [u64], &'a str);

fn rank(route: &CompiledRoute) -> Rank<'_> {
    (route.entry.fallback, &route.entry.order, &route.entry.key.id)
}

fn position(route: &CompiledRoute) -> (&[u8], Rank<'_>) {
    (route.matcher.start(), rank(route))
}

impl PathIndex {
    /// Removes a route, and adds one. None: no route is left.
    pub fn replaced(mut self, before: Option<&CompiledRoute>, after: Option<Arc<CompiledRoute>>) -> Option<Self> {
        let routes = Arc::make_mut(&mut self.0);
        if let Some(before) = before
            && let Ok(at) = routes.binary_search_by(|other| position(other).cmp(&position(before)))
        {
            routes.remove(at);
        }
        if let Some(after) = after {
            let at = routes.partition_point(|other| position(other) < position(&after));
            routes.insert(at, after);
        }
        (!self.0.is_empty()).then_some(self)
    }

    /// Returns the first route, whatever it matches.
    pub fn first(&self) -> Option<&Arc<CompiledRoute>> {
        self.0.iter().min_by_key(|&route| rank(route))
    }

    /// Returns the first route that matches a request with this path.
    pub fn find(&self, path: &str, head: &Parts) -> Option<&Arc<CompiledRoute>> {
        let mut lower = Cow::Borrowed(path.as_bytes());
        if lower.iter().any(u8::is_ascii_uppercase) {
            lower.to_mut().make_ascii_lowercase();
        }
        let (mut rest, mut text) = (&self.0[..], &lower[..]);
        let mut best: Option<&Arc<CompiledRoute>> = None;
        loop {
            rest = &rest[..rest.partition_point(|route| route.matcher.start() <= text)];
            let Some(start) = rest.last().map(|route| route.matcher.start()) else {
                return best;
            };
            // Each prefix of the text that sorts before `start` is a prefix of `start`, too.
            text = &text[..text
                .iter()
                .zip(start)
                .take_while(|(ours, theirs)| ours == theirs)
                .count()];
            if text.len() == start.len() {
                let candidates;
                (rest, candidates) = rest.split_at(rest.partition_point(|route| route.matcher.start() < start));
                let mut better = candidates
                    .iter()
                    .take_while(move |route| best.is_none_or(|best| rank(route) < rank(best)));
                best = better.find(|route| route.matcher.matches(path, head)).or(best);
            }
        }
    }
}
