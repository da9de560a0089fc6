//! The locked application that `spin registry push` publishes: components with their routes, variables and files.
//!
//! An application that needs anything else is refused as a whole, with the names of all that it needs.

use crate::{
    digest::Digest,
    error::{ImageError, Result},
};
use base64::{Engine, engine::general_purpose::STANDARD_NO_PAD};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::Value;
use std::{
    collections::BTreeMap,
    path::{Component, PathBuf},
};

/// The newest format of the lock.
const LOCK_VERSION: u32 = 1;
/// Limit of the components of a file's path.
const MAX_DEPTH: usize = 128;
/// Limit of the needs that an error names.
const MAX_NAMED: usize = 16;
/// The entries of `must_understand` that this module reads.
const UNDERSTOOD: [&str; 2] = ["host_requirements", "component_host_requirements"];
/// The host requirements that nodes meet. A push composes middleware into its component, and leaves the requirement.
const MET: [&str; 2] = ["local_service_chaining", "middleware"];

/// The settings of a component of a Spin application.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SpinComponent {
    pub id: String,
    /// In Spin's syntax, with the application's base path. A private route is empty.
    pub routes: Vec<String>,
    /// Templates of the address and the channel of each Redis trigger.
    pub subscriptions: Vec<(String, String)>,
    pub env: BTreeMap<String, String>,
    /// Templates, in which `{{ name }}` stands for a variable of the application.
    pub variables: BTreeMap<String, String>,
    /// Templates of `allowed_outbound_hosts`.
    pub allowed_hosts: Vec<String>,
    pub key_value_stores: Vec<String>,
    pub databases: Vec<String>,
}

/// An application that can run.
#[derive(Debug)]
pub(crate) struct Application {
    /// The default of each variable. A variable without one is required.
    pub(crate) variables: BTreeMap<String, Option<String>>,
    /// The components that have a trigger.
    pub(crate) components: Vec<RoutedComponent>,
}

#[derive(Debug)]
pub(crate) struct RoutedComponent {
    pub(crate) settings: SpinComponent,
    pub(crate) module: Digest,
    /// The paths are relative, and have neither `.` nor `..`.
    pub(crate) files: BTreeMap<PathBuf, FileSource>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum FileSource {
    Inline(Vec<u8>),
    /// A data layer, or a file in an archive layer.
    Digest(Digest),
}

/// The triggers of a component, as [`SpinComponent`] has them.
#[derive(Default)]
struct Triggers {
    routes: Vec<String>,
    subscriptions: Vec<(String, String)>,
}

#[derive(Deserialize)]
struct Lock {
    spin_lock_version: u32,
    #[serde(default)]
    must_understand: Vec<String>,
    #[serde(default)]
    metadata: Value,
    #[serde(default)]
    host_requirements: BTreeMap<String, Value>,
    #[serde(default)]
    variables: BTreeMap<String, Variable>,
    triggers: Vec<Trigger>,
    components: Vec<LockedComponent>,
}

#[derive(Deserialize)]
struct Variable {
    default: Option<String>,
}

#[derive(Deserialize)]
struct Trigger {
    trigger_type: String,
    trigger_config: Value,
    #[serde(default)]
    trigger_dependencies: BTreeMap<String, IgnoredAny>,
}

#[derive(Deserialize)]
struct LockedComponent {
    id: String,
    #[serde(default)]
    metadata: Metadata,
    source: ModuleSource,
    #[serde(default)]
    env: BTreeMap<String, String>,
    #[serde(default)]
    files: Vec<LockedFile>,
    #[serde(default)]
    config: BTreeMap<String, String>,
    #[serde(default)]
    dependencies: BTreeMap<String, IgnoredAny>,
    #[serde(default)]
    trigger_dependencies: BTreeMap<String, IgnoredAny>,
    #[serde(default)]
    host_requirements: BTreeMap<String, Value>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Metadata {
    allowed_outbound_hosts: Vec<String>,
    key_value_stores: Vec<String>,
    databases: Vec<String>,
}

#[derive(Deserialize)]
struct ModuleSource {
    digest: Digest,
}

#[derive(Deserialize)]
struct LockedFile {
    path: PathBuf,
    inline: Option<String>,
    digest: Option<Digest>,
}

pub(crate) fn malformed(reason: impl ToString) -> ImageError {
    ImageError::malformed("the Spin application", reason)
}

impl Application {
    /// Parses a lock.
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self> {
        let lock: Lock = serde_json::from_slice(bytes).map_err(|error| malformed(format!("invalid lock: {error}")))?;
        let needs = lock.unmet_needs();
        if !needs.is_empty() {
            let reason = format!("it needs {}, which nodes lack: push it without them", needs.join(", "));
            return Err(ImageError::unsupported("the Spin application", reason));
        }
        let mut triggers = lock.triggers()?;
        let mut components = Vec::new();
        for component in lock.components {
            if let Some(triggers) = triggers.remove(&component.id) {
                components.push(component.with_triggers(triggers)?);
            }
        }
        if let Some(id) = triggers.keys().next() {
            return Err(malformed(format!(
                "a trigger leads to {id:?}, which is not a component"
            )));
        }
        if components.is_empty() {
            return Err(malformed("it has no trigger"));
        }
        let variables = lock.variables.into_iter();
        Ok(Self {
            variables: variables.map(|(name, variable)| (name, variable.default)).collect(),
            components,
        })
    }
}

impl Lock {
    fn unmet_needs(&self) -> Vec<String> {
        let mut needs: Vec<String> = required(&self.host_requirements).collect();
        if self.spin_lock_version > LOCK_VERSION {
            needs.push(format!("version {} of the lock", self.spin_lock_version));
        }
        let unknown = self.must_understand.iter();
        let unknown = unknown.filter(|name| !UNDERSTOOD.contains(&name.as_str()));
        needs.extend(unknown.map(|name| format!("the feature {name:?}")));
        needs.extend(self.triggers.iter().filter_map(Trigger::unmet_need));
        for component in &self.components {
            let of_component = |need: String| format!("{need} (component {:?})", component.id);
            needs.extend(component.unmet_needs().map(of_component));
        }
        needs.dedup();
        needs.truncate(MAX_NAMED);
        needs
    }

    /// Returns a setting of all triggers of a type. Spin 1 and its successors store it in different places.
    fn of_triggers(&self, trigger_type: &str, name: &str) -> Option<&str> {
        let places = [format!("/triggers/{trigger_type}/{name}"), format!("/trigger/{name}")];
        places.iter().find_map(|at| self.metadata.pointer(at)?.as_str())
    }

    /// Returns the triggers by the id of their component.
    fn triggers(&self) -> Result<BTreeMap<String, Triggers>> {
        let base = self.of_triggers("http", "base").unwrap_or_default().trim_matches('/');
        let mut all: BTreeMap<String, Triggers> = BTreeMap::new();
        for trigger in &self.triggers {
            let id = trigger.trigger_config["component"].as_str();
            if trigger.trigger_type == "redis" {
                let (id, subscription) = id
                    .zip(trigger.subscription(self.of_triggers("redis", "address")))
                    .ok_or_else(|| malformed("a Redis trigger lacks its component, its address or its channel"))?;
                all.entry(id.to_owned()).or_default().subscriptions.push(subscription);
            } else {
                let (id, route) = id
                    .zip(trigger.route(base))
                    .ok_or_else(|| malformed("an HTTP trigger lacks its component or its route"))?;
                all.entry(id.to_owned()).or_default().routes.push(route);
            }
        }
        Ok(all)
    }
}

impl Trigger {
    /// Returns the address and the channel of a Redis trigger.
    fn subscription(&self, default_address: Option<&str>) -> Option<(String, String)> {
        let address = self.trigger_config["address"].as_str().or(default_address)?;
        let channel = self.trigger_config["channel"].as_str()?;
        Some((address.to_owned(), channel.to_owned()))
    }

    /// Returns the route of an HTTP trigger below the base path. A private one is empty.
    fn route(&self, base: &str) -> Option<String> {
        let route = &self.trigger_config["route"];
        let Some(public) = route.as_str() else {
            return (route["private"] == true).then(String::new);
        };
        let path = format!("{base}/{}", public.trim_start_matches('/'));
        Some(format!("/{}", path.trim_matches('/')))
    }

    fn unmet_need(&self) -> Option<String> {
        let config = &self.trigger_config;
        let executor = config["executor"]["type"].as_str().unwrap_or("http");
        Some(if !matches!(self.trigger_type.as_str(), "http" | "redis") {
            format!("the trigger {:?}", self.trigger_type)
        } else if !matches!(executor, "http" | "spin") {
            format!("the executor {executor:?}")
        } else if !config["static_response"].is_null() {
            format!("a static_response (route {})", config["route"])
        } else {
            format!("the trigger dependency {:?}", self.trigger_dependencies.keys().next()?)
        })
    }
}

/// Names the host requirements that are neither optional nor met.
fn required(requirements: &BTreeMap<String, Value>) -> impl Iterator<Item = String> {
    let required = requirements.iter().filter(|(_, level)| **level != "optional");
    let unmet = required.filter(|(name, _)| !MET.contains(&name.as_str()));
    unmet.map(|(name, _)| format!("the feature {name:?}"))
}

impl LockedComponent {
    fn unmet_needs(&self) -> impl Iterator<Item = String> {
        let dependencies = self.dependencies.keys().chain(self.trigger_dependencies.keys());
        required(&self.host_requirements).chain(dependencies.map(|name| format!("the uncomposed dependency {name:?}")))
    }

    fn with_triggers(self, triggers: Triggers) -> Result<RoutedComponent> {
        let files = self.files.into_iter().map(LockedFile::checked);
        Ok(RoutedComponent {
            files: files.collect::<Result<_>>()?,
            module: self.source.digest,
            settings: SpinComponent {
                id: self.id,
                routes: triggers.routes,
                subscriptions: triggers.subscriptions,
                env: self.env,
                variables: self.config,
                allowed_hosts: self.metadata.allowed_outbound_hosts,
                key_value_stores: self.metadata.key_value_stores,
                databases: self.metadata.databases,
            },
        })
    }
}

impl LockedFile {
    fn checked(self) -> Result<(PathBuf, FileSource)> {
        let refuse = |reason: &str| ImageError::unsafe_entry(self.path.as_os_str().as_encoded_bytes(), reason);
        let is_plain = self.path.components().all(|part| matches!(part, Component::Normal(_)));
        if !is_plain || !(1..=MAX_DEPTH).contains(&self.path.components().count()) {
            return Err(refuse(
                "expected a relative path without .., at most 128 directories deep",
            ));
        }
        let source = match (&self.inline, self.digest) {
            (Some(text), _) => {
                let decoded = STANDARD_NO_PAD.decode(text.trim_end_matches('='));
                FileSource::Inline(decoded.map_err(|_| refuse("its inline content is not base64"))?)
            }
            (None, Some(digest)) => FileSource::Digest(digest),
            (None, None) => return Err(refuse("it has neither content nor a digest")),
        };
        Ok((self.path, source))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn parse(change: impl FnOnce(&mut Value)) -> Result<Application> {
        let trigger =
            |route: &str| json!({"trigger_type": "http", "trigger_config": {"component": "a", "route": route}});
        let mut lock = json!({"spin_lock_version": 1, "triggers": [trigger("/api/..."), trigger("/")],
            "components": [{"id": "a", "source": {"digest": Digest::of(b"a")}}]});
        change(&mut lock);
        Application::parse(lock.to_string().as_bytes())
    }

    #[test]
    fn routes_begin_with_the_base() {
        let routes = |base: &str| {
            let application = parse(|lock| lock["metadata"] = json!({"triggers": {"http": {"base": base}}}));
            application.unwrap().components.remove(0).settings.routes
        };
        assert_eq!(routes("/"), ["/api/...", "/"]);
        assert_eq!(routes("/shop/"), ["/shop/api/...", "/shop"]);
    }

    #[test]
    fn a_private_route_has_no_path() {
        let application = parse(|lock| {
            lock["triggers"][1]["trigger_config"]["route"] = json!({"private": true});
            lock["components"][0]["host_requirements"] = json!({"local_service_chaining": "required"});
        });
        assert_eq!(application.unwrap().components[0].settings.routes, ["/api/...", ""]);
    }

    #[test]
    fn composed_middleware_needs_nothing() {
        parse(|lock| lock["components"][0]["host_requirements"] = json!({"middleware": "required"})).unwrap();
    }

    #[test]
    fn a_redis_trigger_has_its_own_address_or_that_of_the_application() {
        let trigger = |address: Value| json!({"trigger_type": "redis", "trigger_config": {"component": "a", "channel": "c", "address": address}});
        let application = parse(|lock| {
            lock["metadata"] = json!({"triggers": {"redis": {"address": "all"}}});
            lock["triggers"] = json!([trigger(json!("own")), trigger(Value::Null)]);
        });
        let expected = ["own", "all"].map(|address| (address.to_owned(), "c".to_owned()));
        assert_eq!(application.unwrap().components[0].settings.subscriptions, expected);
    }

    #[test]
    fn what_nodes_lack_is_named() {
        let file = |path: &str| json!([{"path": path, "inline": ""}]);
        let (trigger, config, component) = ("/triggers/0", "/triggers/0/trigger_config", "/components/0");
        for (at, field, value, words) in [
            ("", "spin_lock_version", json!(2), "version 2"),
            ("", "must_understand", json!(["wings"]), "\"wings\""),
            ("", "triggers", json!([]), "no trigger"),
            (trigger, "trigger_type", json!("cron"), "trigger \"cron\""),
            (trigger, "trigger_type", json!("redis"), "its channel"),
            (config, "executor", json!({"type": "wagi"}), "executor \"wagi\""),
            (config, "route", json!({"private": false}), "lacks its component or"),
            (config, "static_response", json!({}), "static_response"),
            (config, "component", json!("b"), "\"b\", which is not"),
            (
                component,
                "trigger_dependencies",
                json!({"middleware": []}),
                "uncomposed",
            ),
            (component, "dependencies", json!({"x:y/z": {}}), "\"x:y/z\""),
            (component, "host_requirements", json!({"x": "required"}), "\"x\""),
            (component, "files", file("a/../../b"), "relative path"),
            (component, "files", file("/b"), "relative path"),
            (component, "files", file(""), "relative path"),
        ] {
            let error = parse(|lock| lock.pointer_mut(at).unwrap()[field] = value).unwrap_err();
            assert!(error.to_string().contains(words), "{field}: {error}");
        }
        assert!(parse(|lock| lock["host_requirements"] = json!({"x": "optional"})).is_ok());
    }
}
