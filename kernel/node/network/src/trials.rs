//! Passes the marks of rollouts on trial from EndpointSlices to the data plane, and its counts to the servers.
use crate::objects::endpoints;
use rollout_model::{MARKS, Mark, Report};
use sampan_api::{Key, Object, rpc};
use sampan_client::ControlPlane;
use sampan_data_plane::{Changes, Event, tables};
use sampan_node_plugins::ObjectChange;
use std::{collections::BTreeMap, time::Duration};
use tokio::{
    sync::broadcast::{self, error::RecvError},
    time::timeout,
};

/// A busy server must still get the reports, since a trial waits for them.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);

/// The most trials that are taken from one slice. It has at most as many endpoints, unless a user has written it.
const MAX_MARKS: usize = 100;

/// The slices that have marks.
#[derive(Default)]
pub struct TrialMarks {
    /// The Service of each slice, as `default/web`, and its marks.
    slices: BTreeMap<Key, (String, Vec<Mark>)>,
    /// False while the data plane may have rows of the previous agent.
    is_published: bool,
}

/// The Service is in the slice's namespace, so a slice that a user writes reaches no other.
fn marks_of(key: &Key, slice: &Object) -> Option<(String, Vec<Mark>)> {
    let mut marks: Vec<Mark> = serde_json::from_str(slice.metadata.annotations.get(MARKS)?).ok()?;
    marks.truncate(MAX_MARKS);
    let service = slice.metadata.labels.get(endpoints::SERVICE_NAME)?;
    Some((format!("{}/{service}", key.namespace), marks))
}

impl TrialMarks {
    /// Adds the rows to the changes of the round in which the plugins see the slice, so no pool has a new pod without its mark.
    pub fn update(&mut self, ObjectChange { key, object }: &ObjectChange, changes: &mut Changes) {
        if *key.resource != *endpoints::RESOURCE {
            return;
        }

        if let Some((service, _)) = self.slices.remove(key) {
            changes.set::<tables::Trials>(&(service, key.name.to_string()), None);
        }
        if let Some((service, marks)) = object.as_ref().and_then(|slice| marks_of(key, slice)) {
            changes.set::<tables::Trials>(&(service.clone(), key.name.to_string()), Some(&marks));
            self.slices.insert(key.clone(), (service, marks));
        }
    }

    /// Replaces the rows of the previous agent. Call it only once the EndpointSlices are known.
    pub fn publish(&mut self, changes: &mut Changes) {
        if !std::mem::replace(&mut self.is_published, true) {
            changes.clear::<tables::Trials>();
            for (key, (service, marks)) in &self.slices {
                changes.set::<tables::Trials>(&(service.clone(), key.name.to_string()), Some(marks));
            }
        }
    }
}

/// Sends the latest reports of the data plane to a server. The data plane repeats them, so a failed call needs no retry.
pub async fn forward_reports(mut events: broadcast::Receiver<Event>, plane: ControlPlane) {
    let reports_of = |event| match event {
        Event::Trials(reports) => Some(reports),
        _ => None,
    };
    loop {
        let first = match events.recv().await {
            Ok(event) => event,
            Err(RecvError::Lagged(_)) => continue,
            Err(RecvError::Closed) => return,
        };
        let queued = std::iter::once(first).chain(std::iter::from_fn(|| events.try_recv().ok()));
        let latest = queued.filter_map(reports_of).last();
        if let Some(reports) = latest {
            send(&reports, &plane).await;
        }
    }
}

async fn send(reports: &[Report], plane: &ControlPlane) {
    let request = rpc::TrialReports {
        node: String::new(),
        reports: Vec::from_iter(reports.iter().filter_map(|report| serde_json::to_string(report).ok())),
    };
    if let Ok(Err(status)) = timeout(REPORT_TIMEOUT, plane.rollouts().report(request)).await {
        tracing::debug!(%status, "cannot report the answers of pods on trial");
    }
}
