//! Finds the problems of an Ingress's annotations.
use crate::{INGRESSES, problem::Problem};
use network_annotations::{
    ingress::{self, FILTER, is_pattern},
    nginx::{PREFIX, Rules, Settings, path_regex},
};
use sampan_sdk::{
    controller::{Key, Object, Query, Snapshot},
    views::{HTTPIngressPath, IngressSpec},
};

/// Maximum number of annotations in one event.
const MAX_IGNORED: usize = 6;

pub fn of(ingress: &Object) -> Settings {
    let rules = Rules::of(&ingress.key.namespace, ingress.spec());
    Settings::read(network_annotations::of(&ingress.json), &rules)
}

pub fn restrictions(settings: &Settings) -> impl Iterator<Item = Problem> {
    let closing = settings.problems.iter().filter(|problem| problem.closes);
    closing.map(|problem| Problem {
        reason: "RestrictionUnsupported",
        message: problem.message.clone(),
    })
}

pub fn ignored(settings: &Settings) -> Option<Problem> {
    let ignored = settings.problems.iter().filter(|problem| !problem.closes);
    let texts = Vec::from_iter(
        ignored
            .take(MAX_IGNORED)
            .map(|one| format!("{} ({})", one.key, one.message)),
    );
    (!texts.is_empty()).then(|| Problem {
        reason: "AnnotationIgnored",
        message: format!("annotations have no effect: {}", texts.join(", ")),
    })
}

pub fn missing_secrets(ingress: &Object, settings: &Settings, snapshot: &dyn Snapshot) -> Vec<Problem> {
    let is_missing = |name: &&String| {
        snapshot
            .get(&Key::new("secrets", &ingress.key.namespace, name))
            .is_none()
    };
    let problems = settings.secrets().filter(is_missing).map(|name| Problem {
        reason: "SecretMissing",
        message: format!(
            "requests fail: Secret \"{name}\" not found: create it, or correct the annotation that names it"
        ),
    });
    problems.collect()
}

pub fn of_path(path: HTTPIngressPath<'_>, settings: &Settings) -> Option<Problem> {
    let text = &path.json()[HTTPIngressPath::PATH];
    let remedy = if settings.uses_regex {
        path_regex(text.as_str()?).err()?
    } else {
        is_pattern(path.json()).then(|| format!("use a Prefix, or set {PREFIX}use-regex"))?
    };
    Some(Problem {
        reason: "PathUnsupported",
        message: format!(
            "the path {} is compared as text, not as a pattern, and with a restriction its requests get status 403: {remedy}",
            text
        ),
    })
}

pub fn of_canary(canary: &Object, settings: &Settings, snapshot: &dyn Snapshot) -> Option<Problem> {
    settings.canary.as_ref()?;
    let routes = |one: &Object| ingress::routes(one.spec());
    let own = routes(canary);
    let has_default = |ingress: &Object| IngressSpec::new(ingress.spec()).default_backend().is_set();
    let mut all = snapshot.list(&Query::in_namespace(INGRESSES, &canary.key.namespace));
    all.retain(|other| !routes(other).is_disjoint(&own) || (own.is_empty() && has_default(other)));
    all.sort_by_key(Object::created_ms);

    let (canaries, mains): (Vec<_>, Vec<_>) = all.iter().partition(|one| of(one).canary.is_some());
    let may_inherit = |main: &Object| {
        let filter = canary.annotation(FILTER);
        settings.access.may_inherit(&of(main).access) && (filter.is_none() || filter == main.annotation(FILTER))
    };
    let why = match (mains.first(), canaries.first()?) {
        (None, _) => "no other Ingress of its namespace has its host and path: create one".to_owned(),
        (Some(main), _) if !may_inherit(main) => {
            format!(
                "its restrictions differ from those of the Ingress {}: remove them, and those apply",
                main.name()
            )
        }
        (_, first) if first.key != canary.key => format!("the older canary {} has its path: remove one", first.name()),
        _ => return None,
    };
    Some(Problem {
        reason: "CanaryUnused",
        message: format!("the canary gets no requests, because {why}"),
    })
}
