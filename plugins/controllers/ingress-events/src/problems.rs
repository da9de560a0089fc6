//! Finds what keeps an Ingress from being served.
use crate::{problem::Problem, settings};
use network_annotations::{
    Meaning, certificates,
    ingress::{self as annotations, CONTROLLER, Class, OWN_CLASS},
    nginx::Settings,
};
use sampan_sdk::{
    Value,
    controller::{Key, Object, Query, Snapshot},
    views::{
        HTTPIngressPath, IngressBackend, IngressClassSpec, IngressServiceBackend, IngressSpec, IngressStatus,
        IngressTLS, ServicePort, ServiceSpec, TypedLocalObjectReference,
    },
};
use std::collections::{BTreeMap, BTreeSet};

pub const CLASSES: &str = "ingressclasses.networking.k8s.io";

/// Maximum number of problems reported for one Ingress.
const MAX_PROBLEMS: usize = 10;

/// The revision of each Secret of an Ingress, and the description of its certificate. The server's check of a key is expensive.
pub type Certificates = BTreeMap<String, (u64, Value)>;

/// Time after its creation in which the controller of another class gives an Ingress its address.
const ADDRESS_TIMEOUT_MS: u64 = 25_000;

/// Returns whether Sampan serves the class of an Ingress.
pub fn check_class(ingress: &Object, snapshot: &dyn Snapshot) -> Result<bool, Problem> {
    let classes = snapshot.list(&Query::all(CLASSES));
    let name = annotations::class_name(ingress.spec(), ingress.annotation(annotations::CLASS));
    let facts = classes.iter().map(|class| {
        Class::new(
            class.name(),
            class.spec(),
            |key| class.annotation(key),
            class.created_ms(),
        )
    });
    annotations::is_served(name, &Vec::from_iter(facts))
        .ok_or_else(|| class_missing(ingress, name.unwrap_or_default(), &classes))
}

/// Returns the problems of a served Ingress, and updates the results for its Secrets.
pub fn of(
    ingress: &Object,
    settings: &Settings,
    snapshot: &dyn Snapshot,
    certificates: &mut Certificates,
    now_ms: u64,
) -> Vec<Problem> {
    let mut problems = Vec::from_iter(settings::restrictions(settings));
    problems.extend(settings::missing_secrets(ingress, settings, snapshot));
    problems.extend(paths(ingress).find_map(|path| settings::of_path(path, settings)));
    problems.extend(settings::of_canary(ingress, settings, snapshot));
    problems.extend(of_resources(ingress));
    problems.extend(of_secrets(ingress, snapshot, certificates));
    problems.extend(of_certificates(ingress, certificates, now_ms));
    problems.extend(of_services(ingress, settings, snapshot));
    problems.extend(settings::ignored(settings));
    problems.truncate(MAX_PROBLEMS);
    problems
}

fn restrictions(service: &Object, is_of_canary: bool) -> impl Iterator<Item = Problem> {
    let all = network_annotations::of(&service.json);
    let restricting = all.filter(|(key, value)| annotations::meaning(key, value) == Meaning::Restriction);
    let refusal = move |key| match annotations::refusal(key) {
        message if is_of_canary => annotations::for_canary(&message),
        message => message,
    };
    restricting.map(move |(key, _)| Problem {
        reason: "RestrictionUnsupported",
        message: format!("Service \"{}\": {}", service.name(), refusal(key)),
    })
}

fn paths(ingress: &Object) -> impl Iterator<Item = HTTPIngressPath<'_>> {
    spec(ingress).rules().iter().flat_map(|rule| rule.http().paths())
}

fn spec(ingress: &Object) -> IngressSpec<'_> {
    IngressSpec::new(ingress.spec())
}

fn backends(ingress: &Object) -> impl Iterator<Item = IngressBackend<'_>> {
    let default = spec(ingress).default_backend();
    [default]
        .into_iter()
        .chain(paths(ingress).map(HTTPIngressPath::backend))
}

fn of_resources(ingress: &Object) -> Option<Problem> {
    let resource = backends(ingress)
        .map(IngressBackend::resource)
        .find(|resource| resource.is_set())?;
    Some(Problem {
        reason: "BackendUnsupported",
        message: format!(
            "requests get status 503: the backend {} {} is not a Service: name a Service instead",
            resource.kind(),
            resource.json()[TypedLocalObjectReference::NAME]
        ),
    })
}

fn is_served(class: &Object) -> bool {
    IngressClassSpec::new(class.spec()).controller() == CONTROLLER
}

fn class_missing(ingress: &Object, name: &str, classes: &[Object]) -> Problem {
    // The name may be all that keeps an Ingress private.
    let is_private = ["internal", "private", "tailscale", "vpn"]
        .iter()
        .any(|word| name.contains(word));
    let then = match settings::restrictions(&settings::of(ingress)).next() {
        Some(problem) => format!(". Then {}", problem.message),
        None if is_private => ". Then it is not private: every client that reaches a node is served".to_owned(),
        None => String::new(),
    };
    let served = classes
        .iter()
        .find(|class| is_served(class))
        .map_or(OWN_CLASS, Object::name);
    Problem {
        reason: "ClassMissing",
        message: format!(
            "it is not served: IngressClass \"{name}\" not found: set ingressClassName to \"{served}\", or \
             create the class with the controller {CONTROLLER}{then}"
        ),
    }
}

fn of_secrets(ingress: &Object, snapshot: &dyn Snapshot, certificates: &mut Certificates) -> Vec<Problem> {
    let get = |name: &str| snapshot.get(&Key::new("secrets", &ingress.key.namespace, name));
    let names = spec(ingress).tls().iter().map(IngressTLS::secret_name);
    let mut known = std::mem::take(certificates);

    let mut problems = Vec::new();
    for name in names.filter(|name| !name.is_empty()).collect::<BTreeSet<_>>() {
        let Some(secret) = get(name) else {
            problems.push(Problem {
                reason: "SecretMissing",
                message: format!("no certificate is served: Secret \"{name}\" not found"),
            });
            continue;
        };

        let description = match known.remove(name) {
            Some((revision, description)) if revision == secret.revision => description,
            _ => get(&format!("{name}/certificate"))
                .map(|check| check.json)
                .unwrap_or_default(),
        };
        problems.extend(description["problem"].as_str().map(|why| Problem {
            reason: "SecretInvalid",
            message: format!("no new certificate is served: Secret \"{name}\" is invalid: {why}"),
        }));
        certificates.insert(name.to_owned(), (secret.revision, description));
    }
    problems
}

/// Returns the problems of the usable certificates: their time, and the hosts that they lack.
fn of_certificates(ingress: &Object, known: &Certificates, now_ms: u64) -> Vec<Problem> {
    let of_time = known
        .iter()
        .filter_map(|(name, (_, description))| certificates::of_time(name, description, now_ms));
    let of_hosts = spec(ingress).tls().iter().filter_map(|tls| {
        let (name, (_, description)) = known.get_key_value(tls.secret_name())?;
        let mut hosts = tls.hosts().iter();
        hosts.find_map(|host| certificates::of_host(name, description, host))
    });
    of_time
        .chain(of_hosts)
        .map(|(reason, message)| Problem { reason, message })
        .collect()
}

/// Returns the next time at which a certificate has another problem.
pub fn next_change(known: &Certificates, now_ms: u64) -> Option<u64> {
    known
        .values()
        .filter_map(|(_, description)| certificates::next_change(description, now_ms))
        .min()
}

/// Returns the time from which an Ingress of another controller counts as not served; `None` if it has an address.
pub fn unserved_from(ingress: &Object) -> Option<u64> {
    let has_address = !IngressStatus::new(ingress.status())
        .load_balancer()
        .ingress()
        .is_empty();
    (!has_address).then(|| ingress.created_ms() + ADDRESS_TIMEOUT_MS)
}

pub fn unserved() -> Problem {
    let message = format!(
        "its IngressClass belongs to another controller, which has given it no address: start that controller and let it \
         publish its address, or set ingressClassName to \"{OWN_CLASS}\""
    );
    Problem {
        reason: "NotServed",
        message,
    }
}

fn of_services(ingress: &Object, settings: &Settings, snapshot: &dyn Snapshot) -> Vec<Problem> {
    let mut seen = BTreeSet::new();
    let mut problems = Vec::new();
    for backend in backends(ingress).map(IngressBackend::service) {
        let name = backend.name();
        let port = backend.port();
        let (field, wanted) = match port.name() {
            "" => (ServicePort::PORT.name, Value::from(port.number())),
            name => (ServicePort::NAME.name, Value::from(name)),
        };
        if !backend.has(IngressServiceBackend::NAME) || !seen.insert((name, wanted.to_string())) {
            continue;
        }
        let service = snapshot.get(&Key::new("services", &ingress.key.namespace, name));
        if let Some(service) = &service {
            problems.extend(restrictions(service, settings.canary.is_some()));
            problems.extend(crate::endpoints::forbidden(service, snapshot));
        }

        let is_wanted = |port: ServicePort<'_>| port.json()[field] == wanted && port.protocol() == "TCP";
        let (reason, what) = match service.as_ref().map(|service| ServiceSpec::new(service.spec())) {
            None => ("ServiceMissing", "not found".to_owned()),
            Some(service) if service.type_() == "ExternalName" && port.name().is_empty() => continue,
            Some(service) if service.ports().iter().any(is_wanted) => continue,
            Some(_) => ("ServicePortMissing", format!("has no TCP port {wanted}")),
        };
        let message = format!("requests get status 503: Service \"{name}\" {what}");
        problems.push(Problem { reason, message });
    }
    problems
}
