//! Records the input and the answers of a slot's plugin for a client.
//!
//! The recorder is kept up to date like a plugin instance: it starts with everything, and then records what changed. It
//! delays nothing: lines wait in memory until the client takes them, up to the maximum size of a recording.
//!
//! Keeps the invariant P9 of `docs/internals/plugins.md`.
use super::SchedulingLoop;
use crate::{
    mirror::{
        Mirror,
        delta::{self, DirtySet},
    },
    queries::{RecordQuery, Recorded},
    recording::{self, Header, Line, MAX_RECORDING_BYTES, Place},
};
use sampan_api::{
    ApiError, Key, Reason,
    plugin::{self, PluginSpec},
};
use sampan_sandbox::scheduler::{Placement, Pod, PodGroup};
use std::time::Duration;
use tokio::sync::mpsc;

/// A recording under way.
pub struct Recorder {
    to: mpsc::UnboundedSender<Recorded>,
    pending: DirtySet,
    /// The recording has the symbols below this number.
    symbols: usize,
    /// Number of decisions that are still to be recorded.
    left: u64,
    bytes: u64,
    /// The last decision was recorded: the next sync, which has its outcome, ends the recording.
    last: bool,
    done: bool,
}

impl Recorder {
    fn begin(mirror: &Mirror, header: Header, most: u64) -> (Self, mpsc::UnboundedReceiver<Recorded>) {
        let (to, from) = mpsc::unbounded_channel();
        let mut recorder = Recorder {
            to,
            pending: mirror.everything(),
            symbols: 1,
            left: if most == 0 { u64::MAX } else { most },
            bytes: 0,
            last: false,
            done: false,
        };
        recorder.write(&Line::Recording(header));
        recorder.sync(mirror);
        (recorder, from)
    }

    /// Adds changes to be written with the next sync.
    pub fn add_pending(&mut self, dirty: &DirtySet) {
        self.pending.add(dirty);
    }

    /// Writes the pending changes.
    pub fn sync(&mut self, mirror: &Mirror) {
        if self.is_done() || (self.pending.is_empty() && self.symbols == mirror.symbols.count()) {
            return;
        }
        let pending = std::mem::take(&mut self.pending);
        for changes in delta::changes(mirror, &pending, self.symbols) {
            self.write(&Line::Sync(changes));
        }
        self.symbols = mirror.symbols.count();
        self.done |= self.last;
    }

    /// Writes a call and its answer, after the changes that the plugin received before it.
    pub fn place(&mut self, mirror: &Mirror, pods: &[Pod], groups: &[PodGroup], answer: &Placement, took: Duration) {
        self.sync(mirror);
        if self.is_done() {
            return;
        }
        let name = |pod: &Pod| mirror.pods.get(pod.id()).map_or_else(String::new, |pod| pod.key.path());
        self.left = self.left.saturating_sub(answer.nodes.len() as u64);
        self.write(&Line::Place(Place {
            pods: pods.to_vec(),
            groups: groups.to_vec(),
            names: pods.iter().map(name).collect(),
            answer: answer.clone(),
            micros: u64::try_from(took.as_micros()).unwrap_or(u64::MAX),
        }));
        self.last = self.left == 0;
    }

    fn write(&mut self, line: &Line) {
        match recording::line(line) {
            Ok(text) => {
                self.bytes += text.len() as u64;
                if self.bytes > MAX_RECORDING_BYTES {
                    let limit = MAX_RECORDING_BYTES >> 20;
                    self.end(&format!("it would exceed {limit} MiB"));
                } else {
                    self.done |= self.to.send(Recorded::Line(text)).is_err();
                }
            }
            Err(error) => self.end(&error.to_string()),
        }
    }

    /// Ends the recording early.
    pub fn end(&mut self, why: &str) {
        if !self.done {
            // The client may be gone already.
            let _ = self.to.send(Recorded::End(why.to_owned()));
            self.done = true;
        }
    }

    /// Returns whether the recording has ended.
    pub fn is_done(&self) -> bool {
        self.done || self.to.is_closed()
    }
}

impl SchedulingLoop {
    /// Starts a recording of this slot.
    pub(super) fn begin_recording(&mut self, ask: &RecordQuery) -> Result<mpsc::UnboundedReceiver<Recorded>, ApiError> {
        let refused = |why: &str| Err(ApiError::new(Reason::Invalid, why.to_owned()));
        if !self.instances.may_decide() {
            let why = "this server is not the leader: it schedules no pods".to_owned();
            return Err(ApiError::new(Reason::Unavailable, why));
        }
        if self.recorder.as_ref().is_some_and(|recorder| !recorder.is_done()) {
            return refused("this slot is already being recorded: wait until that recording ends");
        }
        let Some(plugin) = self.instances.active.as_ref().map(|running| running.plugin.clone()) else {
            return refused("no scheduler plugin is active, and the built-in scheduler cannot be recorded");
        };

        self.distribute_changes();
        let state = self.replica.snapshot();
        let object = state.get(&Key::new(plugin::RESOURCE, "", &plugin.name));
        let spec = object.and_then(|object| object.field::<PluginSpec>("spec").ok());
        let header = Header {
            cluster: ask.cluster.clone(),
            slot: self.slot.clone(),
            policy: plugin.name,
            digest: plugin.digest,
            config: spec.unwrap_or_default().config,
            revision: state.revision(),
            at_ms: self.replica.now_millis(),
            ..Header::default()
        };

        let (recorder, lines) = Recorder::begin(&self.mirror, header.of_this_version(), ask.decisions);
        self.recorder = Some(recorder);
        Ok(lines)
    }

    /// Writes pending changes to the recording, and ends it if this server no longer leads or another plugin is active.
    pub(super) fn keep_recording(&mut self, term: Option<u64>) {
        let Some(recorder) = &mut self.recorder else { return };
        recorder.sync(&self.mirror);
        let decides = self.instances.active.as_ref().map(|running| &running.plugin);
        if term.is_none() {
            recorder.end("this server is no longer the leader");
        } else if decides != self.decides.as_ref() {
            recorder.end("another plugin was activated");
        }
        if recorder.is_done() {
            self.recorder = None;
        }
    }
}
