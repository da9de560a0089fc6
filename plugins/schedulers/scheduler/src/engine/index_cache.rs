//! Caches indexes, and finds those that belong to a set of rules.
use crate::{
    hashing::Map,
    index::{Index, Layout, Pair, Question, ScoreContext, Scratch},
    rules::Rules,
};
use sampan_sdk::scheduler::lru::to_evict;
use std::rc::Rc;

/// New indexes may have this many entries before all are measured again: a small part of the cache's limit.
const MAX_UNMEASURED: usize = 1 << 14;

/// The least number of entries that an index counts as.
const MIN_ENTRIES: usize = 64;

/// Identifies a base index: the rules that do not depend on other pods, and the topology keys.
type BaseKey = (Rules, (Vec<u32>, Vec<u32>));

/// The indexes of a set of rules, by their positions.
struct Asked {
    question: Question,
    base_rules: Rc<Rules>,
    base_layout: Rc<Layout>,
    /// The base index, which other rules may share.
    base: usize,
    /// The marks index of these rules alone; `None` if nothing is counted on single nodes.
    marks: Option<usize>,
}

/// All indexes.
#[derive(Default)]
pub struct IndexCache {
    /// By the number of the rules.
    asked: Vec<Option<Rc<Asked>>>,
    base_indexes: Map<BaseKey, usize>,
    indexes: Vec<Option<Box<Index>>>,
    clock: u64,
    unmeasured: usize,
}

impl IndexCache {
    /// Runs `task` with the indexes of a set of rules, which are built if necessary.
    pub fn with<T>(
        &mut self,
        context: &ScoreContext<'_>,
        (number, rules): (u32, Rc<Rules>),
        scratch: &mut Scratch,
        task: impl FnOnce(&mut Pair<'_>, &Question, &mut Scratch) -> T,
    ) -> T {
        let asked = self.asked(context, number, rules);
        let question = &asked.question;
        self.clock += 1;
        let mut base = self.take(asked.base, context, scratch, || {
            Index::build(context, Rc::clone(&asked.base_rules), Rc::clone(&asked.base_layout))
        });
        let mut marks = asked.marks.map(|marks| {
            self.take(marks, context, scratch, || {
                Index::build(context, Rc::clone(&question.rules), Rc::clone(&question.layout))
            })
        });
        let mut pair = Pair {
            base: &mut base,
            marks: marks.as_deref_mut(),
        };
        let done = task(&mut pair, question, scratch);
        self.indexes[asked.base] = Some(base);
        if let Some(place) = asked.marks {
            self.indexes[place] = marks;
        }
        done
    }

    /// Takes an index out of the cache; it is built if necessary.
    fn take(
        &mut self,
        place: usize,
        context: &ScoreContext<'_>,
        scratch: &mut Scratch,
        build: impl FnOnce() -> Index,
    ) -> Box<Index> {
        let mut index = self.indexes[place].take().unwrap_or_else(|| {
            let index = Box::new(build());
            self.make_space(context, index.size());
            scratch.work += index.size();
            index
        });
        index.used = self.clock;
        index
    }

    fn asked(&mut self, context: &ScoreContext<'_>, number: u32, rules: Rc<Rules>) -> Rc<Asked> {
        let place = number as usize;
        if self.asked.len() <= place {
            self.asked.resize_with(place + 1, || None);
        }
        if let Some(asked) = &self.asked[place] {
            return Rc::clone(asked);
        }

        let layout = Rc::new(Layout::of(&rules, &context.cluster.counts));
        let base = (rules.base(), layout.both_keys());
        let base_rules = Rc::new(base.0.clone());
        let next = self.indexes.len();
        let base = *self.base_indexes.entry(base).or_insert(next);
        if base == next {
            self.indexes.push(None);
        }
        let marks = (!layout.is_base()).then(|| {
            self.indexes.push(None);
            self.indexes.len() - 1
        });

        let asked = Rc::new(Asked {
            base_layout: Rc::new(layout.base()),
            question: Question { rules, layout },
            base_rules,
            base,
            marks,
        });
        self.asked[place] = Some(Rc::clone(&asked));
        asked
    }

    /// Evicts other indexes so that one of this size fits.
    fn make_space(&mut self, context: &ScoreContext<'_>, size: usize) {
        // An index may grow to an entry for each node.
        self.unmeasured += size.max(context.cluster.mirror.node_count()).max(MIN_ENTRIES);
        if self.unmeasured < MAX_UNMEASURED {
            return;
        }
        self.unmeasured = 0;
        let kept = self
            .indexes
            .iter()
            .map(|index| Some((index.as_ref()?.used, index.as_ref()?.size())));
        for place in to_evict(kept, size, context.cluster.mirror.node_count()) {
            self.indexes[place] = None;
        }
    }
}
