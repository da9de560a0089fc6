//! Gives the data plane the names of Services and their endpoints.
use super::{facts, persist};
use crate::objects::endpoints;
use sampan_api::{ApiError, Object};
use sampan_client::WatchEvent;
use sampan_data_plane::{
    Changes, DataPlane, Table,
    tables::{Services, Slices},
};
use sampan_supervision::spawn_loop;
use std::{path::PathBuf, sync::Arc};
use tokio::sync::Notify;
use tokio_util::task::AbortOnDropHandle;

pub struct DnsNames {
    data_plane: DataPlane,
    changed: Arc<Notify>,
    _storing: AbortOnDropHandle<()>,
}

impl DnsNames {
    /// Starts with the names of the file, unless the data plane has some. Must be called within a tokio runtime. Blocks.
    pub fn start(data_plane: &DataPlane, file: PathBuf) -> Self {
        let changed = Arc::new(Notify::new());
        if data_plane.is_empty::<Services>() {
            persist::restore(&file, data_plane);
        } else {
            // The previous agent may have ended before it stored its last changes.
            changed.notify_one();
        }
        let storing = spawn_loop(persist::keep(file, data_plane.clone(), changed.clone()));
        DnsNames {
            data_plane: data_plane.clone(),
            changed,
            _storing: AbortOnDropHandle::new(storing),
        }
    }

    /// Applies the events of any resource.
    pub fn take(&self, resource: &str, events: &[WatchEvent]) {
        match resource {
            "services" => self.apply::<Services>(events, |one| facts::of_service(one).map(Some), |facts| &facts.uid),
            endpoints::RESOURCE => self.apply::<Slices>(events, facts::of_slice, |facts| &facts.uid),
            _ => {}
        }
    }

    fn apply<T: Table<Key = (String, String)>>(
        &self,
        events: &[WatchEvent],
        facts_of: fn(&Object) -> Result<Option<T::Value>, ApiError>,
        uid_of: fn(&T::Value) -> &String,
    ) {
        let key = |object: &Object| (object.metadata.namespace.clone(), object.metadata.name.clone());
        let mut changes = Changes::default();
        for event in events {
            match event {
                WatchEvent::Applied(object) => match facts_of(object) {
                    Ok(facts) => changes.set::<T>(&key(object), facts.as_ref()),
                    Err(error) => {
                        tracing::warn!(object = object.metadata.name, %error, "the DNS server ignores an invalid object");
                    }
                },
                WatchEvent::Deleted(object) => changes.set::<T>(&key(object), None),
                WatchEvent::Synced(uids) => {
                    self.commit(std::mem::take(&mut changes));
                    let rows = self.data_plane.rows::<T>().into_iter();
                    let gone = rows.filter(|(_, entry)| !uids.contains(uid_of(&entry.value)));
                    gone.for_each(|(key, _)| changes.set::<T>(&key, None));
                }
            }
        }
        self.commit(changes);
    }

    fn commit(&self, changes: Changes) {
        if self.data_plane.commit(changes) {
            self.changed.notify_one();
        }
    }
}
