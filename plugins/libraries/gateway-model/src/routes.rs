//! Resolves a route of any kind into entries of the table `routes`: one for each listener, host name and match.
//!
//! A rule that cannot be served keeps its matches and answers with an error. Otherwise its requests would reach another
//! rule, without its filters.
use crate::{
    Cluster, ObjectRef, Problem, annotations,
    backends::{Backend, Traffic},
    check_fields,
    filters::{self, Filters, MirrorSpec},
    full_name, hostnames, items, kind, matches,
    parents::{self, Attachment, Parent},
    read, text,
    views::{BackendRef, RouteRule, RouteSpec},
};
use network_annotations::nginx;
use sampan_sdk::{
    Value,
    controller::Object,
    ingress_02::{Action, Forward, HeaderChange, HostName, Mirror, Path, Route, RouteKey, Target},
};

/// Limit of the entries of a route, so that no single one exhausts the plugins of all nodes.
const MAX_BYTES: usize = 2 << 20;

/// The size of an entry without the texts of its rule, roughly.
const ENTRY_BYTES: usize = 512;

/// A route under one of its `parentRefs`.
pub struct Resolved<'a> {
    pub reference: &'a Value,
    pub entries: Vec<Route>,
    pub refusal: Option<Problem>,
    pub unresolved: Option<Problem>,
    /// Set if some rules are served and others are not.
    pub partially_invalid: Option<Problem>,
}

/// Resolves a route for each of its parents that Sampan serves.
pub fn resolve<'a>(route: &'a Object, cluster: &dyn Cluster) -> Vec<Resolved<'a>> {
    let mut all = Vec::new();
    let mut bytes = 0_usize;
    for reference in RouteSpec::new(route.spec()).parent_refs() {
        let Some(parent) = parents::key(route, reference).and_then(|key| Parent::get(&key, cluster)) else {
            continue;
        };

        let attachments = parent.attach(route, reference, cluster).and_then(|attachments| {
            let hosts: usize = attachments.iter().map(|one| one.hostnames.len()).sum();
            bytes = bytes.saturating_add(hosts.saturating_mul(bytes_per_host(route)));
            let message = "the route has too many combinations of listeners, hostnames and matches: split it";
            (bytes <= MAX_BYTES)
                .then_some(attachments)
                .ok_or_else(|| Problem::new("UnsupportedValue", message))
        });

        let convert = |is_passthrough| Rules::new(route, &parent, Traffic::of(route, is_passthrough), cluster);
        let rules = convert(false);
        let mut entries = Vec::new();
        for attachment in attachments.iter().flatten() {
            if attachment.is_passthrough {
                convert(true).attach(attachment, &mut entries);
            } else {
                rules.attach(attachment, &mut entries);
            }
        }

        let refusal = attachments.err().or(rules.invalid.clone().filter(|_| !rules.has_valid));
        all.push(Resolved {
            reference,
            entries,
            unresolved: rules.unresolved,
            partially_invalid: rules.invalid.filter(|_| refusal.is_none()),
            refusal,
        });
    }
    all
}

/// Returns the items of a list of rules or matches. An empty list stands for one item with the defaults.
fn or_default(list: &Value) -> &[Value] {
    match items(list) {
        [] => &[Value::Null],
        all => all,
    }
}

fn rules_of(route: &Object) -> impl Iterator<Item = RouteRule<'_>> {
    let rules = RouteSpec::new(route.spec()).rules();
    or_default(rules.json()).iter().map(RouteRule::new)
}

/// Reads only the types of the filters, so that an unreadable rule still counts as a restriction.
fn restricts_access(route: &Object, rule: RouteRule<'_>) -> bool {
    let of_backends = rule.backend_refs().iter().flat_map(BackendRef::filters);
    let mut filters = of_backends.chain(rule.filters());
    filters.any(|filter| matches!(filter.type_(), "ExtensionRef" | "ExternalAuth"))
        || annotations::check(route).is_err()
}

fn buffering(route: &Object) -> Option<HeaderChange> {
    let name = nginx::buffering_header(route.annotation(nginx::REQUEST_BUFFERING)?)?;
    Some(HeaderChange::Remove(name.to_owned()))
}

fn bytes_per_host(route: &Object) -> usize {
    fn size(value: &Value) -> usize {
        match value {
            Value::Array(items) => items.iter().map(size).sum(),
            Value::Object(fields) => fields.values().map(size).sum(),
            other => 16 + text(other).len(),
        }
    }
    let of_rule = |rule: RouteRule<'_>| {
        let matches = rule.matches().json();
        let own = size(matches);
        own + or_default(matches).len() * (ENTRY_BYTES + size(rule.json()) - own)
    };
    rules_of(route).map(of_rule).sum()
}

/// The converted rules of a route, and their first problems.
struct Rules<'a> {
    route: &'a Object,
    parent: &'a Parent,
    traffic: Traffic,
    cluster: &'a dyn Cluster,
    /// An entry for each match, still without group and host.
    entries: Vec<Route>,
    has_valid: bool,
    invalid: Option<Problem>,
    unresolved: Option<Problem>,
}

impl<'a> Rules<'a> {
    fn new(route: &'a Object, parent: &'a Parent, traffic: Traffic, cluster: &'a dyn Cluster) -> Self {
        let mut rules = Rules {
            route,
            parent,
            traffic,
            cluster,
            entries: Vec::new(),
            has_valid: false,
            invalid: None,
            unresolved: None,
        };
        for (index, rule) in rules_of(route).enumerate() {
            match rules.add(index, rule) {
                Ok(()) => rules.has_valid = true,
                Err(Problem { reason, message }) => {
                    // The API prescribes the first two words.
                    let message = format!("Dropped Rule spec.rules[{index}]: {message}");
                    rules.invalid.get_or_insert(Problem { reason, message });
                }
            }
        }
        rules
    }

    fn attach(&self, attachment: &Attachment<'_>, entries: &mut Vec<Route>) {
        let group = self.parent.group(attachment.listener);
        for host in attachment.hostnames.iter().filter_map(|name| hostnames::parse(name)) {
            for mut entry in self.entries.iter().cloned() {
                (entry.key.group, entry.key.host) = (group.clone(), host.clone());
                entries.push(entry);
            }
        }
    }

    fn add(&mut self, index: usize, rule: RouteRule<'_>) -> Result<(), Problem> {
        let route = self.route;
        let is_grpc = self.traffic == Traffic::Grpc;
        let specs = or_default(rule.matches().json());
        let matches = Vec::from_iter(specs.iter().map(if is_grpc { matches::grpc } else { matches::http }));

        let error = Action::respond(
            if is_grpc { 503 } else { 500 },
            "the rule for this request is invalid\n",
        );
        let mut shared = Route::new(RouteKey::new("", HostName::Any, ""), Path::Prefix(String::new()), error);
        shared.name = full_name(route);
        let result = match matches.iter().find_map(|one| one.as_ref().err()) {
            Some(problem) => Err(problem.clone()),
            None => self.set_action(rule, &mut shared),
        };

        let widen = |spec| restricts_access(route, rule).then(|| matches::widened(spec, is_grpc))?;
        let matches = matches
            .into_iter()
            .zip(specs)
            .filter_map(|(one, spec)| one.ok().or_else(|| widen(spec)));
        for (number, one) in matches.enumerate() {
            let mut entry = shared.clone();
            // Ties are broken by the id, and a space sorts before every character of a name.
            entry.key.id = format!(
                "{}/{} {} {index:02}.{number:02}",
                route.key.namespace,
                route.name(),
                kind(route)
            );
            let order = one
                .specificity
                .map(|count| u64::from(u16::MAX).saturating_sub(count as u64));
            entry.order = order.into_iter().chain([route.created_ms()]).collect();
            (entry.path, entry.conditions) = (one.path, one.conditions);
            self.entries.push(entry);
        }
        result
    }

    /// Sets the action only if the whole rule is valid.
    fn set_action(&mut self, rule: RouteRule<'_>, entry: &mut Route) -> Result<(), Problem> {
        annotations::check(self.route)?;
        check_fields(self.route.spec(), "parentRefs hostnames rules")?;
        check_fields(rule.json(), "name matches filters backendRefs timeouts retry")?;

        let own = Filters::new(rule.filters(), true)?;
        let targets = rule.backend_refs().iter().map(|one| self.target(one));
        let forward = Forward {
            targets: targets.collect::<Result<_, _>>()?,
            host: own.host,
            path: own.path,
            request_headers: own.request_headers.into_iter().chain(buffering(self.route)).collect(),
            mirrors: own.mirrors.iter().filter_map(|one| self.mirror(one)).collect(),
            timeouts: filters::timeouts(rule.timeouts())?,
            retry: rule.json().get("retry").map(filters::retry).transpose()?,
            affinity: None,
        };

        let redirects = own.redirect.is_some() || forward.targets.iter().any(|one| one.redirect.is_some());
        if own.extensions.len() > 1 || (redirects && own.extensions.len() + own.mirrors.len() > 0) {
            let message =
                "a rule may have one ExtensionRef, and one that redirects no ExtensionRef and no RequestMirror";
            return Err(Problem::new("IncompatibleFilters", message));
        }

        entry.access.filter = own.extensions.first().map(|one| self.filter_slot(one)).transpose()?;
        entry.action = own.redirect.map_or(Action::Forward(forward), Action::Redirect);
        (entry.cors, entry.response_headers) = (own.cors, own.response_headers);
        Ok(())
    }

    fn filter_slot(&mut self, reference: &ObjectRef<'_>) -> Result<String, Problem> {
        if reference.group != Some("sampan.dev") || reference.kind != Some("Filter") {
            let message = "an extensionRef must have the group sampan.dev and the kind Filter";
            self.unresolved.get_or_insert(Problem::new("InvalidKind", message));
            return Err(Problem::new("UnsupportedValue", message));
        }
        let slot = reference.name.unwrap_or_default();
        if !self.cluster.has_filter(slot) {
            let message =
                format!("the slot {slot} has no active filter, so requests get status 503: see `sampan plugin list`");
            self.unresolved.get_or_insert(Problem::new("FilterNotFound", &message));
        }
        Ok(slot.to_owned())
    }

    fn pool(&mut self, reference: &ObjectRef<'_>) -> Option<String> {
        match Backend::resolve(self.route, reference, self.traffic, self.cluster) {
            Ok(backend) => Some(backend.pool(&self.parent.gateway)),
            Err(problem) => {
                self.unresolved.get_or_insert(problem);
                None
            }
        }
    }

    fn target(&mut self, reference: BackendRef<'_>) -> Result<Target, Problem> {
        check_fields(reference.json(), "group kind namespace name port weight filters")?;
        let own = Filters::new(reference.filters(), false)?;
        // A pool that does not exist answers 503, which is gRPC's UNAVAILABLE.
        let absent = (self.traffic == Traffic::Grpc).then(|| "unresolved".to_owned());
        Ok(Target {
            pool: self.pool(&ObjectRef::read(reference.json())?).or(absent),
            weight: read::<Option<u32>>(reference.weight())?.unwrap_or(1),
            redirect: own.redirect,
            host: own.host,
            path: own.path,
            request_headers: own.request_headers,
            response_headers: own.response_headers,
        })
    }

    fn mirror(&mut self, spec: &MirrorSpec<'_>) -> Option<Mirror> {
        let pool = self.pool(&spec.backend_ref)?;
        let (numerator, denominator) = filters::fraction(spec);
        Some(Mirror {
            pool,
            numerator,
            denominator,
        })
    }
}
