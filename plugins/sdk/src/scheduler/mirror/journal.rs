//! A journal of changed nodes, from which indexes are brought up to date.

/// The bit of an entry that is set if more than the pods of the node changed.
const SHAPE: u32 = 1 << 31;

/// The numbers of changed nodes, oldest first.
///
/// ```
/// let mut journal = sampan_sdk::scheduler::mirror::Journal::default();
/// journal.touch(1, false, 2);
/// let seen = journal.end();
/// journal.touch(2, true, 2);
/// assert_eq!(journal.since(seen).unwrap().map(|touched| touched.node).collect::<Vec<_>>(), [2]);
/// ```
#[derive(Debug, Default)]
pub struct Journal {
    entries: Vec<u32>,
    /// The number of entries that were dropped from the front.
    forgotten: usize,
}

/// A changed node.
#[derive(Clone, Copy, Debug)]
pub struct Touched {
    pub node: u32,
    /// Set if its labels, taints or amounts changed, not only its pods.
    pub shape: bool,
}

impl Journal {
    /// Records that a node changed. `nodes` is the number of nodes.
    pub fn touch(&mut self, node: u32, shape: bool, nodes: usize) {
        self.entries.push(node | if shape { SHAPE } else { 0 });
        // A reader that is this far behind is faster if it starts over.
        if self.entries.len() > 4 * nodes + 1024 {
            let half = self.entries.len() / 2;
            self.entries.drain(..half);
            self.forgotten += half;
        }
    }

    /// Returns the position after the newest entry.
    pub fn end(&self) -> usize {
        self.forgotten + self.entries.len()
    }

    /// Returns the changes since a position, or `None` if they are no longer recorded.
    pub fn since(&self, position: usize) -> Option<impl ExactSizeIterator<Item = Touched> + '_> {
        let entries = self.entries.get(position.checked_sub(self.forgotten)?..)?;
        Some(entries.iter().map(|entry| Touched {
            node: entry & !SHAPE,
            shape: entry & SHAPE != 0,
        }))
    }
}
