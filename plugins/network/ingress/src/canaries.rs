//! Divides the requests of a route between its Ingress and a canary. The canary's routes are copies of the main one with
//! another pool, so they have its restrictions.
use crate::{
    access,
    parsed::{Kind, Parsed, Rule},
};
use network_annotations::nginx::Canary;
use sampan_sdk::ingress_02::{Action, Condition, Forward, NamedMatch, Path, Pool, Route, Target, TextMatch, View};

/// Returns the oldest canary of a rule, and its pool. As in ingress-nginx, one without endpoints gets no requests; nor does
/// a closed one.
pub fn find<'a>(main: &Parsed, rule: &Rule, affecting: &[&'a Parsed], view: &View) -> Option<(&'a Canary, Pool)> {
    let sort = |rule: &Rule| (rule.kind == Kind::Default, matches!(rule.path, Path::Exact(_)));
    let is_same = |other: &&Rule| {
        other.host == rule.host
            && sort(other) == sort(rule)
            && other.text.trim_end_matches('/') == rule.text.trim_end_matches('/')
    };
    let mut candidates = affecting
        .iter()
        .filter(|other| other.name.namespace == main.name.namespace);
    let (ingress, canary, own) =
        candidates.find_map(|one| Some((one, one.settings.canary.as_ref()?, one.rules.iter().find(is_same)?)))?;
    let may_inherit = access::closure(ingress, view).is_none()
        && ingress.settings.access.may_inherit(&main.settings.access)
        && (ingress.filter.is_none() || ingress.filter == main.filter);
    let pool = own.pool.with(rule.pool.upstream.clone()).pool(view);
    (may_inherit && (pool.dns.is_some() || !pool.backends.is_empty())).then_some((canary, pool))
}

/// Returns the routes that replace one. The header decides first, then the cookie, then the weight.
pub fn divide(route: &Route, canary: &Canary, pool: &str) -> Vec<Route> {
    let exact = |text: &str| TextMatch::Exact(text.to_owned());
    let always_or_never = || vec![(exact("always"), canary.total), (exact("never"), 0)];
    let by_header = match (&canary.header_value, &canary.header_regex) {
        (Some(value), _) => vec![(exact(value), canary.total)],
        (None, Some(regex)) => vec![(TextMatch::Regex(regex.clone()), canary.total)],
        (None, None) => always_or_never(),
    };

    let mut routes = Vec::new();
    let mut add = |condition: Option<Condition>, weight: u32| {
        let mut route = route.clone();
        route.key.id += &format!(" {}", routes.len());
        route.conditions.extend(condition);
        if let Action::Forward(Forward { targets, .. }) = &mut route.action {
            targets.iter_mut().for_each(|main| main.weight = canary.total - weight);
            targets.push(Target {
                weight,
                ..Target::new(pool)
            });
            targets.retain(|target| target.weight > 0);
        }
        routes.push(route);
    };

    if let Some(name) = &canary.header {
        for (value, weight) in by_header {
            add(
                Some(Condition::Header(NamedMatch {
                    name: name.to_ascii_lowercase(),
                    value,
                })),
                weight,
            );
        }
    }
    if let Some(name) = &canary.cookie {
        for (value, weight) in always_or_never() {
            add(
                Some(Condition::Cookie(NamedMatch {
                    name: name.clone(),
                    value,
                })),
                weight,
            );
        }
    }
    add(None, canary.weight);
    routes
}
