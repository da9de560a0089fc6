//! Counts why nodes are infeasible, by rows of an index.
use super::{Pair, Question, ScoreContext, Scratch};
use sampan_sdk::scheduler::{
    batch::refusal,
    types::{Refusal, Rule},
};

impl Pair<'_> {
    /// Returns how many nodes each rule excludes.
    pub fn refusal(&mut self, context: &ScoreContext<'_>, question: &Question, scratch: &mut Scratch) -> Refusal {
        scratch.work += self.catch_up(context);
        let counts = &context.cluster.counts;
        scratch.prepare(&question.rules, counts);
        self.make_rows(question, scratch);
        let mut all: Vec<(Rule, u32)> = Vec::new();
        for cell in self.base.cells.iter().filter(|cell| cell.live > 0) {
            all.extend(cell.against.iter().map(|rule| (*rule, cell.live)));
        }
        for row in &scratch.rows {
            let against = self.base.pods_against(question, row, scratch, counts);
            all.extend(against.map(|rule| (rule, row.live)));
        }
        refusal(context.cluster.mirror.node_count(), all)
    }
}
