//! Deploys a workload: loads its image under a tag of its content, and applies its manifests with that tag.
use super::{
    Deployer, arguments,
    pods::{LABEL, Pods, Version},
    project::{self, Built},
};
use crate::{
    Binary,
    commands::{apply, delete::in_background, image, logs},
};
use anyhow::{Context, Result, bail, ensure};
use futures::{FutureExt, future::LocalBoxFuture};
use sampan_api::{Key, rpc};
use sampan_manifests::doc::Doc;
use sampan_oci::{Digest, wasm};
use sampan_output::terminal;
use sampan_session::{Session, WriteOptions, failure};
use serde_json::{Value, json};
use std::{cell::RefCell, collections::BTreeSet, net::Ipv4Addr};
use tokio::net::TcpListener;

const DEFAULT_PORT: u16 = 3000;

/// The places of a pod's metadata and spec: in a pod, in a workload's template, and in a CronJob.
const TEMPLATES: [&str; 3] = ["", "/spec/template", "/spec/jobTemplate/spec/template"];

pub struct Workload<'a> {
    session: Session,
    binary: &'a dyn Binary,
    listener: TcpListener,
    pods: Pods,
    /// The objects and images that this run may have made. Each is noted before it is sent.
    objects: RefCell<BTreeSet<Key>>,
    images: RefCell<BTreeSet<String>>,
}

/// Creates the namespace of `-n` in a throwaway cluster.
pub async fn create_namespace(session: &Session) -> Result<()> {
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": session.namespace}});
    session.apply(&namespace, WriteOptions::default()).await.map(drop)
}

impl<'a> Workload<'a> {
    pub async fn listen(port: Option<u16>, session: Session, binary: &'a dyn Binary) -> Result<Self> {
        let bind = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port));
        let listener = match (bind(port.unwrap_or(DEFAULT_PORT)).await, port) {
            (Err(_), None) => bind(0).await.context("cannot listen on localhost")?,
            (bound, _) => bound.context("cannot listen on that port: choose another --port")?,
        };
        Ok(Workload {
            pods: Pods::new(&session, listener.local_addr()?),
            session,
            binary,
            listener,
            objects: RefCell::default(),
            images: RefCell::default(),
        })
    }

    async fn deploy_version(&self, built: &Built) -> Result<()> {
        let (session, name, shown) = (&self.session, &built.name, built.file.display());
        let bytes = wasm::read(&built.file)?;
        let warning = self
            .binary
            .check_wasm(&bytes)
            .with_context(|| format!("{shown} cannot run"))?;
        warning.inspect(|warning| terminal::warn(&format!("{shown}: {warning}")));
        let image = format!("{name}:dev-{}", &Digest::of(&bytes).hex()[..12]);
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
            self.check_is_own(&ready.doc, name).await?;
        }
        if self.images.borrow_mut().insert(image.clone()) {
            let loaded = image::load_for_development(&image, &bytes, session).await;
            loaded.inspect_err(|_| _ = self.images.borrow_mut().remove(&image))?;
        }
        let (mut applied, mut has_changed) = (BTreeSet::new(), false);
        for apply::Ready { manifest, doc } in &sorted.ready {
            applied.insert(doc.identity());
            self.objects.borrow_mut().insert(doc.identity());
            let written = session.apply(&doc.value, WriteOptions::default()).await;
            let written = written.map_err(|error| failure::locate(manifest, error))?;
            written.warnings.iter().for_each(|warning| manifest.warn(warning));
            has_changed |= written.outcome != rpc::write_response::Outcome::Unchanged;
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

    /// Refuses an object that `dev` has not made, since it would be overwritten and later deleted.
    async fn check_is_own(&self, doc: &Doc, name: &str) -> Result<()> {
        if self.objects.borrow().contains(&doc.identity()) || doc.name().is_empty() {
            return Ok(());
        }
        // The kind may be one that the same manifests define.
        let found = self.session.find(&doc.key()).await.or_else(|error| {
            if failure::is_not_found(&error) {
                Ok(None)
            } else {
                Err(error)
            }
        })?;
        if found.is_some_and(|found| found.value["metadata"]["labels"][LABEL].is_null()) {
            bail!(
                "{} exists, and `sampan dev` has not made it: run {name} in another namespace with -n, or take the object out of the manifests",
                doc.full_name()
            );
        }
        Ok(())
    }

    /// Deletes those of the objects that still have this run's label.
    async fn delete(&self, keys: Vec<Key>) -> Result<()> {
        for key in keys {
            let found = self.session.find(&key).await;
            let deleted = match found {
                Ok(Some(doc)) if doc.value["metadata"]["labels"][LABEL] == *self.pods.run => self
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
    async fn remove_images(&self, kept: &str) -> Result<()> {
        let (images, mut result) = (self.images.borrow().clone(), Ok(()));
        for image in images.into_iter().filter(|image| image != kept) {
            let request = rpc::RemoveImageRequest {
                image: image.clone(),
                node: String::new(),
            };
            match self.session.once(self.session.runtime().remove_image(request)).await {
                Err(error) if !failure::is_not_found(&error) => result = Err(error),
                _ => _ = self.images.borrow_mut().remove(&image),
            }
        }
        result
    }
}

impl Deployer for Workload<'_> {
    fn deploy<'a>(&'a self, built: &'a Built) -> LocalBoxFuture<'a, Result<()>> {
        async {
            self.deploy_version(built).await?;
            // The images that are in use go at a later save.
            let _ = self.remove_images(&self.pods.expected_image()).await;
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

    fn remove(&self) -> LocalBoxFuture<'_, Result<()>> {
        async {
            let objects = Vec::from_iter(self.objects.borrow().iter().cloned());
            self.delete(objects).await?;
            self.pods.until_none().await?;
            self.remove_images("").await
        }
        .boxed_local()
    }
}

/// Gives an object and its pods the label of the run, and its containers of the project the image. Returns the number of these.
fn mark(doc: &mut Doc, name: &str, image: &str, run: &str) -> usize {
    let mut count = 0;
    for pointer in TEMPLATES {
        let Some(template) = doc.value.pointer_mut(pointer) else {
            continue;
        };
        if pointer.is_empty() || template["spec"]["containers"].is_array() {
            set_label(template, run);
        }
        for list in ["/spec/containers", "/spec/initContainers"] {
            let containers = template
                .pointer_mut(list)
                .and_then(Value::as_array_mut)
                .into_iter()
                .flatten();
            for container in
                containers.filter(|container| container["image"].as_str().is_some_and(|own| is_named(own, name)))
            {
                (container["image"], container["imagePullPolicy"]) = (image.into(), "Never".into());
                count += 1;
            }
        }
    }
    count
}

/// The server refuses metadata and labels that are no maps, and names the field.
fn set_label(object: &mut Value, run: &str) {
    let is_map = |value: &Value| value.is_object() || value.is_null();
    if is_map(&object["metadata"]) && is_map(&object["metadata"]["labels"]) {
        object["metadata"]["labels"][LABEL] = run.into();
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
