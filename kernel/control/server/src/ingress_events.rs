//! Records warning events for Ingresses whose class, certificates or Services cannot be used. Every node serves all
//! Ingresses, so only the leader reports, once for all. This only reports: the plugins on the nodes decide how requests are
//! served, and plugins cannot read Secrets.
use k8s_openapi::api::{
    core::v1::{Secret, Service},
    networking::v1::{Ingress, IngressBackend, IngressServiceBackend},
};
use sampan_api::{Key, Object, Selection};
use sampan_plugin_host::EventRecorder;
use sampan_replica::{ReplicaHandle, leads};
use sampan_state::Snapshot;
use sampan_tls::KeyPair;
use std::{
    collections::{BTreeSet, HashMap, HashSet},
    sync::Arc,
    time::{Duration, Instant},
};
use tokio_util::sync::CancellationToken;

const INGRESSES: &str = "ingresses.networking.k8s.io";
const CLASSES: &str = "ingressclasses.networking.k8s.io";

/// The Ingress class that Sampan serves, with the same rules as in the plugin `ingress`.
const CLASS: &str = "sampan";
const CONTROLLER: &str = "sampan.dev/ingress";
const CLASS_ANNOTATION: &str = "kubernetes.io/ingress.class";
const DEFAULT_ANNOTATION: &str = "ingressclass.kubernetes.io/is-default-class";

/// Delay before a check: an Ingress, its Service and its Secret are usually created together, in any order.
const DEBOUNCE: Duration = Duration::from_secs(1);

/// Interval after which a persisting problem is reported again, since events expire.
const REPEAT_INTERVAL: Duration = Duration::from_secs(30 * 60);

/// Maximum number of problems reported for one Ingress.
const MAX_PROBLEMS: usize = 10;

/// A problem of an Ingress, as reported in an event.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Problem {
    about: Key,
    reason: &'static str,
    message: String,
}

/// Reports problems of Ingresses while this member leads, until the server closes.
pub async fn report_problems(replica: ReplicaHandle, events: EventRecorder, closing: CancellationToken) {
    let mut leadership = replica.leadership();
    while let Some(Some(_)) = closing.run_until_cancelled(leads(&mut leadership)).await {
        let lost = async { drop(leadership.wait_for(Option::is_none).await) };
        let leading = async {
            tokio::select! {
                () = lost => {}
                () = follow(&replica, &events) => {}
            }
        };
        if closing.run_until_cancelled(leading).await.is_none() {
            return;
        }
    }
}

/// Checks all Ingresses after each relevant change. Returns when changes were missed.
async fn follow(replica: &ReplicaHandle, events: &EventRecorder) {
    let mut reported: HashMap<Problem, Instant> = HashMap::new();
    let mut certificates = Certificates::default();
    let resources = [INGRESSES, CLASSES, "secrets", "services"].map(str::to_owned);
    let Ok(mut changes) = replica.watch_only(replica.snapshot().revision(), resources.to_vec()) else {
        // The replica is closed, which the caller detects, or the revision has just expired: retry.
        return tokio::time::sleep(DEBOUNCE).await;
    };
    loop {
        tokio::time::sleep(DEBOUNCE).await;
        let problems = problems(&replica.snapshot(), &mut certificates);
        reported.retain(|problem, at| at.elapsed() < REPEAT_INTERVAL && problems.contains(problem));
        for problem in problems {
            reported.entry(problem).or_insert_with_key(|problem| {
                events.warning(&problem.about, problem.reason, &problem.message);
                Instant::now()
            });
        }
        let again = async {
            if reported.is_empty() {
                std::future::pending().await
            } else {
                tokio::time::sleep(REPEAT_INTERVAL).await
            }
        };
        tokio::select! {
            batch = changes.next() => if batch.is_none() { return },
            () = again => {}
        }
    }
}

/// Results for Secrets by their revision, so that certificates are not parsed again after every change.
#[derive(Default)]
struct Certificates {
    known: HashMap<Key, (u64, Option<String>)>,
}

/// Returns all current problems.
fn problems(state: &Snapshot, certificates: &mut Certificates) -> HashSet<Problem> {
    let classes: Vec<Arc<Object>> = state.list(&Selection::of(CLASSES)).map(|(_, class)| class).collect();
    let mut all = HashSet::new();
    let mut named = BTreeSet::new();
    for (key, object) in state.list(&Selection::of(INGRESSES)) {
        let Ok(ingress) = object.typed::<Ingress>() else {
            continue;
        };
        if object.metadata.deletion_timestamp.is_some() {
            continue;
        }
        all.extend(of_class(&key, &ingress, &classes));
        if !is_ours(&ingress, &classes) {
            continue;
        }
        let found = of_secrets(&key, &ingress, state, certificates, &mut named);
        let found = found.into_iter().chain(of_services(&key, &ingress, state));
        all.extend(found.take(MAX_PROBLEMS));
    }
    certificates.known.retain(|key, _| named.contains(key));
    all
}

fn of_secrets(
    about: &Key,
    ingress: &Ingress,
    state: &Snapshot,
    certificates: &mut Certificates,
    named: &mut BTreeSet<Key>,
) -> Vec<Problem> {
    let tls = ingress.spec.iter().flat_map(|spec| spec.tls.iter().flatten());
    let secrets = tls
        .filter_map(|tls| tls.secret_name.as_deref())
        .filter(|name| !name.is_empty());
    let mut problems = Vec::new();
    for name in secrets.collect::<BTreeSet<_>>() {
        let key = Key::new("secrets", &about.namespace, name);
        let problem = |reason, message| Problem {
            about: about.clone(),
            reason,
            message,
        };
        match state.get(&key) {
            None => {
                let message = format!("no certificate is served: Secret \"{name}\" not found");
                problems.push(problem("SecretMissing", message));
            }
            Some(secret) => {
                if let Some(why) = certificates.wrong(&key, &secret) {
                    let message = format!("no new certificate is served: Secret \"{name}\" is invalid: {why}");
                    problems.push(problem("SecretInvalid", message));
                }
                named.insert(key);
            }
        }
    }
    problems
}

impl Certificates {
    fn wrong(&mut self, key: &Key, secret: &Object) -> Option<String> {
        let revision = secret.metadata.resource_version;
        match self.known.get(key) {
            Some((known, wrong)) if *known == revision => wrong.clone(),
            _ => {
                let wrong = wrong(secret).err();
                self.known.insert(key.clone(), (revision, wrong.clone()));
                wrong
            }
        }
    }
}

/// Checks that a Secret contains a usable certificate.
fn wrong(secret: &Object) -> Result<(), String> {
    let secret: Secret = secret.typed().map_err(|error| error.message)?;
    match secret.type_.as_deref() {
        Some("kubernetes.io/tls") => {}
        other => {
            let other = other.unwrap_or("Opaque");
            return Err(format!("its type is {other}, but must be kubernetes.io/tls"));
        }
    }
    let data = secret.data.unwrap_or_default();
    let text = |name: &str| match data.get(name) {
        None => Err(format!("it has no {name}")),
        Some(bytes) => String::from_utf8(bytes.0.clone()).map_err(|_| format!("{name} is not PEM")),
    };
    let pair = KeyPair {
        cert_pem: text("tls.crt")?,
        key_pem: text("tls.key")?,
    };
    pair.certified().map(drop).map_err(|error| {
        let field = if error.is_of_key() { "tls.key" } else { "tls.crt" };
        format!("{field}: {error}")
    })
}

fn of_services(about: &Key, ingress: &Ingress, state: &Snapshot) -> Vec<Problem> {
    let mut problems = Vec::new();
    let mut seen = BTreeSet::new();
    for named in backends(ingress).filter_map(|backend| backend.service.as_ref()) {
        let port = named.port.clone().unwrap_or_default();
        let said = match (&port.name, port.number) {
            (Some(name), _) if !name.is_empty() => format!("\"{name}\""),
            (_, number) => number.unwrap_or_default().to_string(),
        };
        if !seen.insert((named.name.clone(), said.clone())) {
            continue;
        }
        let name = &named.name;
        let service = state.get(&Key::new("services", &about.namespace, name));
        let (reason, what) = match service.map(|service| service.typed::<Service>()) {
            None => ("ServiceMissing", format!("Service \"{name}\" not found")),
            Some(Ok(service)) if !has_port(&service, named) => {
                let what = format!("Service \"{name}\" has no TCP port {said}");
                ("ServicePortMissing", what)
            }
            Some(_) => continue,
        };
        problems.push(Problem {
            about: about.clone(),
            reason,
            message: format!("requests get status 503: {what}"),
        });
    }
    problems
}

fn backends(ingress: &Ingress) -> impl Iterator<Item = &IngressBackend> {
    ingress.spec.iter().flat_map(|spec| {
        let rules = spec.rules.iter().flatten().filter_map(|rule| rule.http.as_ref());
        let of_paths = rules.flat_map(|http| &http.paths).map(|path| &path.backend);
        spec.default_backend.iter().chain(of_paths)
    })
}

fn has_port(service: &Service, named: &IngressServiceBackend) -> bool {
    let wanted = named.port.clone().unwrap_or_default();
    let mut ports = service.spec.iter().flat_map(|spec| spec.ports.iter().flatten());
    ports.any(|port| {
        let is_meant = match wanted.name.as_deref() {
            Some(name) if !name.is_empty() => port.name.as_deref() == Some(name),
            _ => Some(port.port) == wanted.number,
        };
        is_meant && port.protocol.as_deref().unwrap_or("TCP") == "TCP"
    })
}

/// Returns the class that an Ingress names, in its spec or in the older annotation.
fn named_class(ingress: &Ingress) -> Option<&str> {
    let spec = ingress.spec.as_ref();
    let spec = spec.and_then(|spec| spec.ingress_class_name.as_deref());
    let annotations = ingress.metadata.annotations.as_ref();
    let annotation = annotations.and_then(|all| all.get(CLASS_ANNOTATION));
    let mut names = spec.into_iter().chain(annotation.map(String::as_str));
    names.find(|name| !name.is_empty())
}

fn is_served(class: &Object) -> bool {
    class.field_value("spec")["controller"] == CONTROLLER
}

/// Returns the problem of an Ingress whose class does not exist: nothing serves it.
fn of_class(about: &Key, ingress: &Ingress, classes: &[Arc<Object>]) -> Option<Problem> {
    let name = named_class(ingress)?;
    if name == CLASS || classes.iter().any(|class| class.metadata.name == name) {
        return None;
    }
    let served = classes.iter().find(|class| is_served(class));
    let served = served.map_or(CLASS, |class| class.metadata.name.as_str());
    Some(Problem {
        about: about.clone(),
        reason: "ClassMissing",
        message: format!(
            "requests get status 404: IngressClass \"{name}\" not found: set ingressClassName to \"{served}\", or \
             create the class with the controller {CONTROLLER}"
        ),
    })
}

fn is_ours(ingress: &Ingress, classes: &[Arc<Object>]) -> bool {
    match named_class(ingress) {
        Some(name) => match classes.iter().find(|class| class.metadata.name == name) {
            Some(class) => is_served(class),
            None => name == CLASS,
        },
        None => {
            let said = |class: &&Arc<Object>| {
                class
                    .metadata
                    .annotations
                    .get(DEFAULT_ANNOTATION)
                    .is_some_and(|said| said == "true")
            };
            // Of several default classes the newest counts, then the first by name.
            let defaults = classes.iter().rev().filter(said);
            let default = defaults.max_by_key(|class| class.metadata.creation_timestamp);
            default.is_none_or(|class| is_served(class))
        }
    }
}
