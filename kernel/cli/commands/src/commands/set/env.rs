//! `set env`.
use super::{
    Selected, changed_containers, containers, matches, merge, split,
    variables::{Changes, by_name, shown},
};
use crate::{commands::write_args::WriteArgs, targets};
use anyhow::{Context, Result, bail};
use clap::Args;
use sampan_api::views::{ConfigMap, Container, EnvVar, EnvVarSource};
use sampan_manifests::{doc::Doc, manifest::MAX_BYTES};
use sampan_output::terminal;
use sampan_session::{Session, failure::ErrorTracker};
use serde_json::{Value, json};
use std::{collections::HashSet, io::Read};

const EXAMPLES: &str = "Examples:
  sampan set env deploy/web MODE=fast DEBUG-          # sets MODE, removes DEBUG
  sampan set env deploy/web --from=configmap/settings --prefix=APP_
  sampan set env deploy/web --from=secret/login --keys=user,password -c=web
  sampan set env deploy/web --list
  grep -v PASSWORD .env | sampan set env deploy/web -e -";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct EnvArgs {
    /// Resources as TYPE NAME… or TYPE/NAME…, then KEY=VALUE to set and KEY- to remove
    #[arg(value_name = "TYPE[/NAME] KEY=VALUE")]
    args: Vec<String>,
    #[command(flatten)]
    selected: Selected,
    #[command(flatten)]
    source: EnvSource,
    /// Names of the containers to change; * stands for any text
    #[arg(short = 'c', long, value_name = "PATTERN", default_value = "*")]
    containers: String,
    /// Allow existing values to be overwritten
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = true, default_missing_value = "true", action = clap::ArgAction::Set)]
    overwrite: bool,
    /// Print the resulting variables without changing the resource
    #[arg(long, conflicts_with = "output")]
    list: bool,
    #[command(flatten)]
    write_flags: WriteArgs,
}

#[derive(Clone, Debug, Default, Args)]
struct EnvSource {
    /// Variable to set; - reads KEY=VALUE lines from stdin
    #[arg(short = 'e', long, value_name = "KEY=VALUE")]
    env: Vec<String>,
    /// Config map or secret whose keys become variables
    #[arg(long, value_name = "TYPE/NAME")]
    from: Option<String>,
    /// Keys to use of the config map or secret [default: all]
    #[arg(long, value_delimiter = ',', requires = "from")]
    keys: Vec<String>,
    /// Text before the names of the variables to set
    #[arg(long, default_value = "", hide_default_value = true)]
    prefix: String,
}

pub async fn run(args: EnvArgs, session: &Session) -> Result<()> {
    let (names, mut words) = split(args.args);
    for word in &args.source.env {
        match word.as_str() {
            "-" => words.extend(lines(std::io::stdin().lock())?),
            _ => words.push(word.clone()),
        }
    }

    let mut changes = Changes::parse(&words)?;
    if let Some(from) = &args.source.from {
        changes.set.extend(args.source.variables(from, session).await?);
    }
    for variable in &mut changes.set {
        variable[EnvVar::NAME] = format!("{}{}", args.source.prefix, EnvVar::new(variable).name()).into();
    }
    changes.leave_out_removed();
    if changes.is_empty() && !args.list {
        bail!("at least one change is required: KEY=VALUE, KEY- or --from=configmap/NAME");
    }

    let mut errors = ErrorTracker::default();
    for doc in args.selected.objects(names, session, &mut errors).await? {
        let done = if args.list {
            print_variables(&doc, &args.containers, &changes)
        } else {
            change(
                &doc,
                &args.containers,
                &changes,
                args.overwrite,
                &args.write_flags,
                session,
            )
            .await
        };
        errors.note(done);
    }
    errors.finish()
}

/// Reads the KEY=VALUE lines of a text. Other lines are comments.
fn lines(input: impl Read) -> Result<Vec<String>> {
    let mut text = String::new();
    input
        .take(MAX_BYTES as u64)
        .read_to_string(&mut text)
        .context("cannot read variables from stdin")?;
    let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    Ok(lines.filter(|line| line.contains('=')).map(str::to_owned).collect())
}

impl EnvSource {
    /// Returns variables that refer to the keys of a ConfigMap or a Secret.
    async fn variables(&self, from: &str, session: &Session) -> Result<Vec<Value>> {
        let targets = targets::parse(&[from.to_owned()])?;
        let [targets::Target { kind, name: Some(name) }] = targets.as_slice() else {
            bail!("cannot read \"{from}\": expected configmap/NAME or secret/NAME");
        };
        let source = session.get(&targets::key(kind, &session.namespace, name)).await?;
        self.references(&source)
    }

    fn references(&self, source: &Doc) -> Result<Vec<Value>> {
        let reference = match source.kind.kind {
            "ConfigMap" => EnvVarSource::CONFIG_MAP_KEY_REF.name,
            "Secret" => EnvVarSource::SECRET_KEY_REF.name,
            _ => bail!(
                "cannot take variables from {}: only from config maps and secrets",
                source.full_name()
            ),
        };

        // A Secret has its data in the same place.
        let data = ConfigMap::new(&source.value).data();
        if let Some(missing) = self.keys.iter().find(|key| !data.contains_key(key)) {
            bail!("{} has no key \"{missing}\"", source.full_name());
        }

        let wanted: HashSet<&str> = self.keys.iter().map(String::as_str).collect();
        let keys = data.keys().filter(|key| wanted.is_empty() || wanted.contains(*key));
        let variable = |key: &str| {
            let value = json!({reference: {"name": source.name(), "key": key}});
            json!({"name": variable_name(key), "valueFrom": value})
        };
        Ok(keys.map(variable).collect())
    }
}

/// Returns the name of a key's variable, as kubectl makes it: `site.conf` becomes `SITE_CONF`.
fn variable_name(key: &str) -> String {
    let plain = |c: char| {
        if c.is_ascii_alphanumeric() {
            c.to_ascii_uppercase()
        } else {
            '_'
        }
    };
    key.chars().map(plain).collect()
}

async fn change(
    doc: &Doc,
    pattern: &str,
    changes: &Changes,
    overwrite: bool,
    write_flags: &WriteArgs,
    session: &Session,
) -> Result<()> {
    let set = by_name(&changes.set);
    let mut changed = Vec::new();
    for (field, container) in selected(doc, pattern)? {
        let env = container.env();
        let differs = |old: &EnvVar<'_>| set.get(old.name()).is_some_and(|new| *new != old.json());
        if let Some(old) = env.iter().find(differs).filter(|_| !overwrite) {
            bail!(
                "'{}' already has a value ({}), and --overwrite is false",
                old.name(),
                old.value()
            );
        }

        let patch = changes.patch(env.as_slice());
        if !patch.is_empty() {
            // Without an order, new variables would come first, and could not refer to the others.
            let applied = changes.applied(env.as_slice());
            let order = Vec::from_iter(applied.iter().map(|one| json!({"name": EnvVar::new(one).name()})));
            changed.push((
                field,
                json!({"name": container.name(), "env": patch, "$setElementOrder/env": order}),
            ));
        }
    }

    if changed.is_empty() {
        return Ok(());
    }
    merge(doc, changed_containers(changed), "env updated", write_flags, session).await
}

/// Returns the containers whose names match. Warns if there are none.
fn selected<'a>(doc: &'a Doc, pattern: &str) -> Result<Vec<(&'static str, Container<'a>)>> {
    let mut found = containers(doc)?;
    found.retain(|(_, container)| matches(pattern, container.name()));
    if found.is_empty() {
        terminal::warn(&format!("{} has no container named \"{pattern}\"", doc.full_name()));
    }
    Ok(found)
}

fn print_variables(doc: &Doc, pattern: &str, changes: &Changes) -> Result<()> {
    for (_, container) in selected(doc, pattern)? {
        println!("# {} {}, container {}", doc.kind.kind, doc.name(), container.name());
        let env = changes.applied(container.env().as_slice());
        for variable in env {
            println!("{}", terminal::printable(&shown(&variable)));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_become_names_of_variables() {
        let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "m"},
            "data": {"site.conf": "a", "mode": "b"}});
        let map = Doc::new(map).unwrap();
        let of = |keys: &[&str]| {
            let source = EnvSource {
                keys: keys.iter().map(|key| (*key).to_owned()).collect(),
                ..EnvSource::default()
            };
            source.references(&map)
        };
        assert_eq!(
            of(&["site.conf"]).unwrap(),
            [json!({"name": "SITE_CONF", "valueFrom": {"configMapKeyRef": {"name": "m", "key": "site.conf"}}})]
        );
        assert_eq!(of(&[]).unwrap().len(), 2);
        assert!(of(&["none"]).unwrap_err().to_string().contains("no key \"none\""));
    }

    #[test]
    fn stdin_has_comments() {
        let text = "# a comment\nA=b#c\n\nno variable\nD=\n";
        assert_eq!(lines(text.as_bytes()).unwrap(), ["A=b#c", "D="]);
    }
}
