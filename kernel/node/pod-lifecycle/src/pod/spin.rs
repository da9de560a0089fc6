//! The routes of a Spin application, with the values that a container's environment gives to its variables.
use super::{ConfigError, digest_of};
use sampan_api::allowed_hosts::AllowedHost;
use sampan_images::PreparedComponent;
use sampan_wasm::{Mount, Route, Subscription};
use std::collections::BTreeMap;

/// Prefix of the environment variables that set an application's variables, whose names follow in upper case.
pub const VARIABLE_PREFIX: &str = "SPIN_VARIABLE_";
/// Limit in bytes of the settings of all routes together. Templates and routes can repeat a value many times.
const MAX_BYTES: usize = 2 << 20;

/// Returns a route for each trigger. `defaults` has the application's variables, `environment` the container's.
///
/// # Errors
/// If a required variable is not set, or a template is invalid. The message has no value of a variable.
pub fn routes(
    defaults: &BTreeMap<String, Option<String>>,
    components: &[PreparedComponent],
    environment: &BTreeMap<String, String>,
) -> Result<Vec<Route>, ConfigError> {
    let values = values(defaults, environment)?;
    let mut routes = Vec::new();
    let mut left = MAX_BYTES;
    for component in components {
        let settings = &component.settings;
        let failed = |reason: String| {
            ConfigError::config(format!("component {:?} of the Spin application: {reason}", settings.id))
        };
        for path in &settings.routes {
            routes.push(route(component, path, &values, &mut left).map_err(failed)?);
        }
        for (address, channel) in &settings.subscriptions {
            let mut route = route(component, "", &values, &mut left).map_err(failed)?;
            route.subscription = Some(Subscription {
                address: expand(address, &values, &mut left).map_err(failed)?,
                channel: expand(channel, &values, &mut left).map_err(failed)?,
            });
            routes.push(route);
        }
    }
    Ok(routes)
}

/// # Errors
/// If the application has a trigger that wakes no dormant pod.
pub fn check_dormant(routes: &[Route]) -> Result<(), ConfigError> {
    match routes.iter().find(|route| route.subscription.is_some()) {
        Some(Route { id, .. }) => Err(ConfigError::config(format!(
            "the component {id:?} has a Redis trigger, whose messages a dormant pod would miss: leave out runtimeClassName"
        ))),
        None => Ok(()),
    }
}

type Values<'a> = BTreeMap<&'a str, &'a str>;

fn values<'a>(
    defaults: &'a BTreeMap<String, Option<String>>,
    environment: &'a BTreeMap<String, String>,
) -> Result<Values<'a>, ConfigError> {
    let mut values = Values::new();
    let mut missing = Vec::new();
    for (name, default) in defaults {
        let variable = format!("{VARIABLE_PREFIX}{}", name.to_ascii_uppercase());
        match environment.get(&variable).or(default.as_ref()) {
            Some(value) => values.extend([(name.as_str(), value.as_str())]),
            None => missing.push(variable),
        }
    }
    if missing.is_empty() {
        return Ok(values);
    }
    missing.truncate(16);
    Err(ConfigError::config(format!(
        "the Spin application has required variables: set {} in the container's env",
        missing.join(", ")
    )))
}

fn route(component: &PreparedComponent, path: &str, values: &Values<'_>, left: &mut usize) -> Result<Route, String> {
    let settings = &component.settings;
    let mut route = Route {
        id: spend(&settings.id, left)?.to_owned(),
        path: spend(path, left)?.to_owned(),
        module: component.module_path.clone(),
        digest: digest_of(&component.module_path),
        ..Route::default()
    };

    for (name, value) in &settings.env {
        route
            .env
            .push(format!("{}={}", spend(name, left)?, spend(value, left)?));
    }
    for name in &settings.key_value_stores {
        route.key_value_stores.push(spend(name, left)?.to_owned());
    }
    for name in &settings.databases {
        route.databases.push(spend(name, left)?.to_owned());
    }
    for (name, template) in &settings.variables {
        let name = spend(name, left)?.to_owned();
        route.config.insert(name, expand(template, values, left)?);
    }

    for template in &settings.allowed_hosts {
        let pattern = expand(template, values, left)?;
        // An empty variable stands for a host that is not used, as in Spin.
        if pattern != *template && matches!(pattern.as_str(), "" | "http://" | "https://") {
            continue;
        }
        if pattern.parse::<AllowedHost>().is_err() {
            return Err(format!(
                "{template:?} in allowed_outbound_hosts is not a pattern of hosts"
            ));
        }
        route.allowed_hosts.push(pattern);
    }

    route.mounts.extend(component.files.iter().map(|files| Mount {
        host: files.clone(),
        volume: None,
        guest: "/".to_owned(),
        readonly: true,
    }));
    Ok(route)
}

/// Takes the length of a text from the bytes that are left. An empty text counts, too.
fn spend<'a>(text: &'a str, left: &mut usize) -> Result<&'a str, String> {
    let rest = left.checked_sub(text.len() + 1);
    *left = rest.ok_or_else(|| format!("the routes' settings are larger than {} MiB", MAX_BYTES >> 20))?;
    Ok(text)
}

/// Replaces each `{{ name }}` by the variable's value.
fn expand(template: &str, values: &Values<'_>, left: &mut usize) -> Result<String, String> {
    let mut text = String::new();
    let mut rest = template;
    while let Some((before, after)) = rest.split_once("{{") {
        let (name, after) = after.split_once("}}").ok_or("a template has {{ without }}")?;
        let name = name.trim();
        let value = values.get(name);
        let value = value.ok_or_else(|| format!("a template names {name:?}, which is not a variable"))?;
        text.push_str(spend(before, left)?);
        text.push_str(spend(value, left)?);
        rest = after;
    }
    Ok(text + spend(rest, left)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(template: &str, token: Option<&str>) -> Result<Vec<Route>, ConfigError> {
        let defaults = [
            ("api_token".to_owned(), None),
            ("optional".to_owned(), Some(String::new())),
            ("host".to_owned(), Some("a.example".to_owned())),
        ];
        let mut component = PreparedComponent::default();
        component.settings.routes = vec!["/a".to_owned(), "/b/...".to_owned()];
        component.settings.variables = [("auth".to_owned(), template.to_owned())].into();
        component.settings.allowed_hosts = vec!["https://{{ host }}".to_owned(), "https://{{ optional }}".to_owned()];
        component.settings.subscriptions = vec![("redis://{{ host }}".to_owned(), "c".to_owned())];
        let environment = token.map(|token| ("SPIN_VARIABLE_API_TOKEN".to_owned(), token.to_owned()));
        routes(&defaults.into(), &[component], &environment.into_iter().collect())
    }

    #[test]
    fn variables_come_from_the_environment_or_from_defaults() {
        let routes = of("{{api_token}}@{{ host }}!", Some("{{ host }}")).unwrap();
        assert_eq!((routes.len(), routes[1].path.as_str()), (3, "/b/..."));
        assert_eq!(routes[2].subscription.as_ref().unwrap().address, "redis://a.example");
        assert!(check_dormant(&routes).is_err() && check_dormant(&routes[..2]).is_ok());
        assert_eq!(routes[1].config["auth"], "{{ host }}@a.example!");
        assert_eq!(routes[0].allowed_hosts, ["https://a.example"]);
    }

    #[test]
    fn an_application_does_not_start_without_its_values() {
        let large = "x".repeat(MAX_BYTES / 3);
        for (template, token, words) in [
            ("", None, "set SPIN_VARIABLE_API_TOKEN"),
            ("{{ other }}", Some(""), "\"other\", which is not a variable"),
            ("{{ host", Some(""), "without }}"),
            ("{{ api_token }}{{ api_token }}", Some(large.as_str()), "larger than"),
        ] {
            let error = of(template, token).err().unwrap();
            assert!(error.message.contains(words), "{error}");
        }
    }
}
