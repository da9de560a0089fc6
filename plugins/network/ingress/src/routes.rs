//! Computes the routes of an Ingress, and those that keep other rules from serving what it restricts.
//!
//! Keeps the invariant I8 of `docs/internals/networking.md`.
use crate::{
    access::{self, Closure},
    actions, canaries,
    parsed::{Kind, Parsed, Rule, all_paths, text_of, wildcard_of},
    pools,
    served::Served,
};
use network_annotations::ingress::{any_case_regex, literal_prefix, prefix_regex};
use sampan_sdk::ingress_02::{
    Access, Action, Entry, Forward, HostName, NamespacedName, Path, Pool, Redirect, Route, RouteKey, View,
};
use std::collections::BTreeMap;

/// A rule with more covered prefixes below it is closed as a whole, so that routes do not multiply.
const MAX_CLOSED_PREFIXES: usize = 16;

/// The precedence among the routes of a host. Within a stage the longer path goes first, then a closed route, then that of the
/// host's owner, then the older.
#[derive(Clone, Copy)]
enum Stage {
    Challenge,
    Closure,
    AppRoot,
    Exact,
    Prefix,
    Default,
    /// Requests that would otherwise reach the rules of wider hosts.
    Rest,
    NotFound,
}

/// Builds the entries of one Ingress for one host.
struct Builder<'a> {
    ingress: &'a Parsed,
    host: &'a HostName,
    view: &'a View,
    served: &'a Served,
    is_open: bool,
    is_guest: bool,
    closure: Option<Closure>,
    access: Access,
    affecting: Vec<&'a Parsed>,
    /// The [covered prefixes](Parsed::covered_prefixes) of all Ingresses.
    covered: Vec<(&'a str, &'a Parsed)>,
    entries: &'a mut Vec<Entry>,
}

pub fn of(name: &NamespacedName, served: &Served, view: &View) -> Vec<Entry> {
    let mut entries = Vec::new();
    let Some(ingress) = served.ingresses.get(name) else {
        return entries;
    };

    let closure = access::closure(ingress, view);
    let is_open = access::is_open(ingress, view);
    let mut by_host = BTreeMap::from_iter(ingress.hosts.iter().map(|host| (host, Vec::new())));
    for rule in &ingress.rules {
        by_host.entry(&rule.host).or_default().push(rule);
    }
    // The main Ingress has the routes of a canary.
    let has_routes = ingress.settings.canary.is_none();

    for (host, rules) in by_host {
        // Without rules for the host, it is not computed again when these change.
        let affecting = Vec::from_iter(served.affecting.of(host).filter(|_| !rules.is_empty()));
        let covered = affecting
            .iter()
            .flat_map(|one| one.covered_prefixes(host).into_iter().map(|prefix| (prefix, *one)));

        let (mut access, pool) = if closure.is_none() {
            access::of(ingress, host, &affecting, has_tls(ingress, host, served))
        } else {
            Default::default()
        };
        let pool = pool.map(|pool| login_pool(pool, &mut access, &name.namespace));
        entries.extend(pool.map(Entry::Pool));
        let mut builder = Builder {
            ingress,
            host,
            view,
            served,
            is_open,
            is_guest: !served.owners.is_owner(&name.namespace, &text_of(host)),
            closure,
            access,
            covered: covered.collect(),
            affecting,
            entries: &mut entries,
        };

        for (number, rule) in rules.into_iter().enumerate() {
            let id = format!("{number:05}");
            if rule.kind == Kind::Challenge {
                builder.challenge(&id, rule);
            } else if has_routes {
                builder.rule(&id, rule);
                builder.close_beyond(&format!("{id} beyond"), rule);
                builder.close_other_cases(&format!("{id} cases"), rule);
            }
        }
        if has_routes && ingress.hosts.contains(host) {
            builder.close_rest();
            builder.redirects();
        }
    }
    entries
}

/// Gives a namespace its own pool of a login server, since each needs that server's consent.
fn login_pool(mut pool: Pool, access: &mut Access, namespace: &str) -> Pool {
    if let Some(login) = &mut access.external {
        pool.name = pools::of_login(namespace, &pool.name);
        login.pool.clone_from(&pool.name);
    }
    pool
}

/// Returns whether a host has TLS for an Ingress: by its own `spec.tls`, or because that of another names the host.
fn has_tls(ingress: &Parsed, host: &HostName, served: &Served) -> bool {
    let covering = [Some(host.clone()), wildcard_of(host), Some(HostName::Any)];
    covering.iter().flatten().any(|one| ingress.tls_hosts.contains(one))
        || (*host != HostName::Any && served.by_tls_host.of(host).next().is_some())
}

/// Returns the route that keeps the requests for a host from the rules of wider hosts, unless its owner trusts those.
pub fn not_found(host: &HostName, served: &Served) -> Option<Route> {
    // Any route keeps the proxy's ports open.
    if served.ingresses.is_empty() {
        return None;
    }
    let name = text_of(host);
    let owner = &served.owners.owner(&name)?.id;
    // The route of a host that is only recorded has the name of no Ingress.
    let ingress = owner.recorded_host().map_or(owner.name.as_str(), |_| "-");
    let owner = NamespacedName::new(&owner.namespace, ingress);

    let with_routes = served.by_host.of(host).filter(|one| one.settings.canary.is_none());
    let mut rules = with_routes.flat_map(|one| &one.rules);
    if rules.any(|rule| rule.host == *host && rule.path == all_paths()) || served.owners.falls_to_wildcard(&name) {
        return None;
    }

    Some(Route {
        order: vec![Stage::NotFound as u64],
        ..blank(&owner, host, "not found", no_match())
    })
}

fn no_match() -> Action {
    Action::respond(404, "no Ingress rule matches this host and path")
}

/// Returns a route for all paths and clients, which goes before every stage.
pub fn blank(ingress: &NamespacedName, host: &HostName, id: &str, action: Action) -> Route {
    let NamespacedName { namespace, name } = ingress;
    // With spaces the ids sort as the names do.
    let key = RouteKey::new("", host.clone(), &format!("{namespace} {name} {id}"));
    Route {
        name: format!("Ingress/{namespace}/{name}"),
        ..Route::new(key, all_paths(), action)
    }
}

fn closed() -> Action {
    Action::respond(
        403,
        "the Ingress of this path has a restriction that cannot be enforced: see its events",
    )
}

fn beginning_with(text: &str) -> Path {
    if text.len() <= 1 {
        all_paths()
    } else {
        Path::Regex(prefix_regex(text))
    }
}

fn starts_with(text: &str, start: &str) -> bool {
    text.get(..start.len())
        .is_some_and(|own| own.eq_ignore_ascii_case(start))
}

/// Returns whether a rule is a regular expression that may match the path of another, which is at least as narrow. Of two
/// equal paths the older is served.
fn may_shadow(pattern: &Rule, other: &Rule) -> bool {
    let is_equal = || pattern.text.trim_end_matches('/') == other.text.trim_end_matches('/');
    matches!(pattern.path, Path::Regex(_))
        && !matches!(other.kind, Kind::Default | Kind::Challenge)
        && pattern.host == other.host
        && starts_with(&other.text, &pattern.text[..pattern.literal_bytes])
        && (matches!(other.path, Path::Exact(_)) || !is_equal())
}

fn rules_of(ingress: &Parsed) -> impl Iterator<Item = (&Parsed, &Rule)> {
    ingress.rules.iter().map(move |rule| (ingress, rule))
}

fn length(rule: &Rule) -> usize {
    rule.text.trim_end_matches('/').len()
}

fn longest_first(length: usize) -> u64 {
    u64::from(u32::MAX) - length as u64
}

impl Builder<'_> {
    /// Returns a route that answers 403.
    fn route(&self, id: &str, stage: Stage, length: usize, path: Path) -> Route {
        Route {
            order: vec![
                stage as u64,
                longest_first(length),
                self.closure.is_none().into(),
                self.is_guest.into(),
                self.ingress.created,
            ],
            path,
            ..blank(&self.ingress.name, self.host, id, closed())
        }
    }

    fn add(&mut self, route: Route) {
        self.entries.push(Entry::Route(route));
    }

    /// The certificate authority comes by plain HTTP, from any address, and does not log in.
    fn challenge(&mut self, id: &str, rule: &Rule) {
        self.add(Route {
            action: Action::Forward(Forward::to(&rule.pool.to_string())),
            ..self.route(id, Stage::Challenge, 0, rule.path.clone())
        });
    }

    fn rule(&mut self, id: &str, rule: &Rule) {
        let stage = match (rule.kind, &rule.path) {
            (Kind::Default, _) => Stage::Default,
            (_, Path::Exact(_)) => Stage::Exact,
            _ => Stage::Prefix,
        };
        let mut route = self.route(id, stage, length(rule), rule.path.clone());
        if let Some(shadowed) = self.shortest_shadowed(rule) {
            // It goes after all paths of that length. The patterns that are moved there keep their order.
            route.order.splice(1..1, [longest_first(shadowed), u64::MAX]);
        }
        route.access = self.access.clone();
        if self.closure.is_some() || !self.obey_covered(&mut route, rule) {
            return self.add(route);
        }
        route.key.id += " open";
        // A challenge comes before the host has a certificate. A password or a backend of TLS still needs HTTPS.
        if rule.is_for_challenges() && !self.ingress.is_restricted() && route.access.client_certificate.is_none() {
            route.access.https_only &= route.access.filter.is_some();
        }
        route.limits = access::limits(&self.ingress.settings.limits);
        actions::apply(&mut route, self.ingress, rule);
        let Some((canary, pool)) = canaries::find(self.ingress, rule, &self.affecting, self.view) else {
            return self.add(route);
        };
        let routes = canaries::divide(&route, canary, &pool.name);
        self.entries
            .extend(routes.into_iter().map(Entry::Route).chain([Entry::Pool(pool)]));
    }

    /// Returns whether an anonymous pattern may serve a restricted path without its checks. A pattern that checks addresses
    /// gives way only to a login at a narrower path, or its own check would be the one that is lost.
    fn bypasses(&self, (ingress, pattern): (&Parsed, &Rule), (other, path): (&Parsed, &Rule)) -> bool {
        let is_narrower_login =
            || path.literal_bytes > pattern.literal_bytes && !access::is_anonymous(other, self.view);
        may_shadow(pattern, path) && (!ingress.is_restricted() || is_narrower_login())
    }

    /// Returns the length of the shortest restricted path that a pattern would bypass.
    fn shortest_shadowed(&self, rule: &Rule) -> Option<usize> {
        if !self.ingress.settings.uses_regex || !access::is_anonymous(self.ingress, self.view) {
            return None;
        }
        let others = self.served.restricted.of(self.host).flat_map(rules_of);
        let shadowed = others
            .filter(|other| !matches!(other.1.path, Path::Exact(_)) && self.bypasses((self.ingress, rule), *other));
        shadowed
            .map(|(_, other)| length(other))
            .min()
            .filter(|shortest| *shortest <= length(rule))
    }

    /// Applies the filters and redirects of the covered prefixes that a rule overlaps. Returns false if it stays closed.
    fn obey_covered(&mut self, route: &mut Route, rule: &Rule) -> bool {
        let own = &rule.text[..rule.literal_bytes];
        let is_exact = matches!(rule.path, Path::Exact(_));
        let mut unfiltered = Vec::new();
        for (prefix, other) in &self.covered {
            let is_within = starts_with(&rule.text, prefix);
            if is_within || (!is_exact && starts_with(prefix, own)) {
                route.access.https_only |= other.https_only;
                if other.filter.is_some() && other.filter != route.access.filter {
                    unfiltered.push((!is_within).then_some(*prefix));
                }
            }
        }
        let Some(prefixes) = Option::<Vec<_>>::from_iter(unfiltered).filter(|all| all.len() <= MAX_CLOSED_PREFIXES)
        else {
            return false;
        };
        for (number, prefix) in prefixes.into_iter().enumerate() {
            let mut closed = route.clone();
            // It sorts before the open route.
            closed.key.id += &format!(" closed {number}");
            closed.path = beginning_with(prefix);
            self.add(closed);
        }
        true
    }

    /// Closes the paths that a restricted rule matches only with its own controller.
    fn close_beyond(&mut self, id: &str, rule: &Rule) {
        if self.closure.is_none() && !self.ingress.is_restricted() {
            return;
        }
        let prefix = literal_prefix(&rule.text);
        let length = length(rule);
        if prefix != rule.text && (rule.kind == Kind::Pattern || self.closure.is_some()) {
            self.add(self.route(id, Stage::Closure, 0, beginning_with(prefix)));
        } else if rule.kind == Kind::ImplementationSpecific && length > 0 {
            self.close_similar(id, Stage::Prefix, rule, beginning_with(prefix));
        }
    }

    /// Closes `/API/admin` beside a restricted `/api/admin` if a pattern, which ignores the case, might serve it.
    fn close_other_cases(&mut self, id: &str, rule: &Rule) {
        let mut patterns = self.served.anonymous_patterns.of(self.host).flat_map(rules_of);
        if self.is_open || length(rule) == 0 || !patterns.any(|pattern| self.bypasses(pattern, (self.ingress, rule))) {
            return;
        }
        let (stage, regex) = match &rule.path {
            Path::Exact(path) => (Stage::Exact, any_case_regex(path)),
            Path::Prefix(path) => (Stage::Prefix, any_case_regex(path) + "(/.*)?"),
            Path::Regex(_) => return,
        };
        self.close_similar(id, stage, rule, Path::Regex(regex));
    }

    fn close_similar(&mut self, id: &str, stage: Stage, rule: &Rule, path: Path) {
        let mut route = self.route(id, stage, length(rule), path);
        route.action = Action::respond(
            403,
            "this path resembles a restricted one: check its spelling and its case",
        );
        // It goes right after the route of the rule.
        route.order.push(0);
        self.add(route);
    }

    /// Closes the whole host, or what would reach wider hosts without its restrictions.
    fn close_rest(&mut self) {
        if self.closure == Some(Closure::Hosts) {
            self.add(self.route("host", Stage::Closure, 0, all_paths()));
        }
        for (number, prefix) in self.ingress.covered_prefixes(self.host).into_iter().enumerate() {
            self.add(self.route(&format!("covered {number}"), Stage::Rest, 0, beginning_with(prefix)));
        }
        if self.ingress.settings.access.clients.is_some() && *self.host != HostName::Any {
            self.add(Route {
                action: no_match(),
                ..self.route("rest", Stage::Rest, 0, all_paths())
            });
        }
    }

    /// Adds the redirects that are for a host, not for a path.
    fn redirects(&mut self) {
        let settings = &self.ingress.settings;
        if let (Some(path), None) = (&settings.app_root, self.closure) {
            let mut route = self.route("root", Stage::AppRoot, 0, Path::Exact("/".to_owned()));
            actions::redirect_to(&mut route, 302, path);
            self.add(route);
        }
        if let Some(other) = self.ingress.redirected_to(self.host) {
            let mut route = self.route("www", Stage::Rest, 0, all_paths());
            route.key.host = other;
            route.action = Action::Redirect(Redirect {
                status: 308,
                scheme: None,
                host: Some(text_of(self.host)),
                port: None,
                path: None,
            });
            self.add(route);
        }
    }
}
