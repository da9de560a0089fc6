//! Stored configurations of built-in plugins. A newer plugin may refuse a key that the older one ignored, but must go on
//! deciding after the upgrade: so this removes such keys.
use sampan_api::{ApiError, plugin::BuiltinPlugin};
use sampan_sandbox::{LoadError, PluginEngine};
use serde_json::{Map, Value, json};
use std::sync::Arc;

/// Maximum length of a removed value in a message, in characters.
const MAX_VALUE: usize = 200;

/// How a stored configuration must change for a newer plugin.
#[derive(Debug, PartialEq)]
pub struct Correction {
    /// A merge patch of the configuration.
    pub patch: Value,
    /// Names the removed values, each with the plugin's reason.
    pub message: String,
}

/// Tests a stored configuration with the plugin of this build. `None` if it has no unknown keys. Compiles the plugin if
/// necessary.
///
/// # Errors
/// `Unavailable` if the plugin could not be compiled now.
pub fn correct(
    engine: &Arc<PluginEngine>,
    builtin: &BuiltinPlugin,
    config: &Value,
) -> Result<Option<Correction>, ApiError> {
    let mut known = config.clone();
    let mut patch = Map::new();
    let mut removed = Vec::new();
    loop {
        let limits = engine.limits(builtin.world);
        let reason = match engine.load(builtin.world, builtin.bytes, &known, limits) {
            Err(LoadError::Configuration { reason }) => reason,
            Err(error) if error.passes() => return Err(ApiError::unavailable(error.to_string())),
            _ => break,
        };

        let value = match known.as_object_mut() {
            Some(fields) => {
                // The message of the SDK's `check_keys`. A wrong value of a known key is for the operator to correct.
                let is_named = |key: &&String| reason.starts_with(&format!("unknown key \"{key}\""));
                let Some(key) = fields.keys().find(is_named).cloned() else {
                    break;
                };
                patch.insert(key.clone(), Value::Null);
                fields.remove(&key).unwrap_or_default()
            }
            // The older plugin found no key in it.
            None => std::mem::replace(&mut known, json!({})),
        };
        let value: String = value.to_string().chars().take(MAX_VALUE).collect();
        removed.push(format!("{reason} (its value was {value})"));
    }

    if removed.is_empty() {
        return Ok(None);
    }

    let message = format!(
        "an upgrade removed from the configuration what the plugin now refuses: {}",
        removed.join("; ")
    );
    let patch = Value::Object(patch);
    Ok(Some(Correction { patch, message }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_keys_are_removed_and_the_others_stay() {
        let cache = Some(harness::paths::cache().join("wasm"));
        let worlds = [sampan_node_plugins::WORLDS, &[sampan_worlds::admission::CONTRACT]].concat();
        let engine = PluginEngine::compiled_by(Default::default(), cache, &worlds).unwrap();
        let corrected = |name: &'static str, config: Value| {
            let builtin = sampan_builtin::declared(name).unwrap();
            correct(&engine, &builtin, &config).unwrap()
        };
        let config = json!({"nodeEvictionRate": 1, "nodeEvictionRat": 20, "evictionSeconds": 10, "x": {}});
        let found = corrected("node-lifecycle", config).unwrap();
        assert_eq!(
            found.patch,
            json!({"nodeEvictionRat": null, "evictionSeconds": null, "x": null})
        );
        let words = "unknown key \"nodeEvictionRat\": did you mean \"nodeEvictionRate\"? (its value was 20)";
        assert!(found.message.contains(words), "{}", found.message);
        assert_eq!(corrected("load-balancer", json!([7])).unwrap().patch, json!({}));
        assert_eq!(corrected("service", json!({"x": 1})).unwrap().patch, json!({"x": null}));
        // Correct ones, and wrong values.
        for config in [json!({}), json!({"pool": ["192.0.2.0/28"]}), json!({"pool": 7})] {
            assert_eq!(corrected("load-balancer", config), None);
        }
    }
}
