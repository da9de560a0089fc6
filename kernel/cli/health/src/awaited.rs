//! Applies the rules to the objects that a command waits for, and reads only what concerns them.
//!
//! Any read may fail, as for a user with rights in one namespace. The rules then have less to go by.
use super::{
    Report,
    facts::{Detail, Facts},
    inventory::{CLASSES, Inventory, List, RESOLUTIONS, SERVERS, SLICES, Scope, State, WARNINGS},
    last_lines::LastLines,
    read,
};
use futures::future::join_all;
use sampan_api::{
    Key,
    pod_model::well_known,
    rpc::Selection,
    storage::CLAIMS,
    views::{Event, PersistentVolumeClaim},
};
use sampan_manifests::doc::Doc;
use sampan_session::{Session, owner_pods};
use std::collections::{BTreeSet, HashSet};

/// The most objects that one step of a check reads one by one, and the most findings that are named.
const MAX_OBJECTS: usize = 10;

const PODS: &str = "pods";
const NODES: &str = "nodes";

/// Returns a line for each finding, as `status` prints it.
pub async fn causes(objects: &[Key], logs: &mut LastLines, session: &Session) -> Vec<String> {
    let mut reader = Reader {
        session,
        inventory: Inventory {
            // An outdated part delays nothing.
            is_other_build: true,
            ..Inventory::default()
        },
    };

    let mut seen = HashSet::new();
    let distinct = objects.iter().filter(|key| seen.insert(*key)).take(MAX_OBJECTS);
    let found = join_all(distinct.map(|key| session.find(key))).await;
    let awaited = Vec::from_iter(found.into_iter().flatten().flatten());
    for doc in &awaited {
        reader.add_dependents(doc).await;
    }
    for doc in &awaited {
        reader.add_awaited(doc);
    }
    reader.add_claims().await;
    reader.add_nodes().await;
    reader.add_servers(&awaited).await;
    reader.add_events().await;

    let mut report = Report::of(&reader.inventory, &Scope::default());
    logs.add(&mut report, session).await;
    let problems = report.problems.iter().map(|finding| format!("Problem: {finding}"));
    let waits = report.in_progress.iter().map(|finding| format!("Waiting: {finding}"));
    let lines = problems.chain(waits).take(MAX_OBJECTS);
    lines.map(|line| line.replace(char::is_control, " ")).collect()
}

struct Reader<'a> {
    session: &'a Session,
    inventory: Inventory,
}

impl Reader<'_> {
    fn list(&mut self, name: &'static str) -> &mut List {
        let lists = &mut self.inventory.lists;
        lists.entry(name).or_insert_with(|| List::empty(State::Partial))
    }

    fn troubled(&self, name: &str) -> impl Iterator<Item = &Facts> {
        self.inventory.all(name).filter(|facts| facts.problem.is_some())
    }

    fn add_awaited(&mut self, doc: &Doc) {
        let mut facts = match doc.built_in_kind() {
            "" => Facts::of_custom(&doc.value),
            _ => Facts::of(doc),
        };
        // The user has asked for this object, not for its controller.
        facts.owner = None;
        self.inventory.awaited.insert(facts.uid.clone());
        self.list(doc.kind.resource).insert(facts);
    }

    /// Adds the objects that one may be waiting for.
    async fn add_dependents(&mut self, doc: &Doc) {
        let namespace = doc.namespace();
        let is_deleted = doc.metadata().deletion_timestamp().is_some();
        match doc.built_in_kind() {
            "Namespace" if is_deleted => {
                self.add_selected(PODS, Selection::within(PODS, doc.name())).await;
                self.add_selected(CLAIMS, Selection::within(CLAIMS, doc.name())).await;
            }
            "PersistentVolumeClaim" if is_deleted => self.add_users(doc).await,
            "PersistentVolumeClaim" => {
                let class = PersistentVolumeClaim::new(&doc.value).spec().storage_class_name();
                let key = Key::new(CLASSES, "", class.unwrap_or_default());
                self.add_named(CLASSES, &[key]).await;
            }
            "Service" => {
                let own = format!("{}={}", well_known::SERVICE_NAME, doc.name());
                let slices = Selection::within(SLICES, namespace).with_labels(own);
                let is_read = self.add_selected(SLICES, slices).await;
                self.list(SLICES).state = if is_read { State::Read } else { State::Partial };
            }
            _ => {}
        }

        if let Some(labels) = owner_pods::selector_of(doc).ok().filter(|labels| !labels.is_empty()) {
            let pods = Selection::within(PODS, namespace).with_labels(labels);
            self.add_selected(PODS, pods).await;
        }
    }

    /// Adds the pods that hold a claim.
    async fn add_users(&mut self, claim: &Doc) {
        let pods = Selection::within(PODS, claim.namespace());
        if let Ok((all, _)) = read::built_in(&pods, self.session).await {
            let uses = |pod: &Facts| pod.claims.iter().any(|name| name == claim.name());
            let users = all.objects.into_iter().filter(|(_, pod)| uses(pod));
            self.list(PODS).objects.extend(users);
        }
    }

    /// Returns whether the objects could be read.
    async fn add_selected(&mut self, name: &'static str, selection: Selection) -> bool {
        let Ok((selected, _)) = read::built_in(&selection, self.session).await else {
            return false;
        };
        self.list(name).objects.extend(selected.objects);
        true
    }

    /// Adds the objects that exist. If all could be read, the rules may take the others as missing.
    async fn add_named(&mut self, name: &'static str, keys: &[Key]) {
        let session = self.session;
        let found = join_all(keys.iter().take(MAX_OBJECTS).map(|key| session.find(key))).await;
        let is_complete = keys.len() <= MAX_OBJECTS && found.iter().all(Result::is_ok);

        let list = self.list(name);
        list.state = if is_complete { State::Read } else { State::Partial };
        for doc in found.into_iter().flatten().flatten() {
            list.insert(Facts::of(&doc));
        }
    }

    async fn add_claims(&mut self) {
        let claims = self.troubled(PODS).flat_map(|pod| {
            let namespace = pod.object.namespace.as_str();
            pod.claims.iter().map(move |name| (namespace, name.as_str()))
        });
        let distinct = BTreeSet::from_iter(claims).into_iter();
        let keys = Vec::from_iter(distinct.map(|(namespace, name)| Key::new(CLAIMS, namespace, name)));
        self.add_named(CLAIMS, &keys).await;
    }

    async fn add_nodes(&mut self) {
        let all = self.inventory.lists.values().flat_map(|list| list.objects.values());
        let names = all.filter_map(|facts| match &facts.detail {
            Detail::Pod { node, .. } => Some(node.as_str()),
            Detail::Volume(volume) => Some(volume.node.as_str()),
            _ => None,
        });
        let distinct = BTreeSet::from_iter(names.filter(|name| !name.is_empty())).into_iter();
        let keys = Vec::from_iter(distinct.map(|name| Key::new(NODES, "", name)));
        self.add_named(NODES, &keys).await;
    }

    /// Adds the servers of the awaited Members.
    async fn add_servers(&mut self, awaited: &[Doc]) {
        let members = Vec::from_iter(awaited.iter().filter(|doc| doc.built_in_kind() == "Member"));
        if !members.is_empty()
            && let Ok(servers) = self.session.status().await
        {
            read::note_servers(&mut self.inventory, &servers);
            let is_awaited = |server: &Facts| members.iter().any(|doc| doc.name() == server.object.name);
            self.list(SERVERS).objects.retain(|_, server| is_awaited(server));
        }
    }

    /// Adds the events of the awaited objects, and of some that have a problem.
    async fn add_events(&mut self) {
        let lists = &self.inventory.lists;
        let all = lists.values().flat_map(|list| list.objects.values());
        let awaited = all.filter(|facts| self.inventory.awaited.contains(&facts.uid));
        let troubled = lists.keys().flat_map(|name| self.troubled(name).take(MAX_OBJECTS));
        let objects = awaited.chain(troubled);
        let distinct = BTreeSet::from_iter(objects.map(|facts| (&facts.object.namespace, &facts.uid)));

        let selections = Vec::from_iter(distinct.into_iter().map(|(namespace, uid)| {
            Selection::within("events", namespace).with_fields(format!("involvedObject.uid={uid}"))
        }));
        let session = self.session;
        let listed = join_all(selections.iter().map(|selection| session.list(selection))).await;

        for doc in listed.into_iter().flatten().flat_map(|listing| listing.objects) {
            let event = Event::new(&doc.value);
            if event.type_() == "Warning" {
                self.list(WARNINGS).insert(Facts::of(&doc));
            } else if event.reason() == "Resolved" {
                self.list(RESOLUTIONS).insert(Facts::of(&doc));
            }
        }
    }
}
