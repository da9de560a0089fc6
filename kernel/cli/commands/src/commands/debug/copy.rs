//! `debug --copy-to`: a copy of a pod that no controller owns, no Service selects and no probe restarts.
use super::{DebugArgs, push, remove};
use crate::{
    commands::{attach::pair, run},
    remote::pods,
};
use anyhow::{Result, bail};
use clap::Args;
use sampan_manifests::doc::Doc;
use sampan_session::Session;
use serde_json::{Value, json};

#[derive(Debug, Args)]
#[group(requires = "copy_to")]
pub struct CopyArgs {
    /// Create a copy of the pod with this name
    #[arg(long, value_name = "NAME")]
    pub copy_to: Option<String>,
    /// Delete the original pod
    #[arg(long)]
    replace: bool,
    /// Run the copy on the node of the original
    #[arg(long)]
    same_node: bool,
    /// Images of the copy's containers, comma separated; * stands for all
    #[arg(long, value_name = "CONTAINER=IMAGE", value_delimiter = ',', value_parser = pair)]
    set_image: Vec<(String, String)>,
    /// Let the copy's containers see each other's processes [default: true]
    #[arg(long, num_args = 0..=1, default_missing_value = "true", require_equals = true)]
    share_processes: Option<bool>,
    /// Copy the init containers [default: true]
    #[arg(long, num_args = 0..=1, default_missing_value = "true", require_equals = true)]
    keep_init_containers: Option<bool>,
    /// Copy the labels
    #[arg(long)]
    keep_labels: bool,
    /// Copy the annotations
    #[arg(long)]
    keep_annotations: bool,
    /// Copy the liveness probes
    #[arg(long)]
    keep_liveness: bool,
    /// Copy the readiness probes
    #[arg(long)]
    keep_readiness: bool,
    /// Copy the startup probes
    #[arg(long)]
    keep_startup: bool,
}

/// Creates the copy, and returns it and the name of its debug container, which is empty if it has none.
pub async fn create(args: &DebugArgs, original: &Doc, name: &str, session: &Session) -> Result<(Doc, String)> {
    if args.image.is_none() && args.copy.set_image.is_empty() && args.command.is_empty() {
        bail!("you must specify --image, --set-image or command arguments");
    }
    let mut pod = args.copy.manifest(original, name)?;
    let container = if args.image.is_some() || args.container.is_some() {
        debug_container(args, &mut pod["spec"])?
    } else if args.command.is_empty() && !args.new.attaches() {
        String::new()
    } else {
        bail!("you must specify an existing container (-c) or a new image (--image) for a command or to attach");
    };
    let copy = run::create_one(&pod, false, session).await?;
    if args.copy.replace {
        run::delete(original, session).await?;
    }
    Ok((copy, container))
}

/// Changes or adds the debug container, and returns its name.
fn debug_container(args: &DebugArgs, spec: &mut Value) -> Result<String> {
    let name = args.container_name();
    if !containers(spec).any(|container| container["name"] == name) {
        if args.image.is_none() {
            bail!("the pod has no container {name}: you must specify --image to create it");
        }
        push(&mut spec["containers"], json!({"name": name}));
    }
    for container in containers(spec).filter(|container| container["name"] == name) {
        args.profile.apply_in_pod(container);
        args.configure(container)?;
    }
    Ok(name)
}

fn containers(spec: &mut Value) -> impl Iterator<Item = &mut Value> {
    let fields = spec.as_object_mut().into_iter().flatten();
    let lists = fields.filter(|(name, _)| matches!(name.as_str(), "containers" | "initContainers"));
    lists.filter_map(|(_, list)| list.as_array_mut()).flatten()
}

impl CopyArgs {
    fn manifest(&self, original: &Doc, name: &str) -> Result<Value> {
        let mut metadata = json!({"name": name, "namespace": original.namespace()});
        for (field, is_kept) in [("labels", self.keep_labels), ("annotations", self.keep_annotations)] {
            if let Some(value) = original.at("/metadata").get(field).filter(|_| is_kept) {
                metadata[field] = value.clone();
            }
        }
        let mut spec = original.at("/spec").clone();
        let init = self.keep_init_containers != Some(false);
        keep(
            &mut spec,
            [
                ("ephemeralContainers", false),
                ("nodeName", self.same_node),
                ("initContainers", init),
            ],
        );
        let shares = self.share_processes.or(spec["shareProcessNamespace"].as_bool());
        spec["shareProcessNamespace"] = shares.unwrap_or(spec["hostPID"] != true).into();
        for (name, _) in self.set_image.iter().filter(|(name, _)| name != "*") {
            pods::container(original, Some(name), true)?;
        }
        for container in spec["containers"].as_array_mut().into_iter().flatten() {
            keep(
                container,
                [
                    ("livenessProbe", self.keep_liveness),
                    ("readinessProbe", self.keep_readiness),
                    ("startupProbe", self.keep_startup),
                ],
            );
            if let Some((_, image)) = self.set_image.iter().find(|(name, _)| name == "*") {
                container["image"] = json!(image);
            }
        }
        for container in containers(&mut spec) {
            if let Some((_, image)) = self.set_image.iter().find(|(name, _)| container["name"] == *name) {
                container["image"] = json!(image);
            }
        }
        Ok(json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}))
    }
}

/// Removes those of the fields that are not to be kept.
fn keep(value: &mut Value, fields: [(&str, bool); 3]) {
    for (field, _) in fields.into_iter().filter(|(_, is_kept)| !is_kept) {
        remove(value, field);
    }
}
