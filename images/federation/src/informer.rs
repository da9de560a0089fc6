//! The worker's copy of its member's Works.
//!
//! A watch ends here with its first line, which may be one of several events of a revision. So an event only causes a list of
//! the metadata, and the Works with another resourceVersion are read again.
use crate::{
    api::{Api, Error, METADATA_LIST},
    work,
};
use federation_model::CLUSTER;
use object_views::metadata_of;
use sampan_image_http::Host;
use serde_json::Value;
use std::{collections::BTreeMap, time::Duration};

/// A shorter watch may end before its first event arrives.
const MIN_WATCH: Duration = Duration::from_millis(100);

pub struct Informer {
    path: String,
    /// By their names.
    pub works: BTreeMap<String, Value>,
    /// The revision of `works`; `None` if they may have changed since.
    revision: Option<String>,
}

impl Informer {
    pub fn new(member: &str) -> Self {
        Informer {
            path: format!("{}?labelSelector={CLUSTER}%3D{member}", work::collection()),
            works: BTreeMap::new(),
            revision: None,
        }
    }

    pub fn invalidate(&mut self) {
        self.revision = None;
    }

    /// Reads the changes. Returns false if a Work has changed meanwhile: an object that moves between two Works could then be
    /// missing in both copies.
    pub fn refresh<H: Host>(&mut self, hub: &mut Api<H>) -> Result<bool, Error> {
        if self.revision.is_some() {
            return Ok(true);
        }
        let mut versions = BTreeMap::new();
        let revision = hub.list(&self.path, METADATA_LIST, |work| {
            let metadata = metadata_of(work);
            versions.insert(metadata.name().to_owned(), metadata.resource_version().to_owned());
        })?;
        self.works.retain(|name, _| versions.contains_key(name));

        let mut is_consistent = true;
        for (name, version) in versions {
            let is_listed = |work: &Value| metadata_of(work).resource_version() == version;
            if !self.works.get(&name).is_some_and(is_listed) {
                let work = hub.find(&format!("{}/{name}", work::collection()))?;
                is_consistent &= work.as_ref().is_some_and(is_listed);
                self.works.extend(work.map(|work| (name, work)));
            }
        }
        self.revision = is_consistent.then_some(revision);
        Ok(is_consistent)
    }

    /// Waits until a Work may have changed, at most for `timeout`.
    pub fn wait<H: Host>(&mut self, hub: &mut Api<H>, timeout: Duration) -> Result<(), Error> {
        if let Some(revision) = self.revision.take()
            && !hub.wait_for_change(&self.path, &revision, timeout.max(MIN_WATCH))?
        {
            self.revision = Some(revision);
        }
        Ok(())
    }
}
