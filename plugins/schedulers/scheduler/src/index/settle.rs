//! Determines the base, the cell and the rank of a node in an index.
use super::{
    Base, Index, NONE, ScoreContext,
    cell::{self, Cell},
    positions::NodePosition,
};
use crate::{
    hashing::Map,
    mirror::Node,
    score::images,
    single_node::{Altered, expect_awaited},
};
use sampan_sdk::scheduler::types::Rule;

impl Index {
    /// Moves a node to the cell and rank of its current state.
    pub(super) fn update_node(&mut self, context: &ScoreContext<'_>, node: &Node, shape: bool) {
        let old = self.positions.get(node.id);
        let base = match old.filter(|_| !shape) {
            Some(old) => old.base,
            None => self.base_of(context, node),
        };
        let (cell, rank) = self.place_of(context, node, base);
        let position = NodePosition { base, cell, rank };
        if old == Some(position) {
            return;
        }
        if let Some(old) = old {
            self.cells[old.cell as usize].live -= 1;
        }
        let home = &mut self.cells[cell as usize];
        home.live += 1;
        if home.against.is_empty() {
            home.push(cell::rank(rank, node.id));
            self.entries += 1;
        }
        self.positions.set(node.id, position);
    }

    fn base_of(&mut self, context: &ScoreContext<'_>, node: &Node) -> u32 {
        let rules = &self.rules;
        let mirror = &context.cluster.mirror;
        let against = rules.against(node, &mirror.names);
        let open = against.is_none();
        let base = Base {
            preferred_weight: if open {
                rules.preferred_weight(node, &mirror.names)
            } else {
                0
            },
            soft_taints: if open { rules.soft_taints(node) } else { 0 },
            images: if open { images(mirror, &rules.images, node) } else { 0 },
            parts: if open {
                self.layout.parts(&context.cluster.counts, node.id)
            } else {
                Vec::new()
            },
            present: if open {
                self.layout.present(&context.cluster.counts, node.id)
            } else {
                0
            },
            against,
        };

        // Consecutive nodes are often equivalent.
        let last = self.last_base as usize;
        if self.bases.get(last) == Some(&base) {
            return self.last_base;
        }
        if let Some(id) = self.base_ids.get(&base) {
            self.last_base = *id;
            return *id;
        }

        let id = self.bases.len() as u32;
        self.last_base = id;
        self.base_ids.insert(base.clone(), id);
        self.number_parts(&base.parts);
        self.bases.push(base);
        self.plain.push(NONE);
        id
    }

    /// Assigns positions to the domains of a new base.
    fn number_parts(&mut self, parts: &[u32]) {
        if self.dense_ids.len() < parts.len() {
            self.dense_ids.resize_with(parts.len(), Map::default);
        }
        let number = |(part, ids): (&u32, &mut Map<u32, u32>)| {
            let next = ids.len() as u32;
            *ids.entry(*part).or_insert(next)
        };
        self.dense
            .push(parts.iter().zip(&mut self.dense_ids).map(number).collect());
    }

    /// Returns the cell of a node, and the upper half of its rank.
    fn place_of(&mut self, context: &ScoreContext<'_>, node: &Node, base_id: u32) -> (u32, u32) {
        let base = &self.bases[base_id as usize];
        if base.against.is_some() && self.plain[base_id as usize] != NONE {
            return (self.plain[base_id as usize], 0);
        }
        if let Some(rule) = base.against {
            let cell = self.closed_cell(vec![rule]);
            self.plain[base_id as usize] = cell;
            return (cell, 0);
        }

        let rules = self.rules.clone();
        if !self.has_room(context, node) {
            let mut altered = Altered::new(context.cluster, node);
            expect_awaited(&mut altered, rules.priority);
            return (self.closed_cell(altered.against(&rules)), 0);
        }

        let demand = &rules.demand;
        let room = &node.room;
        let names = &context.cluster.mirror.names;
        let [fit, balance, images, ..] = context.weights;
        let score = match (*fit, *balance) {
            (0, 0) => 0,
            (fit, 0) => fit * context.scores.fit(demand, room, names),
            (0, balance) => balance * context.scores.balance(demand, room, names),
            (fit, balance) => {
                fit * context.scores.fit(demand, room, names) + balance * context.scores.balance(demand, room, names)
            }
        };
        let score = score + images * base.images;
        let upper = cell::upper(score, room.pods);
        (self.open_cell(context, node, base_id), upper)
    }

    fn has_room(&self, context: &ScoreContext<'_>, node: &Node) -> bool {
        let rules = &self.rules;
        if node.nominated.is_empty() {
            return node.room.fits(&rules.demand);
        }
        let mut altered = Altered::new(context.cluster, node);
        expect_awaited(&mut altered, rules.priority);
        altered.has_room(rules)
    }

    fn open_cell(&mut self, context: &ScoreContext<'_>, node: &Node, base: u32) -> u32 {
        let plain = self.layout.is_base();
        if plain && self.plain[base as usize] != NONE {
            return self.plain[base as usize];
        }
        let mut key = std::mem::take(&mut self.key);
        key.clear();
        key.push(base.cast_signed());
        self.layout.add_locals(&context.cluster.counts, node.id, &mut key);
        let id = self.cell_by(&key, node.id);
        self.key = key;
        if plain {
            self.plain[base as usize] = id;
        }
        id
    }

    /// Returns the cell for a key. The node's current cell is checked first, since most changes do not move a node.
    fn cell_by(&mut self, key: &[i32], node: u32) -> u32 {
        let now = self.positions.get(node).map_or(NONE, |position| position.cell);
        let same = |cell: &&Cell| cell.base.cast_signed() == key[0] && cell.locals == key[1..];
        if self.cells.get(now as usize).filter(same).is_some() {
            return now;
        }
        if let Some(id) = self.cell_ids.get(key) {
            return *id;
        }
        let id = self.cells.len() as u32;
        self.cells.push(Cell::open(key[0].cast_unsigned(), key[1..].to_vec()));
        self.cell_ids.insert(key.to_vec(), id);
        id
    }

    fn closed_cell(&mut self, against: Vec<Rule>) -> u32 {
        if let Some(id) = self.closed.get(&against) {
            return *id;
        }
        let id = self.cells.len() as u32;
        self.cells.push(Cell::closed(against.clone()));
        self.closed.insert(against, id);
        id
    }
}
