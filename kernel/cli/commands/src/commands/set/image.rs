//! `set image`.
use super::{Selected, changed_containers, containers, merge, split};
use crate::commands::write_args::WriteArgs;
use anyhow::{Result, bail};
use clap::Args;
use sampan_api::views::Container;
use sampan_manifests::doc::Doc;
use sampan_session::{Session, failure::ErrorTracker};
use serde_json::{Value, json};

const EXAMPLES: &str = "Examples:
  sampan set image deploy/web web=web:2 proxy=proxy:7
  sampan set image deploy/web '*=web:2'          # all containers
  sampan set image deployments --all web=web:2";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct ImageArgs {
    /// Resources as TYPE NAME… or TYPE/NAME…, then the images of containers
    #[arg(value_name = "TYPE[/NAME] CONTAINER=IMAGE")]
    args: Vec<String>,
    #[command(flatten)]
    selected: Selected,
    #[command(flatten)]
    write_flags: WriteArgs,
}

pub async fn run(args: ImageArgs, session: &Session) -> Result<()> {
    let (names, changes) = split(args.args);
    let images = images(&changes)?;
    let mut errors = ErrorTracker::default();
    for doc in args.selected.objects(names, session, &mut errors).await? {
        errors.note(set(&doc, &images, &args.write_flags, session).await);
    }
    errors.finish()
}

async fn set(doc: &Doc, images: &[(&str, &str)], write_flags: &WriteArgs, session: &Session) -> Result<()> {
    merge(doc, change(doc, images)?, "image updated", write_flags, session).await
}

/// Reads CONTAINER=IMAGE.
fn images(changes: &[String]) -> Result<Vec<(&str, &str)>> {
    let mut images: Vec<(&str, &str)> = Vec::new();
    for change in changes {
        match change.split_once('=') {
            Some((name, image)) if !name.is_empty() && !image.is_empty() => images.push((name, image)),
            _ => bail!("cannot read \"{change}\": expected CONTAINER=IMAGE"),
        }
    }
    match images.as_slice() {
        [] => bail!("at least one image is required: CONTAINER=IMAGE"),
        [_, _, ..] if images.iter().any(|(name, _)| *name == "*") => {
            bail!("\"*\" stands for all containers: it cannot be combined with others")
        }
        _ => Ok(images),
    }
}

/// Returns the change of the pod spec.
fn change(doc: &Doc, images: &[(&str, &str)]) -> Result<Value> {
    let containers = containers(doc)?;
    let mut changes = Vec::new();
    for (name, image) in images {
        let before = changes.len();
        let named = containers
            .iter()
            .filter(|(_, container)| *name == "*" || container.name() == *name);
        changes.extend(named.map(|(field, container)| (*field, json!({"name": container.name(), "image": image}))));
        if changes.len() == before {
            bail!("{} has no container named \"{name}\"", doc.full_name());
        }
    }

    // The order in the patch becomes that of the containers.
    changes.sort_by_key(|(_, change)| {
        containers
            .iter()
            .position(|(_, known)| known.name() == Container::new(change).name())
    });
    Ok(changed_containers(changes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_are_set_by_the_names_of_containers() {
        let doc = Doc::new(
            json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": {
            "containers": [{"name": "a", "image": "a:1"}, {"name": "b", "image": "b:1"}],
            "initContainers": [{"name": "c", "image": "c:1"}]}}),
        );
        let doc = doc.unwrap();
        assert_eq!(
            change(&doc, &[("b", "b:2"), ("c", "c:2")]).unwrap(),
            json!({"containers": [{"name": "b", "image": "b:2"}], "initContainers": [{"name": "c", "image": "c:2"}]})
        );
        let all = change(&doc, &[("*", "x")]).unwrap();
        assert_eq!(all["containers"].as_array().unwrap().len(), 2);
        let error = change(&doc, &[("d", "x")]).unwrap_err().to_string();
        assert_eq!(error, "pod/web has no container named \"d\"");
    }

    #[test]
    fn malformed_images_are_refused() {
        for wrong in [&[] as &[&str], &["a="], &["=b"], &["a-"], &["*=a", "b=c"]] {
            let changes: Vec<String> = wrong.iter().map(|change| (*change).to_owned()).collect();
            assert!(images(&changes).is_err(), "{changes:?}");
        }
    }
}
