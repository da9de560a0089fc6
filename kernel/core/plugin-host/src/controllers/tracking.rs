//! The part of the controller loop that wakes a key when something changes that its last reconciliation has read.
use super::{ControllerLoop, call::Call, read_index::Read};
use crate::slot_instances::Role;
use sampan_api::{Key, kinds};
use std::{slice, sync::Arc, time::Duration};

/// The interval of reconciliations for a key whose reads do not fit into the index.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

impl ControllerLoop {
    pub(super) fn tracks_reads(&self) -> bool {
        let active = self.instances.active.as_ref();
        active.is_some_and(|running| running.instance.tracks_reads)
    }

    /// Replaces what is known of a key's reads with those of a call.
    pub(super) fn note_reads(&mut self, key: &Key, call: &Call) {
        let (Some(mut reads), Some(running)) = (call.take_reads(), &self.instances.active) else {
            return;
        };

        let plugin = || Key::new(sampan_api::plugin::RESOURCE, "", &running.plugin.name);
        for resource in reads.list.iter().filter(|read| !read.is_stored()).map(Read::resource) {
            if let Ok(meant) = kinds::of_name(resource) {
                let message = format!(
                    "it reads \"{resource}\", which finds nothing: name the resource \"{}\"",
                    meant.resource
                );
                self.events.warning(&plugin(), "UnknownResource", &message);
            }
        }

        // Nothing would ever remove the reads of a key without an object.
        if !call.reader.contains(key) {
            return self.reads.remove(key);
        }
        // The watch reports the changes of the key's own object, and its predicates must hold.
        if running.instance.watch_mapper.reconciles(key) {
            reads
                .list
                .retain(|read| !matches!(read, Read::Get(read) if read == key));
        }

        if reads.bytes <= Read::MAX_BYTES && self.reads.set(key, reads.list) {
            return;
        }

        self.reads.remove(key);
        self.queue.add(key.clone(), self.replica.now() + POLL_INTERVAL, "poll");
        let message = format!(
            "its reads exceed {} MiB, so it reconciles some objects every {} s: list objects in place of getting each",
            Read::MAX_BYTES >> 20,
            POLL_INTERVAL.as_secs()
        );
        self.events.warning(&plugin(), "TooManyReads", &message);
    }

    /// Empties the queue, so that the loop reconciles only what changes from now on. A fork begins in this way. A plugin that
    /// tracks reads is called for each key while there is time, and only its reads are kept.
    pub fn skip_queue(&mut self, has_time: &dyn Fn() -> bool) {
        let keys = self.queue.take(usize::MAX, self.replica.now());
        if self.tracks_reads() {
            let reader = self.reader();
            for (key, _) in keys.iter().take_while(|_| has_time()) {
                let call = self.call(key, &reader);
                let _ = self.instances.ask_once(Role::Active, |running| {
                    let plugin = running.instance.start(&running.plugin)?;
                    if plugin
                        .reconcile(slice::from_ref(key), Arc::clone(&call) as _, call.now_ms)
                        .is_err()
                    {
                        running.instance.stop();
                    }
                    Ok(())
                });
                self.note_reads(key, &call);
            }
        }
        self.queue = super::WorkQueue::default();
    }
}
