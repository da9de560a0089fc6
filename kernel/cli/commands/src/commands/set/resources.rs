//! `set resources`.
use super::{Selected, changed_containers, containers, matches, merge};
use crate::{commands::write_args::WriteArgs, targets};
use anyhow::{Result, bail};
use clap::Args;
use sampan_api::views::ResourceRequirements;
use sampan_manifests::doc::Doc;
use sampan_session::{Session, failure::ErrorTracker};
use serde_json::{Value, json};

const EXAMPLES: &str = "Examples:
  sampan set resources deploy/web --limits=cpu=500m,memory=256Mi --requests=cpu=100m
  sampan set resources deploy/web -c=proxy --limits=memory=64Mi";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct ResourcesArgs {
    /// Resources as TYPE, TYPE NAME… or TYPE/NAME…
    #[arg(value_name = "TYPE[/NAME]")]
    args: Vec<String>,
    #[command(flatten)]
    selected: Selected,
    #[command(flatten)]
    change: Change,
    #[command(flatten)]
    write_flags: WriteArgs,
}

#[derive(Clone, Debug, Default, Args)]
struct Change {
    /// Names of the containers to change; * stands for any text
    #[arg(short = 'c', long, value_name = "PATTERN", default_value = "*")]
    containers: String,
    /// Maximum resources of each container, as in cpu=500m,memory=256Mi
    #[arg(long, value_name = "RESOURCES")]
    limits: Option<String>,
    /// Resources to reserve for each container on its node, as in cpu=100m
    #[arg(long, value_name = "RESOURCES")]
    requests: Option<String>,
}

pub async fn run(args: ResourcesArgs, session: &Session) -> Result<()> {
    let resources = args.change.resources()?;
    let mut errors = ErrorTracker::default();
    for doc in args.selected.objects(args.args, session, &mut errors).await? {
        errors.note(set(&doc, &args.change, &resources, &args.write_flags, session).await);
    }
    errors.finish()
}

async fn set(doc: &Doc, change: &Change, resources: &Value, write_flags: &WriteArgs, session: &Session) -> Result<()> {
    let spec = change.of(doc, resources)?;
    merge(doc, spec, "resource requirements updated", write_flags, session).await
}

impl Change {
    /// Returns the field `resources` of the containers.
    fn resources(&self) -> Result<Value> {
        let mut resources = json!({});
        for (field, text) in [
            (ResourceRequirements::LIMITS, &self.limits),
            (ResourceRequirements::REQUESTS, &self.requests),
        ] {
            if let Some(text) = text {
                resources[field] = targets::pairs(text)?.into();
            }
        }
        if resources == json!({}) {
            bail!("must specify --limits or --requests");
        }
        Ok(resources)
    }

    /// Returns the change of an object's pod spec.
    fn of(&self, doc: &Doc, resources: &Value) -> Result<Value> {
        let containers = containers(doc)?.into_iter();
        let named = containers.filter(|(_, container)| matches(&self.containers, container.name()));
        let changed =
            named.map(|(field, container)| (field, json!({"name": container.name(), "resources": resources})));
        let changed: Vec<_> = changed.collect();
        if changed.is_empty() {
            bail!("{} has no container named \"{}\"", doc.full_name(), self.containers);
        }
        Ok(changed_containers(changed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_and_limits_are_set_where_they_are_named() {
        let doc = Doc::new(json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"},
            "spec": {"containers": [{"name": "web"}, {"name": "proxy"}]}}));
        let doc = doc.unwrap();
        let change = Change {
            containers: "pro*".into(),
            limits: Some("cpu=500m,memory=64Mi".into()),
            requests: None,
        };
        let resources = change.resources().unwrap();
        assert_eq!(
            change.of(&doc, &resources).unwrap(),
            json!({"containers": [{"name": "proxy", "resources": {"limits": {"cpu": "500m", "memory": "64Mi"}}}]})
        );
        let none = Change {
            containers: "x".into(),
            ..Change::default()
        };
        assert!(
            none.of(&doc, &resources)
                .unwrap_err()
                .to_string()
                .contains("no container named \"x\"")
        );
        assert!(none.resources().unwrap_err().to_string().contains("--limits"));
    }
}
