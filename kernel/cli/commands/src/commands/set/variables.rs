//! Changes of environment variables: read from the command line, made in a container's list, and sent as a patch.
use anyhow::{Result, bail};
use sampan_api::views::EnvVar;
use serde_json::{Map, Value, json};
use std::collections::{BTreeSet, HashMap, HashSet};

/// Changes of the environment.
#[derive(Debug, Default)]
pub struct Changes {
    /// Items of `env`, as in a manifest.
    pub set: Vec<Value>,
    pub remove: BTreeSet<String>,
}

impl Changes {
    /// Reads KEY=VALUE, which sets a variable, and KEY-, which removes one.
    ///
    /// # Errors
    /// If a word is neither, or a variable is both set and removed.
    pub fn parse(words: &[String]) -> Result<Self> {
        let mut changes = Changes::default();
        for word in words {
            match (word.split_once('='), word.strip_suffix('-')) {
                (Some((name, value)), _) if !name.is_empty() => {
                    changes.set.push(json!({"name": name, "value": value}));
                }
                (None, Some(name)) if !name.is_empty() => {
                    changes.remove.insert(name.to_owned());
                }
                _ => bail!("cannot read \"{word}\": expected KEY=VALUE to set or KEY- to remove"),
            }
        }
        let set = by_name(&changes.set);
        if let Some(name) = changes.remove.iter().find(|name| set.contains_key(name.as_str())) {
            bail!("cannot both set and remove {name}");
        }
        Ok(changes)
    }

    pub fn is_empty(&self) -> bool {
        self.set.is_empty() && self.remove.is_empty()
    }

    /// Leaves out the variables that are also removed: `--from=configmap/settings DEBUG-` sets all but one.
    pub fn leave_out_removed(&mut self) {
        self.set.retain(|variable| !has_name(variable, &self.remove));
    }

    /// Returns the variables of a container with the changes.
    pub fn applied(&self, env: &[Value]) -> Vec<Value> {
        let set = by_name(&self.set);
        let kept = Vec::from_iter(env.iter().filter(|old| !has_name(old, &self.remove)));
        let mut names: HashSet<&str> = kept.iter().map(|old| name_of(old)).collect();
        let added = self.set.iter().filter(|new| names.insert(name_of(new)));
        let all = kept.into_iter().chain(added);
        all.map(|variable| set.get(name_of(variable)).copied().unwrap_or(variable).clone())
            .collect()
    }

    /// Returns the strategic merge patch of a container's variables. It is empty if nothing changes.
    pub fn patch(&self, env: &[Value]) -> Vec<Value> {
        let before = by_name(env.iter().rev());
        let mut patch = Vec::new();
        for new in self.applied(env) {
            match before.get(name_of(&new)).copied() {
                None => patch.push(new),
                Some(old) if *old == new => {}
                Some(old) => patch.push(difference(old, &new)),
            }
        }
        let gone = env.iter().filter(|old| has_name(old, &self.remove));
        patch.extend(gone.map(|old| json!({"name": name_of(old), "$patch": "delete"})));
        patch
    }
}

/// Returns variables by their names. Of several with one name, the last counts.
pub fn by_name<'a>(variables: impl IntoIterator<Item = &'a Value>) -> HashMap<&'a str, &'a Value> {
    variables
        .into_iter()
        .map(|variable| (name_of(variable), variable))
        .collect()
}

fn name_of(variable: &Value) -> &str {
    EnvVar::new(variable).name()
}

/// Reports whether a variable has one of these names.
fn has_name(variable: &Value, names: &BTreeSet<String>) -> bool {
    names.contains(name_of(variable))
}

/// Returns the merge patch that turns one value into another.
fn difference(old: &Value, new: &Value) -> Value {
    let (Some(before), Some(after)) = (old.as_object(), new.as_object()) else {
        return new.clone();
    };
    let mut patch: Map<String, Value> = after
        .iter()
        .map(|(key, new)| (key.clone(), difference(&old[key], new)))
        .collect();
    let gone = before.keys().filter(|key| !after.contains_key(*key));
    patch.extend(gone.map(|key| (key.clone(), Value::Null)));
    Value::Object(patch)
}

/// Formats a variable: as KEY=VALUE, or as a comment that says where its value comes from.
pub fn shown(variable: &Value) -> String {
    let variable = EnvVar::new(variable);
    let name = variable.name();
    let from = variable.value_from();
    if from.json().as_object().is_none_or(Map::is_empty) {
        return format!("{name}={}", variable.value());
    }

    let map = from.config_map_key_ref();
    let secret = from.secret_key_ref();
    let source = if map.is_set() {
        format!("configmap {}, key {}", map.name(), map.key())
    } else if secret.is_set() {
        format!("secret {}, key {}", secret.name(), secret.key())
    } else if from.field_ref().is_set() {
        format!("field path {}", from.field_ref().field_path())
    } else {
        format!("resource field {}", from.resource_field_ref().resource())
    };
    format!("# {name} from {source}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changes(words: &str) -> Result<Changes> {
        let words: Vec<String> = words.split(' ').map(str::to_owned).collect();
        Changes::parse(&words)
    }

    #[test]
    fn variables_are_set_and_removed() {
        let secret = json!({"name": "C", "valueFrom": {"secretKeyRef": {"name": "s", "key": "k", "optional": true}}});
        let env = [
            json!({"name": "A", "value": "1"}),
            json!({"name": "B", "value": "2"}),
            secret,
        ];
        let mut changes = changes("A=1 C=3 B- D=x=y").unwrap();
        let shown_lines: Vec<String> = changes.applied(&env).iter().map(shown).collect();
        assert_eq!(shown_lines, ["A=1", "C=3", "D=x=y"]);
        assert_eq!(
            changes.patch(&env),
            [
                json!({"name": "C", "value": "3", "valueFrom": null}),
                json!({"name": "D", "value": "x=y"}),
                json!({"name": "B", "$patch": "delete"}),
            ]
        );
        // The patch removes the fields that only the old reference has.
        changes.set = vec![json!({"name": "C", "valueFrom": {"secretKeyRef": {"name": "t", "key": "k"}}})];
        assert_eq!(
            changes.patch(&env)[0],
            json!({"name": "C", "valueFrom": {"secretKeyRef": {"name": "t", "key": "k", "optional": null}}})
        );
        assert_eq!(shown(&env[2]), "# C from secret s, key k");
    }

    #[test]
    fn a_variable_that_is_set_twice_has_its_first_place_and_its_last_value() {
        let applied = changes("A=1 B=2 A=3").unwrap().applied(&[]);
        assert_eq!(Vec::from_iter(applied.iter().map(shown)), ["A=3", "B=2"]);
    }

    #[test]
    fn a_variable_of_a_source_can_be_left_out() {
        let mut changes = changes("B-").unwrap();
        changes.set = vec![json!({"name": "A", "value": "1"}), json!({"name": "B", "value": "2"})];
        changes.leave_out_removed();
        assert_eq!(changes.patch(&[]), [json!({"name": "A", "value": "1"})]);
    }

    #[test]
    fn invalid_assignments_are_refused() {
        for wrong in ["A", "=1", "-", "A=1 A-"] {
            assert!(changes(wrong).is_err(), "{wrong}");
        }
    }
}
