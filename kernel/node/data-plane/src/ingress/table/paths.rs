//! The routes of one host. A request is compared only with those whose paths have a literal start that its path has, too.
use super::restrictions::{is_pattern, is_restricted};
use crate::ingress::route::CompiledRoute;
use http::request::Parts;
use std::{borrow::Cow, sync::Arc};

#[derive(Clone, Default)]
pub struct PathIndex {
    /// Sorted by [`position`]. The first change after a clone copies a pointer for each route.
    routes: Arc<Vec<Arc<CompiledRoute>>>,
    /// The numbers of patterns and of restricted routes among them.
    patterns: usize,
    restricted: usize,
}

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
        let routes = Arc::make_mut(&mut self.routes);
        if let Some(before) = before
            && let Ok(at) = routes.binary_search_by(|other| position(other).cmp(&position(before)))
        {
            routes.remove(at);
            self.patterns -= usize::from(is_pattern(before));
            self.restricted -= usize::from(is_restricted(before));
        }
        if let Some(after) = after {
            let at = routes.partition_point(|other| position(other) < position(&after));
            self.patterns += usize::from(is_pattern(&after));
            self.restricted += usize::from(is_restricted(&after));
            routes.insert(at, after);
        }
        (!self.routes.is_empty()).then_some(self)
    }

    /// Returns whether a route may match the requests of a restricted one, and yet go before it by the length of a pattern.
    pub fn may_overlap(&self) -> bool {
        self.patterns > 0 && self.restricted > 0
    }

    /// Returns the first route, whatever it matches.
    pub fn first(&self) -> Option<&Arc<CompiledRoute>> {
        self.routes.iter().min_by_key(|&route| rank(route))
    }

    /// Returns the first of the wanted routes that matches a request with this path.
    pub fn find(
        &self,
        path: &str,
        head: &Parts,
        is_wanted: impl Fn(&CompiledRoute) -> bool,
    ) -> Option<&Arc<CompiledRoute>> {
        let mut lower = Cow::Borrowed(path.as_bytes());
        if lower.iter().any(u8::is_ascii_uppercase) {
            lower.to_mut().make_ascii_lowercase();
        }

        let mut rest = &self.routes[..];
        let mut text = &lower[..];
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
                best = better
                    .find(|route| route.matcher.matches(path, head) && is_wanted(route))
                    .or(best);
            }
        }
    }
}
