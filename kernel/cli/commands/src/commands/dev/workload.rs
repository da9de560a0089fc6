//! Deploys a workload: loads its image under a tag of its content, and applies its manifests with that tag.
use super::{
    Deployer, arguments,
    pods::{LABEL, Pods, Version},
    project::{self, Built},
};
use crate::{
    Binary,
    any_object::{CRON_TEMPLATE_PATH, METADATA, SPEC, TEMPLATE_PATH, below_mut, metadata_of},
    commands::{
        apply::{self, recreate},
        delete::in_background,
        image, logs,
        write_args::word,
    },
};
use anyhow::{Context, Result, bail, ensure};
use futures::{FutureExt, future::LocalBoxFuture};
use sampan_api::{
    Key, rpc,
    views::{Container, Event, ObjectMeta, PodSpec, PodTemplateSpec},
};
use sampan_manifests::doc::Doc;
use sampan_oci::{Digest, wasm};
use sampan_output::terminal;
use sampan_session::{Session, WriteOptions, failure};
use serde_json::{Value, json};
use std::{cell::RefCell, collections::BTreeSet, net::Ipv4Addr};
use tokio::net::TcpListener;

const DEFAULT_PORT: u16 = 3000;

/// The places of a pod's metadata and spec: in a pod, in a workload's template, and in a CronJob.
const TEMPLATES: [&[&str]; 3] = [&[], TEMPLATE_PATH, CRON_TEMPLATE_PATH];

pub struct Workload<'a> {
    session: Session,
    binary: &'a dyn Binary,
    listener: TcpListener,
    pods: Pods,
    /// The tags of this run's images begin with this.
    tag_prefix: String,
    /// The objects that this run may have made. Each is noted before it is sent.
    objects: RefCell<BTreeSet<Key>>,
}

/// Creates the namespace of `-n` in a throwaway cluster.
pub async fn create_namespace(session: &Session) -> Result<()> {
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": session.namespace}});
    session.apply(&namespace, WriteOptions::default()).await.map(drop)
}

pub async fn listen(port: Option<u16>) -> Result<TcpListener> {
    let bind = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port));
    match (bind(port.unwrap_or(DEFAULT_PORT)).await, port) {
        (Err(_), None) => bind(0).await.context("cannot listen on localhost"),
        (bound, _) => bound.with_context(|| {
            format!(
                "cannot listen on the port {}: choose another --port",
                port.unwrap_or_default()
            )
        }),
    }
}

impl<'a> Workload<'a> {
    pub fn new(listener: TcpListener, run: &str, session: Session, binary: &'a dyn Binary) -> Result<Self> {
        Ok(Workload {
            pods: Pods::new(run, &session, listener.local_addr()?),
            tag_prefix: format!(":dev-{run}-"),
            session,
            binary,
            listener,
            objects: RefCell::default(),
        })
    }

    async fn deploy_version(&self, built: &Built) -> Result<()> {
        let session = &self.session;
        let name = &built.name;
        let shown = built.file.display();
        let bytes = wasm::read(&built.file)?;
        let warning = self
            .binary
            .check_wasm(&bytes)
            .with_context(|| format!("{shown} cannot run"))?;
        warning.inspect(|warning| terminal::warn(&format!("{shown}: {warning}")));

        let image = format!("{name}{}{}", self.tag_prefix, &Digest::of(&bytes).hex()[..12]);
        let mut sorted = apply::sort(project::manifests()?, None, session)?;
        sorted.unknown.pop().map_or(Ok(()), Err)?;
        let uses: usize = sorted
            .ready
            .iter_mut()
            .map(|ready| mark(&mut ready.doc, name, &image, &self.pods.run))
            .sum();
        ensure!(
            uses > 0,
            "no container of the manifests has the image {name}: name it as in `image: {name}:1`"
        );

        for ready in &sorted.ready {
            self.check(&ready.doc)
                .await
                .map_err(|error| failure::locate(&ready.manifest, error))?;
        }

        image::load_for_development(&image, &bytes, session).await?;
        let mut applied = BTreeSet::new();
        let mut has_changed = false;
        for apply::Ready { manifest, doc } in &sorted.ready {
            applied.insert(doc.identity());
            self.objects.borrow_mut().insert(doc.identity());
            let written = match session.apply(&doc.value, WriteOptions::default()).await {
                Err(error) if may_recreate(doc, &error) => {
                    recreate::recreate(doc, WriteOptions::default(), session).await
                }
                written => written,
            };
            let written = written.map_err(|error| failure::locate(manifest, error))?;
            written.warnings.iter().for_each(|warning| manifest.warn(warning));
            if written.outcome != rpc::write_response::Outcome::Unchanged {
                terminal::note(&format!("{} {}", doc.full_name(), word(written.outcome)));
                has_changed = true;
            }
        }

        let dropped = Vec::from_iter(self.objects.borrow().difference(&applied).cloned());
        self.pods.expect(Version {
            image,
            built: built.finished,
        });
        if !has_changed && dropped.is_empty() {
            terminal::note("The component and its objects are as before.");
        }
        self.delete(dropped).await
    }

    fn is_own(&self, doc: &Doc) -> bool {
        metadata_of(&doc.value).labels().get(LABEL) == Some(&self.pods.run)
    }

    /// Refuses an object before any is changed: an invalid one, or one that this run has not made and would later delete.
    async fn check(&self, doc: &Doc) -> Result<()> {
        // The same manifests may create the object's namespace or kind.
        let is_missing = failure::is_not_found;
        let found = self
            .session
            .find(&doc.key())
            .await
            .or_else(|error| if is_missing(&error) { Ok(None) } else { Err(error) })?;
        if found.is_some_and(|found| !self.is_own(&found)) {
            bail!(
                "{} exists, and this `sampan dev` has not made it: choose another namespace with -n, or take it out of the manifests",
                doc.full_name()
            );
        }

        let dry_run = WriteOptions {
            dry_run: true,
            ..WriteOptions::default()
        };
        match self.session.apply(&doc.value, dry_run).await {
            Err(error) if !is_missing(&error) && !may_recreate(doc, &error) => Err(error),
            _ => Ok(()),
        }
    }

    /// Deletes those of the objects that still have this run's label.
    async fn delete(&self, keys: Vec<Key>) -> Result<()> {
        for key in keys {
            let found = self.session.find(&key).await;
            let deleted = match found {
                Ok(Some(doc)) if self.is_own(&doc) => self
                    .session
                    .delete(in_background(&doc))
                    .await
                    .map(|_| terminal::note(&format!("{} deleted", doc.full_name()))),
                other => other.map(drop),
            };
            deleted.or_else(|error| {
                if failure::is_not_found(&error) {
                    Ok(())
                } else {
                    Err(error)
                }
            })?;
            self.objects.borrow_mut().remove(&key);
        }
        Ok(())
    }

    /// Removes this run's images from the nodes, except one. A node keeps an image that a pod uses.
    async fn remove_images(&self, kept: Option<String>) -> Result<()> {
        let session = &self.session;
        let mut result = Ok(());
        let listed = session
            .once(session.runtime().list_images(rpc::ListImagesRequest::default()))
            .await?;
        let is_unwanted = |image: &rpc::Image| {
            image.name.contains(&self.tag_prefix) && kept.as_ref().is_none_or(|kept| !image.name.ends_with(kept))
        };
        for rpc::Image { name, node, .. } in listed.images.into_iter().filter(is_unwanted) {
            let removed = session
                .once(
                    session
                        .runtime()
                        .remove_image(rpc::RemoveImageRequest { image: name, node }),
                )
                .await;
            result = result.and(removed.map(drop));
        }
        result
    }
}

/// Returns whether an object that cannot be changed is deleted and created again, as a Job with a new image must be.
fn may_recreate(doc: &Doc, error: &anyhow::Error) -> bool {
    recreate::would_help(error) && !doc.built_in_kind().starts_with("PersistentVolume")
}

impl Deployer for Workload<'_> {
    fn deploy<'a>(&'a self, built: &'a Built) -> LocalBoxFuture<'a, Result<()>> {
        async {
            self.deploy_version(built).await?;
            // The images that are in use go at a later save.
            let _ = self.remove_images(Some(self.pods.expected_image())).await;
            Ok(())
        }
        .boxed_local()
    }

    fn follow(&self) -> LocalBoxFuture<'_, Result<()>> {
        async {
            let logs = async {
                // Before its first pod, `logs` would say that it waits for one.
                self.pods.until_some().await;
                let words = [
                    "-f",
                    "--wait",
                    "--tail=-1",
                    "--all-containers",
                    "-l",
                    &self.pods.selector(),
                ];
                logs::run(&arguments(&words)?, &self.session).await
            };
            futures::try_join!(self.pods.watch(), self.pods.forward(&self.listener), logs)?;
            Ok(())
        }
        .boxed_local()
    }

    fn is_concerned_by(&self, event: &Doc) -> bool {
        // The names of ReplicaSets and the like begin with their owner's.
        let name = Event::new(&event.value).involved_object().name();
        let is_named =
            |key: &Key| name == &*key.name || name.rsplit_once('-').is_some_and(|(owner, _)| owner == &*key.name);
        self.pods.contains(name) || self.objects.borrow().iter().any(is_named)
    }

    fn remove(&self) -> LocalBoxFuture<'_, Result<()>> {
        async {
            // A run that was killed may have made objects that this one has not applied yet.
            let sorted = project::manifests().and_then(|manifests| apply::sort(manifests, None, &self.session));
            let mut objects = self.objects.take();
            objects.extend(
                sorted
                    .iter()
                    .flat_map(|sorted| &sorted.ready)
                    .map(|ready| ready.doc.identity()),
            );
            self.delete(objects.into_iter().filter(|key| !key.name.is_empty()).collect())
                .await?;
            self.pods.until_none().await?;
            self.remove_images(None).await
        }
        .boxed_local()
    }
}

/// Gives an object and its pods the label of the run, and its containers of the project the image. Returns the number of these.
fn mark(doc: &mut Doc, name: &str, image: &str, run: &str) -> usize {
    let mut count = 0;
    for path in TEMPLATES {
        let Some(template) = below_mut(&mut doc.value, path) else {
            continue;
        };
        if path.is_empty() || PodTemplateSpec::new(template).spec().containers().json().is_array() {
            set_label(template, run);
        }

        for list in [PodSpec::CONTAINERS, PodSpec::INIT_CONTAINERS] {
            let containers = below_mut(template, &[SPEC, list.name]).and_then(Value::as_array_mut);
            let containers = containers.into_iter().flatten();
            for container in containers.filter(|container| is_named(Container::new(container).image(), name)) {
                container[Container::IMAGE] = image.into();
                container[Container::IMAGE_PULL_POLICY] = Container::IMAGE_PULL_POLICY_NEVER.into();
                count += 1;
            }
        }
    }
    count
}

/// The server refuses metadata and labels that are no maps, and names the field.
fn set_label(object: &mut Value, run: &str) {
    let is_map = |value: &Value| value.is_object() || value.is_null();
    let metadata = metadata_of(object);
    if is_map(metadata.json()) && is_map(metadata.labels().json()) {
        object[METADATA][ObjectMeta::LABELS][LABEL] = run.into();
    }
}

/// Returns whether the last part of an image's repository is this name.
fn is_named(image: &str, name: &str) -> bool {
    let last = image.split('@').next().and_then(|image| image.rsplit('/').next());
    last.and_then(|last| last.split(':').next()) == Some(name)
}

#[cfg(test)]
mod tests {
    use super::is_named;

    #[test]
    fn an_image_is_the_project_s_by_the_end_of_its_repository() {
        for image in ["shop", "shop:1", "registry.example:5000/team/shop:1", "shop@sha256:00"] {
            assert!(is_named(image, "shop"), "{image}");
        }
        for image in ["shop-db:1", "shop/redis:7", "shop:5000/redis"] {
            assert!(!is_named(image, "shop"), "{image}");
        }
    }
}
