//! The custom kinds that a command knows: those of the definitions in its manifests, and those that the server reports.
//!
//! The server is asked once, and only if a name is not built in. The kinds live as long as the command. They are the same
//! for all threads, except those that work with one of several clusters.
use parking_lot::Mutex;
use sampan_api::{
    ApiError, KindInfo, Object,
    definition::{self, Definition},
    kinds, rpc,
    views::CustomResourceDefinition,
};
use sampan_printers::columns::CustomColumns;
use serde_json::Value;
use std::{cell::Cell, sync::OnceLock};

/// A version of a custom kind.
pub struct CustomKind {
    /// Its resource names the version: `widgets.v1.example.com`.
    pub info: KindInfo,
    pub columns: CustomColumns,
    categories: Vec<String>,
    /// True for the version that a name without one stands for.
    is_preferred: bool,
}

/// The reason why the server could not be asked for its kinds.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct DiscoveryError(pub String);

/// Asks the server for all versions of its custom kinds.
pub type Discover = fn() -> Result<Vec<rpc::Kind>, DiscoveryError>;

/// Unset in a command without a cluster.
static DISCOVER: OnceLock<Discover> = OnceLock::new();

/// The custom kinds of one cluster.
#[derive(Default)]
struct Known {
    from_manifests: Mutex<Vec<&'static CustomKind>>,
    /// The server's custom kinds, or the reason why the request for them failed.
    from_server: OnceLock<Result<Vec<&'static CustomKind>, DiscoveryError>>,
}

static OF_PROCESS: OnceLock<Known> = OnceLock::new();

thread_local! {
    static OF_THREAD: Cell<Option<&'static Known>> = const { Cell::new(None) };
}

fn known() -> &'static Known {
    OF_THREAD
        .get()
        .unwrap_or_else(|| OF_PROCESS.get_or_init(Known::default))
}

/// Gives this thread custom kinds of its own. It knows none yet.
pub fn separate_this_thread() {
    let own: &'static Known = Box::leak(Box::<Known>::default());
    OF_THREAD.set(Some(own));
}

/// Lets this thread ask the server again if its request has failed.
pub fn forget_failure() {
    if known().from_server.get().is_some_and(Result::is_err) {
        separate_this_thread();
    }
}

/// Lets later look-ups ask the server.
pub fn discover_with(discover: Discover) {
    DISCOVER.get_or_init(|| discover);
}

/// Notes the kind that a manifest defines, so that its objects are known before the definition is applied.
pub fn register_definition(manifest: &Value) {
    if !is_definition(manifest) {
        return;
    }
    let spec = Object::from_value(manifest)
        .ok()
        .and_then(|object| Definition::of(&object));
    if let Some(mut spec) = spec {
        if spec.names.singular.is_empty() {
            spec.names.singular = spec.names.kind.to_lowercase();
        }
        let versions = spec.served().into_iter().map(|version| spec.describe(version));
        known().from_manifests.lock().extend(keep(versions.collect()));
    }
}

pub fn is_definition(manifest: &Value) -> bool {
    let object = CustomResourceDefinition::new(manifest);
    object.kind() == "CustomResourceDefinition" && object.api_version() == "apiextensions.k8s.io/v1"
}

/// Converts the versions of custom kinds, of which each kind has its preferred one first.
fn keep(versions: Vec<rpc::Kind>) -> Vec<&'static CustomKind> {
    let leak = |text: String| &*text.leak();
    let mut seen = std::collections::HashSet::new();
    let convert = |kind: rpc::Kind| {
        &*Box::leak(Box::new(CustomKind {
            is_preferred: seen.insert((kind.group_version().0.to_owned(), kind.plural.clone())),
            columns: CustomColumns::of(&kind.columns),
            categories: kind.categories,
            info: KindInfo {
                api_version: leak(kind.api_version),
                kind: leak(kind.kind),
                resource: leak(kind.resource),
                plural: leak(kind.plural),
                singular: leak(kind.singular),
                short_names: kind.short_names.into_iter().map(leak).collect::<Vec<_>>().leak(),
                namespaced: kind.namespaced,
                // Only servers read these.
                level: 0,
                subresources: &[],
            },
        }))
    };
    versions.into_iter().map(convert).collect()
}

/// Returns all versions of the server's custom kinds.
///
/// # Errors
/// The reason why the server could not be asked.
pub fn served() -> Result<&'static [&'static CustomKind], &'static DiscoveryError> {
    let ask = || DISCOVER.get().map_or(Ok(Vec::new()), |discover| discover().map(keep));
    known().from_server.get_or_init(ask).as_deref()
}

/// Returns the preferred version of each custom kind; none, with a warning, if the server cannot be asked.
pub fn preferred() -> Vec<&'static KindInfo> {
    let kinds = served_or_warn().iter().filter(|kind| kind.is_preferred);
    kinds.map(|kind| &kind.info).collect()
}

/// As [`served`], with a warning in place of an error.
pub fn served_or_warn() -> &'static [&'static CustomKind] {
    served().unwrap_or_else(|why| {
        sampan_system::messages::warn(&format!("custom kinds are missing: {why}"));
        &[]
    })
}

/// Returns the custom kinds of a category, such as `all`.
pub fn in_category(name: &str) -> Vec<&'static KindInfo> {
    let is_member = |kind: &&&CustomKind| kind.is_preferred && kind.categories.iter().any(|own| own == name);
    served()
        .unwrap_or_default()
        .iter()
        .filter(is_member)
        .map(|kind| &kind.info)
        .collect()
}

fn find(is_it: impl Fn(&CustomKind) -> bool) -> Option<&'static CustomKind> {
    let own = known().from_manifests.lock().iter().copied().find(|kind| is_it(kind));
    own.or_else(|| served().ok()?.iter().copied().find(|kind| is_it(kind)))
}

/// Returns a custom kind's details; `None` for a built-in kind.
pub fn details(info: &KindInfo) -> Option<&'static CustomKind> {
    is_custom(info).then(|| find(|kind| kind.info == *info)).flatten()
}

pub fn is_custom(info: &KindInfo) -> bool {
    kinds::of_resource(info.resource).is_none()
}

/// Adds to the error about an unknown kind that the server could not be asked.
fn unknown(mut error: ApiError) -> ApiError {
    if let Err(why) = served() {
        error.message = format!("{}; custom kinds could not be looked up: {why}", error.message);
    }
    error
}

/// As [`kinds::of_manifest`], for custom kinds too.
///
/// # Errors
/// `BadRequest` if the kind is unknown.
pub fn of_manifest(api_version: &str, name: &str) -> Result<&'static KindInfo, ApiError> {
    let error = match kinds::of_manifest(api_version, name) {
        Err(error) if definition::is_custom_kind(api_version, name) => error,
        result => return result,
    };
    if let Some(kind) = find(|kind| (kind.info.api_version, kind.info.kind) == (api_version, name)) {
        return Ok(&kind.info);
    }
    let other = find(|kind| (kind.info.group(), kind.info.kind) == (definition::group_of(api_version), name));
    Err(other.map_or_else(
        || unknown(error),
        |other| {
            let served = other.info.api_version;
            ApiError::bad_request(format!(
                "no kind \"{name}\" in apiVersion \"{api_version}\": it is in \"{served}\""
            ))
        },
    ))
}

/// As [`kinds::of_name`], for custom kinds too: `widget`, `widgets.example.com` or `widgets.v1.example.com`.
///
/// # Errors
/// `NotFound` if the kind is unknown.
pub fn of_name(name: &str) -> Result<&'static KindInfo, ApiError> {
    kinds::of_name(name).or_else(|error| {
        let lower = name.to_ascii_lowercase();
        let (word, rest) = lower.split_once('.').unwrap_or((&lower, ""));
        let found = find(|CustomKind { info, .. }| {
            let is_named = [info.plural, info.singular].contains(&word)
                || info.short_names.contains(&word)
                || info.kind.eq_ignore_ascii_case(word);
            let versioned = info.resource.split_once('.').unwrap_or_default().1;
            is_named && ["", info.group(), versioned].contains(&rest)
        });
        found.map(|kind| &kind.info).ok_or_else(|| unknown(error))
    })
}
