//! Reads the objects that a description shows beside its own. A command lists a related kind once for each namespace, however
//! many objects it describes.
use anyhow::Result;
use sampan_api::{
    Key,
    pod_model::well_known::SERVICE_NAME,
    rpc::Selection,
    service_account::NAME_ANNOTATION,
    storage::PodClaim,
    views::{Event, HTTPIngressPath, Ingress, Pod, ResourceSlice, ServiceAccount},
};
use sampan_kinds::namespace::LEASE_NAMESPACE;
use sampan_manifests::doc::Doc;
use sampan_output::describe::Related;
use sampan_session::{Session, failure};
use std::collections::{BTreeSet, HashMap};

/// How the objects of a resource belong to described objects.
struct Relation {
    resource: &'static str,
    /// A field selector for all that can belong to any object.
    fields: &'static str,
    /// Returns the words under which a listed object is found, such as the uids of its owners.
    words: fn(&Doc) -> Vec<String>,
    /// Narrows a selection to one word, if a selector can do that.
    narrow: fn(Selection, &str) -> Selection,
}

const OWNED_PODS: Relation = Relation {
    resource: "pods",
    fields: "",
    words: |doc| {
        Vec::from_iter(
            doc.metadata()
                .owner_references()
                .iter()
                .map(|owner| owner.uid().to_owned()),
        )
    },
    narrow: |all, _| all,
};

const OWNED_REPLICA_SETS: Relation = Relation {
    resource: "replicasets.apps",
    ..OWNED_PODS
};

const USERS_OF_CLAIM: Relation = Relation {
    resource: "pods",
    fields: "spec.hasClaims=true",
    words: |pod| {
        let volumes = Pod::new(&pod.value).spec().volumes();
        let claims = PodClaim::among(volumes.json(), pod.namespace(), pod.name());
        Vec::from_iter(claims.iter().map(|claim| claim.key.name.to_string()))
    },
    narrow: |all, _| all,
};

const SLICES_OF_SERVICE: Relation = Relation {
    resource: "endpointslices.discovery.k8s.io",
    fields: "",
    words: |slice| Vec::from_iter(slice.metadata().labels().get(SERVICE_NAME).map(str::to_owned)),
    narrow: |all, service| all.with_labels(format!("{SERVICE_NAME}={service}")),
};

const SLICES_OF_NODE: Relation = Relation {
    resource: "resourceslices.resource.k8s.io",
    fields: "",
    words: |slice| Vec::from_iter(ResourceSlice::new(&slice.value).spec().node_name().map(str::to_owned)),
    narrow: on_node,
};

/// A Secret is found by its own name, and by that of the ServiceAccount whose token it may be.
const SECRETS: Relation = Relation {
    resource: "secrets",
    fields: "",
    words: |secret| {
        let account = secret.metadata().annotations().get(NAME_ANNOTATION);
        Vec::from_iter(account.into_iter().chain([secret.name()]).map(str::to_owned))
    },
    narrow: |all, _| all,
};

fn on_node(all: Selection, node: &str) -> Selection {
    all.with_fields(format!("spec.nodeName={node}"))
}

/// A list, with the positions of its objects by their words.
struct Indexed {
    objects: Vec<Doc>,
    positions: HashMap<String, Vec<usize>>,
}

impl Indexed {
    fn new(objects: Vec<Doc>, relation: &Relation) -> Self {
        let mut positions: HashMap<String, Vec<usize>> = HashMap::new();
        for (position, object) in objects.iter().enumerate() {
            for word in (relation.words)(object) {
                positions.entry(word).or_default().push(position);
            }
        }
        Indexed { objects, positions }
    }

    fn with_word(&self, word: &str) -> impl Iterator<Item = &Doc> {
        let positions = self.positions.get(word).into_iter().flatten();
        positions.map(|position| &self.objects[*position])
    }
}

/// Reads related objects, and notes the resources that the user may not read. A description does without them.
pub struct Reader<'a> {
    session: &'a Session,
    /// For a single object, a narrow list is cheaper than one that others could share.
    is_for_one: bool,
    /// `None` if the user may not read the list.
    lists: HashMap<Selection, Option<Indexed>>,
    forbidden: Vec<&'static str>,
}

impl<'a> Reader<'a> {
    /// `count` is the number of objects that will be described.
    pub fn new(session: &'a Session, count: usize) -> Self {
        Reader {
            session,
            is_for_one: count == 1,
            lists: HashMap::new(),
            forbidden: Vec::new(),
        }
    }

    /// Gets the related objects of an object.
    pub async fn related(&mut self, doc: &Doc, events: bool) -> Result<Related> {
        let mut related = self.by_kind(doc).await?;

        if events {
            let about = crate::commands::events::selection(doc.kind, doc.namespace(), doc.name());
            let mut found = self.list("events", about).await?;
            // Excludes events of earlier objects with the same name. Programs on a node give its name as its UID.
            let uids = ["", doc.uid(), doc.name()];
            found.retain(|event| uids.contains(&Event::new(&event.value).involved_object().uid()));
            related.events = (!self.forbidden.contains(&"events")).then_some(found);
        }

        related.forbidden = std::mem::take(&mut self.forbidden);
        related.forbidden.dedup();
        Ok(related)
    }

    /// Gets the objects that the description of a kind shows, apart from events.
    async fn by_kind(&mut self, doc: &Doc) -> Result<Related> {
        let mut related = Related::default();
        match doc.built_in_kind() {
            "ReplicaSet" | "ReplicationController" | "StatefulSet" | "DaemonSet" | "Job" => {
                related.pods = self.find(&OWNED_PODS, doc, &[doc.uid()]).await?;
            }
            "Deployment" => related.sets = self.find(&OWNED_REPLICA_SETS, doc, &[doc.uid()]).await?,
            "Service" => related.slices = self.find(&SLICES_OF_SERVICE, doc, &[doc.name()]).await?,
            "Ingress" => {
                let backends = backends(doc);
                for name in &backends {
                    related
                        .services
                        .extend(self.get("services", doc.namespace(), name).await?);
                }
                related.slices = self.find(&SLICES_OF_SERVICE, doc, &backends).await?;
            }
            "PersistentVolumeClaim" => related.pods = self.find(&USERS_OF_CLAIM, doc, &[doc.name()]).await?,
            "Node" => {
                related.pods = self.list("pods", on_node(Selection::default(), doc.name())).await?;
                related.resource_slices = self.find(&SLICES_OF_NODE, doc, &[doc.name()]).await?;
                related.lease = self
                    .get("leases.coordination.k8s.io", LEASE_NAMESPACE, doc.name())
                    .await?;
            }
            "ServiceAccount" => related.secrets = self.find(&SECRETS, doc, &names_in_account(doc)).await?,
            "Namespace" => {
                for resource in ["resourcequotas", "limitranges"] {
                    let within = Selection::within("", doc.name());
                    related.limits.extend(self.list(resource, within).await?);
                }
            }
            _ => {}
        }
        Ok(related)
    }

    /// Returns the objects in the namespace of `doc` that have one of the words, sorted by name.
    async fn find(&mut self, relation: &Relation, doc: &Doc, words: &[&str]) -> Result<Vec<Doc>> {
        let mut found = Vec::new();
        for word in words {
            let all = Selection::within(relation.resource, doc.namespace()).with_fields(relation.fields.to_owned());
            let selection = if self.is_for_one {
                (relation.narrow)(all, word)
            } else {
                all
            };
            if !self.lists.contains_key(&selection) {
                let listed = permitted(self.session.list(&selection).await)?;
                let indexed = listed.map(|listed| Indexed::new(listed.objects, relation));
                self.lists.insert(selection.clone(), indexed);
            }
            match &self.lists[&selection] {
                Some(list) => found.extend(list.with_word(word).cloned()),
                None => self.forbidden.push(relation.resource),
            }
        }

        found.sort_by(|a, b| a.name().cmp(b.name()));
        found.dedup_by(|a, b| a.name() == b.name());
        Ok(found)
    }

    /// Makes a list that costs the server only as much as its answer.
    async fn list(&mut self, resource: &'static str, selection: Selection) -> Result<Vec<Doc>> {
        let selection = Selection {
            resource: resource.to_owned(),
            ..selection
        };
        let listed = permitted(self.session.list(&selection).await)?;
        self.forbidden.extend(listed.is_none().then_some(resource));
        Ok(listed.unwrap_or_default().objects)
    }

    async fn get(&mut self, resource: &'static str, namespace: &str, name: &str) -> Result<Option<Doc>> {
        let found = permitted(self.session.find(&Key::new(resource, namespace, name)).await)?;
        self.forbidden.extend(found.is_none().then_some(resource));
        Ok(found.flatten())
    }
}

/// Returns `None` for a read that the user may not make.
fn permitted<T>(read: Result<T>) -> Result<Option<T>> {
    match read {
        Err(error) if failure::is_forbidden(&error) => Ok(None),
        read => read.map(Some),
    }
}

/// Returns the names of the Services behind an Ingress.
fn backends(ingress: &Doc) -> Vec<&str> {
    let spec = Ingress::new(&ingress.value).spec();
    let paths = spec.rules().iter().flat_map(|rule| rule.http().paths());
    let backends = paths.map(HTTPIngressPath::backend).chain([spec.default_backend()]);

    let mut names = BTreeSet::from_iter(backends.map(|backend| backend.service().name()));
    names.remove("");
    Vec::from_iter(names)
}

/// Returns the name of a ServiceAccount, and those of its Secrets.
fn names_in_account(doc: &Doc) -> Vec<&str> {
    let account = ServiceAccount::new(&doc.value);
    let pull_secrets = account.image_pull_secrets().iter().map(|secret| secret.name());
    let secrets = account.secrets().iter().map(|secret| secret.name());
    pull_secrets.chain(secrets).chain([doc.name()]).collect()
}
