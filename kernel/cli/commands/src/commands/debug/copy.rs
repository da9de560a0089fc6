//! `debug --copy-to`: a copy of a pod that no controller owns, no Service selects and no probe restarts.
use super::{DebugArgs, push};
use crate::{
    any_object::remove_field,
    commands::{attach::pair, run},
    remote::pods,
};
use anyhow::{Result, bail};
use clap::Args;
use sampan_api::views::{Container, ObjectMeta, Pod, PodSpec};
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
        debug_container(args, &mut pod[Pod::SPEC])?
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
    if !containers(spec).any(|container| Container::new(container).name() == name) {
        if args.image.is_none() {
            bail!("the pod has no container {name}: you must specify --image to create it");
        }
        push(&mut spec[PodSpec::CONTAINERS], json!({"name": name}));
    }
    for container in containers(spec).filter(|container| Container::new(container).name() == name) {
        args.profile.apply_in_pod(container);
        args.configure(container)?;
    }
    Ok(name)
}

fn containers(spec: &mut Value) -> impl Iterator<Item = &mut Value> {
    let fields = spec.as_object_mut().into_iter().flatten();
    let lists =
        fields.filter(|(name, _)| [PodSpec::CONTAINERS.name, PodSpec::INIT_CONTAINERS.name].contains(&name.as_str()));
    lists.filter_map(|(_, list)| list.as_array_mut()).flatten()
}

impl CopyArgs {
    fn manifest(&self, original: &Doc, name: &str) -> Result<Value> {
        let old = Pod::new(&original.value);
        let mut metadata = json!({"name": name, "namespace": original.namespace()});
        for (field, is_kept) in [
            (ObjectMeta::LABELS, self.keep_labels),
            (ObjectMeta::ANNOTATIONS, self.keep_annotations),
        ] {
            if let Some(value) = old.metadata().json().get(field.name).filter(|_| is_kept) {
                metadata[field] = value.clone();
            }
        }

        let mut spec = old.spec().json().clone();
        self.remove_fields(&mut spec);

        let shares = self.share_processes.or(old.spec().share_process_namespace());
        spec[PodSpec::SHARE_PROCESS_NAMESPACE] = shares.unwrap_or(!old.spec().host_pid()).into();

        for (name, _) in self.set_image.iter().filter(|(name, _)| name != "*") {
            pods::container(original, Some(name), true)?;
        }
        self.set_images(&mut spec);

        Ok(json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}))
    }

    /// Removes the fields that the flags do not keep.
    fn remove_fields(&self, spec: &mut Value) {
        remove_field(spec, PodSpec::EPHEMERAL_CONTAINERS);
        if !self.same_node {
            remove_field(spec, PodSpec::NODE_NAME);
        }
        if self.keep_init_containers == Some(false) {
            remove_field(spec, PodSpec::INIT_CONTAINERS);
        }

        let probes = [
            (Container::LIVENESS_PROBE, self.keep_liveness),
            (Container::READINESS_PROBE, self.keep_readiness),
            (Container::STARTUP_PROBE, self.keep_startup),
        ];
        for container in spec[PodSpec::CONTAINERS].as_array_mut().into_iter().flatten() {
            for (probe, _) in probes.into_iter().filter(|(_, is_kept)| !is_kept) {
                remove_field(container, probe);
            }
        }
    }

    /// The name `*` stands for all but the init containers, and yields to a container's own name.
    fn set_images(&self, spec: &mut Value) {
        let image_of = |wanted: &str| self.set_image.iter().find(|(name, _)| name == wanted);

        if let Some((_, image)) = image_of("*") {
            for container in spec[PodSpec::CONTAINERS].as_array_mut().into_iter().flatten() {
                container[Container::IMAGE] = json!(image);
            }
        }
        for container in containers(spec) {
            if let Some((_, image)) = image_of(Container::new(container).name()) {
                container[Container::IMAGE] = json!(image);
            }
        }
    }
}
