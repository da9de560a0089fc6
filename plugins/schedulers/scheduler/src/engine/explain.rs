//! Explains where a pod would be placed now.
use super::Engine;
use crate::full_scan::{SCORERS, ScoredNode};
use sampan_sdk::scheduler::{
    batch::refusal,
    types::{Explanation, Pod, Score, Verdict},
};

impl Engine {
    /// Evaluates all nodes for a pod, and returns which one would be chosen.
    pub fn explain(&mut self, pod: &Pod, most: u32) -> Explanation {
        let Some(rules) = self.rules_of(pod.class) else {
            return Explanation {
                node: 0,
                refusal: refusal(self.cluster.mirror.node_count(), Vec::new()),
                verdicts: Vec::new(),
            };
        };

        // The pod's own nomination must not count against it.
        let nomination = self.cluster.mirror.drop_nomination(pod.id);
        let nominated = nomination.as_ref().map_or(0, |nomination| nomination.node);
        let mut scan = self.scan(pod, rules);
        let node = self.best(pod, rules, nominated).unwrap_or(0);
        if let Some(nomination) = nomination {
            self.cluster.mirror.nominate(nomination);
        }

        scan.scored
            .sort_unstable_by_key(|scored| (-scored.total, scored.pods, scored.node));
        let scored = scan.scored.iter().map(|scored| self.verdict(scored));
        let refused = scan.refused.iter().map(|(node, against)| Verdict {
            node: *node,
            against: against.clone(),
            scores: Vec::new(),
            total: 0,
        });
        let verdicts = scored.chain(refused).take(most as usize).collect();
        Explanation {
            node,
            refusal: self.counted(scan.refused),
            verdicts,
        }
    }

    fn verdict(&self, scored: &ScoredNode) -> Verdict {
        let score = |place: usize| Score {
            scorer: SCORERS[place],
            raw: scored.raw[place],
            normalized: scored.normalized[place],
            weight: self.weights[place],
        };
        Verdict {
            node: scored.node,
            against: Vec::new(),
            scores: (0..SCORERS.len()).map(score).collect(),
            total: scored.total,
        }
    }
}
