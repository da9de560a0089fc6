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
    items,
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

fn paths(ingress: &Object) -> impl Iterator<Item = &Value> {
    items(&ingress.spec()["rules"])
        .iter()
        .flat_map(|rule| items(&rule["http"]["paths"]))
}

fn backends(ingress: &Object) -> impl Iterator<Item = &Value> {
    let default = &ingress.spec()["defaultBackend"];
    [default].into_iter().chain(paths(ingress).map(|path| &path["backend"]))
}

fn of_resources(ingress: &Object) -> Option<Problem> {
    let resource = backends(ingress).find_map(|backend| backend.get("resource").filter(|one| one.is_object()))?;
    Some(Problem {
        reason: "BackendUnsupported",
        message: format!(
            "requests get status 503: the backend {} {} is not a Service: name a Service instead",
            resource["kind"].as_str().unwrap_or_default(),
            resource["name"]
        ),
    })
}

fn is_served(class: &Object) -> bool {
    class.spec()["controller"] == CONTROLLER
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
    let names = items(&ingress.spec()["tls"])
        .iter()
        .filter_map(|tls| tls["secretName"].as_str());
    let (mut known, mut problems) = (std::mem::take(certificates), Vec::new());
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
    let of_hosts = items(&ingress.spec()["tls"]).iter().filter_map(|tls| {
        let (name, (_, description)) = known.get_key_value(tls["secretName"].as_str()?)?;
        let mut hosts = items(&tls["hosts"]).iter().filter_map(Value::as_str);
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
    let has_address = !items(&ingress.status()["loadBalancer"]["ingress"]).is_empty();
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
    let (mut seen, mut problems) = (BTreeSet::new(), Vec::new());
    for backend in backends(ingress) {
        let (name, port) = (&backend["service"]["name"], &backend["service"]["port"]);
        let (field, wanted) = match port["name"].as_str() {
            Some(name) if !name.is_empty() => ("name", Value::from(name)),
            _ => ("port", port["number"].as_i64().unwrap_or_default().into()),
        };
        let Some(name) = name.as_str().filter(|name| seen.insert((*name, wanted.to_string()))) else {
            continue;
        };
        let is_wanted = |port: &Value| port[field] == wanted && port["protocol"].as_str().unwrap_or("TCP") == "TCP";
        let service = snapshot.get(&Key::new("services", &ingress.key.namespace, name));
        if let Some(service) = &service {
            problems.extend(restrictions(service, settings.canary.is_some()));
            problems.extend(crate::endpoints::forbidden(service, snapshot));
        }
        let (reason, what) = match service {
            None => ("ServiceMissing", "not found".to_owned()),
            Some(service) if service.spec()["type"] == "ExternalName" && field == "port" => continue,
            Some(service) if items(&service.spec()["ports"]).iter().any(is_wanted) => continue,
            Some(_) => ("ServicePortMissing", format!("has no TCP port {wanted}")),
        };
        let message = format!("requests get status 503: Service \"{name}\" {what}");
        problems.push(Problem { reason, message });
    }
    problems
}
