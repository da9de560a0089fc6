//! Fills an inventory: once for `sampan status`, or by watches for the dashboard.
use super::{
    Report, backups,
    facts::Facts,
    inventory::{CUSTOM, Inventory, List, SERVERS, Scope, State},
    last_lines,
    report::Verdict,
};
use anyhow::{Context, Result};
use futures::future::join_all;
use sampan_api::{definition, kinds, rpc};
use sampan_manifests::doc::Doc;
use sampan_session::{PAGE, Session, WatchEvent, failure, heartbeat};
use serde_json::{Value, json};
use std::{cell::RefCell, collections::HashSet, time::Duration};
use tokio::time::{sleep, timeout};

/// Delay between two reports, and the same until all lists have arrived.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
const LOADING_INTERVAL: Duration = Duration::from_millis(100);

/// Delay before the servers, the custom objects, or a list that has failed are read again.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The same for a list that the user may not read.
const FORBIDDEN_INTERVAL: Duration = Duration::from_secs(60);

/// Time for all custom objects, which may wait for conversion webhooks.
const CUSTOM_TIMEOUT: Duration = Duration::from_secs(10);

/// Checks a namespace, or with an empty one all, given the status of the servers.
pub async fn check(servers: &rpc::StatusResponse, namespace: &str, session: &Session) -> Report {
    let scope = Scope {
        namespace: namespace.to_owned(),
        only: None,
    };
    let mut inventory = Inventory::default();
    note_servers(&mut inventory, servers);
    if servers.leader == 0 {
        inventory.outage = Some("the servers have no leader, so their objects may be outdated".to_owned());
        return Report::of(&inventory, &scope);
    }

    let lists = scope.sources().into_iter().map(async |(name, selection)| {
        let listed = built_in(&selection, session).await;
        (name, listed.map_or_else(|error| failed(&error), |(list, _)| list))
    });
    inventory.lists.extend(join_all(lists).await);
    if inventory
        .complete(definition::RESOURCE)
        .is_none_or(|all| !all.objects.is_empty())
    {
        inventory.lists.insert(CUSTOM, custom(&scope, session).await);
    }

    let mut report = Report::of(&inventory, &scope);
    last_lines::add(&mut report, session).await;
    super::trial::add_evidence(&mut report, session).await;
    report
}

/// Passes on a report again and again, also without changes, so that the receiver notices if they stop. Never returns.
pub async fn watch(scope: &Scope, session: &Session, receive: impl AsyncFn(Report)) {
    let sources = scope.sources();
    let names = sources.iter().map(|(name, _)| *name).chain([SERVERS, CUSTOM]);
    let inventory = &RefCell::new(Inventory {
        lists: names.map(|name| (name, List::default())).collect(),
        ..Inventory::default()
    });

    let watches = sources
        .iter()
        .map(|(name, selection)| keep(name, selection, inventory, session));
    let outages = heartbeat::run(session, async |outage| inventory.borrow_mut().outage = outage);
    let reports = async {
        let mut lines = last_lines::LastLines::default();
        loop {
            let mut report = Report::of(&inventory.borrow(), scope);
            lines.add(&mut report, session).await;
            super::trial::add_evidence(&mut report, session).await;
            let delay = match report.verdict {
                Verdict::Loading => LOADING_INTERVAL,
                _ => REPORT_INTERVAL,
            };
            receive(report).await;
            sleep(delay).await;
        }
    };

    let _: (_, (), (), ()) = tokio::join!(join_all(watches), outages, poll(scope, inventory, session), reports);
}

fn failed(error: &anyhow::Error) -> List {
    List::empty(state_after(error))
}

fn state_after(error: &anyhow::Error) -> State {
    if failure::is_forbidden(error) {
        State::Forbidden
    } else {
        State::Failed(failure::words(error))
    }
}

/// Keeps the lists without a watch up to date.
async fn poll(scope: &Scope, inventory: &RefCell<Inventory>, session: &Session) {
    loop {
        let (servers, custom) = tokio::join!(session.status(), custom(scope, session));
        inventory.borrow_mut().lists.insert(CUSTOM, custom);
        match servers {
            Ok(servers) => note_servers(&mut inventory.borrow_mut(), &servers),
            Err(error) => {
                let mut inventory = inventory.borrow_mut();
                inventory.lists.insert(SERVERS, failed(&error));
                inventory.time_ms = None;
                inventory.backups.clear();
                inventory.silent_nodes.clear();
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

pub(super) fn note_servers(inventory: &mut Inventory, servers: &rpc::StatusResponse) {
    let mut list = List::empty(State::Read);
    for member in &servers.members {
        let server = json!({"kind": "Server", "metadata": {"name": member.name, "uid": member.id.to_string()}});
        list.insert(Facts::new(&server, super::servers::problem(member)));
    }
    inventory.lists.insert(SERVERS, list);

    inventory.time_ms = servers.time_ms;
    inventory.is_other_build = !servers.version.is_empty() && servers.version != sampan_api::version::full();
    inventory.backups = backups(servers);
    inventory.silent_nodes.clone_from(&servers.silent_nodes);
}

/// Keeps a built-in list up to date.
async fn keep(name: &'static str, selection: &rpc::Selection, inventory: &RefCell<Inventory>, session: &Session) {
    loop {
        let mut delay = POLL_INTERVAL;
        if let Err(error) = follow(name, selection, inventory, session).await {
            inventory.borrow_mut().lists.insert(name, failed(&error));
            if failure::is_forbidden(&error) {
                delay = FORBIDDEN_INTERVAL;
            }
        }
        sleep(delay).await;
    }
}

/// Lists, and applies changes until the list must be read again.
async fn follow(
    name: &'static str,
    selection: &rpc::Selection,
    inventory: &RefCell<Inventory>,
    session: &Session,
) -> Result<()> {
    let (list, revision) = built_in(selection, session).await?;
    inventory.borrow_mut().lists.insert(name, list);

    let Some(revision) = revision else { return Ok(()) };
    let mut watcher = session.watch(selection.clone(), revision);
    loop {
        let event = watcher.next().await?;
        let mut inventory = inventory.borrow_mut();
        let list = inventory.lists.entry(name).or_default();
        match event {
            WatchEvent::Added(doc) | WatchEvent::Modified(doc) => list.insert(Facts::of(&doc)),
            WatchEvent::Deleted(doc) => drop(list.objects.remove(&(doc.namespace().to_owned(), doc.uid().to_owned()))),
            WatchEvent::Synced(_) => {}
            WatchEvent::Restarted => {
                list.state = State::Loading;
                return Ok(());
            }
        }
    }
}

/// Returns a list, and its revision unless the server is too old for the kind.
pub(super) async fn built_in(selection: &rpc::Selection, session: &Session) -> Result<(List, Option<u64>)> {
    let mut list = List::empty(State::Read);
    let revision = read(selection, &mut list, |value| Ok(Facts::of(&Doc::new(value)?)), session).await?;
    Ok((list, revision))
}

/// Adds the selected objects to a list, page by page. Returns their revision; `None` if the server lacks the kind.
async fn read(
    selection: &rpc::Selection,
    list: &mut List,
    facts: fn(Value) -> Result<Facts>,
    session: &Session,
) -> Result<Option<u64>> {
    // A stale read does not hang if the leader has just been lost.
    let request = rpc::ListRequest {
        selection: Some(selection.clone()),
        limit: PAGE,
        stale: true,
        ..rpc::ListRequest::default()
    };

    let all = async {
        let mut pages = session.pages(request).await?;
        let mut revision = None;
        while let Some(page) = pages.next().await? {
            for object in &page.objects {
                list.insert(facts(serde_json::from_slice(&object.json)?)?);
            }
            revision = Some(page.revision);
        }
        Ok(revision)
    };

    match all.await {
        Err(error) if failure::is_not_found(&error) => Ok(None),
        read => read,
    }
}

/// Returns the objects of all custom kinds. A kind that cannot be read hides no other.
async fn custom(scope: &Scope, session: &Session) -> List {
    let mut list = List::empty(State::Read);
    if scope
        .only
        .as_ref()
        .is_none_or(|only| kinds::of_resource(&only.resource).is_none())
    {
        let read = timeout(CUSTOM_TIMEOUT, read_custom(scope, &mut list, session)).await;
        if let Err(error) = read.context("custom objects were not read in time").flatten() {
            list.state = state_after(&error);
        }
    }
    list
}

async fn read_custom(scope: &Scope, list: &mut List, session: &Session) -> Result<()> {
    let discover = || async { session.objects().discover(rpc::DiscoverRequest::default()).await };
    let mut seen = HashSet::new();
    let mut result = Ok(());
    for kind in session.retry(discover).await?.kinds.iter().filter(|kind| kind.custom) {
        let all = rpc::Selection::within(&kind.resource, if kind.namespaced { &scope.namespace } else { "" });
        let selection = match &scope.only {
            Some(only) if only.resource == kind.resource => all.with_fields(format!("metadata.name={}", only.name)),
            // The first version of a kind is the preferred one.
            None if seen.insert((kind.group_version().0.to_owned(), kind.plural.clone())) => all,
            _ => continue,
        };
        let facts = |value: Value| Ok(Facts::of_custom(&value));
        match read(&selection, list, facts, session).await {
            Err(error) if failure::is_forbidden(&error) && !scope.needs(kind.namespaced) => {}
            read => result = result.and(read.map(drop)),
        }
    }
    result
}
