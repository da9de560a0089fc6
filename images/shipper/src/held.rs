//! Lines that a working receiver has rejected. They wait here for their next attempt, while later ones are sent.
//!
//! The saved position of their log stays before them, so the next shipper sends them again.
use crate::{
    batch::{Batch, Item},
    state::Progress,
};
use std::{collections::BTreeMap, time::Instant};

/// Held bytes of one log, and of all, above which further lines stay in their files.
const MAX_OF_LOG: usize = 512 << 10;
const MAX_OF_ALL: usize = 8 << 20;

/// Each part counts this many further bytes, since it takes a request of its own.
const COST_OF_PART: usize = 4 << 10;

/// The rejections of some lines in a row, by a receiver that takes others.
#[derive(Clone, Copy, Default)]
pub struct Rejections {
    /// Those after which lines are refused in the end.
    pub failures: u32,
    /// Those that are waited out.
    pub waits: u32,
    /// Those by silence, including one of the request that the lines were split from.
    pub timeouts: u32,
}

/// Lines of a batch that are sent together.
pub struct Part {
    pub items: Vec<Item>,
    pub rejections: Rejections,
}

impl Part {
    pub fn new(items: impl Into<Vec<Item>>) -> Part {
        Part {
            items: items.into(),
            rejections: Rejections::default(),
        }
    }
}

/// A log with held lines.
pub struct HeldLog {
    /// Its progress before the first of them.
    pub progress: Option<Progress>,
    read: u64,
    bytes: usize,
}

impl HeldLog {
    pub fn is_full(&self) -> bool {
        self.bytes > MAX_OF_LOG
    }
}

#[derive(Default)]
pub struct Held {
    /// Each with the time of its next attempt, and a batch with its bytes.
    parts: Vec<(Instant, Part, Batch)>,
}

impl Held {
    pub fn push(&mut self, mut part: Part, from: &Batch, due: Instant) {
        let mut batch = from.empty();
        batch.copy_lines(from, &mut part.items);
        self.parts.push((due, part, batch));
    }

    /// Moves the parts that are due into a batch until it is full, the longest overdue first.
    pub fn take_due(&mut self, now: Instant, into: &mut Batch) -> Vec<Part> {
        self.parts.sort_by_key(|(due, ..)| std::cmp::Reverse(*due));
        let mut taken = Vec::new();
        while let Some((_, mut part, batch)) = self.parts.pop_if(|(due, ..)| *due <= now && !into.is_full()) {
            into.copy_lines(&batch, &mut part.items);
            taken.push(part);
        }
        taken
    }

    pub fn is_full(&self) -> bool {
        self.logs().values().map(|log| log.bytes).sum::<usize>() > MAX_OF_ALL
    }

    /// Returns the logs of the lines, by their names.
    pub fn logs(&self) -> BTreeMap<String, HeldLog> {
        let mut logs = BTreeMap::new();
        for (_, part, _) in &self.parts {
            for items in part.items.chunk_by(|one, next| one.start.read == next.start.read) {
                let start = &items[0].start;
                let log = logs.entry(start.log.clone()).or_insert(HeldLog {
                    progress: None,
                    read: u64::MAX,
                    bytes: 0,
                });
                log.bytes += COST_OF_PART + items.iter().map(Item::bytes).sum::<usize>();
                if start.read < log.read {
                    (log.progress, log.read) = (start.progress, start.read);
                }
            }
        }
        logs
    }
}
