//! Explains where the active plugin would place a pod, and why. Queries are answered between two calls.
use super::SchedulingLoop;
use crate::{
    mirror::pods::{NO_POD, Place},
    queries::{ExplainQuery, PolicyQuery},
    refusal,
};
use sampan_api::{ApiError, Key, Reason, rpc};
use sampan_plugin_host::Role;
use sampan_sandbox::scheduler::{Explanation, NodeId, Pod, Score, Scorer, Verdict};

impl SchedulingLoop {
    /// Answers the pending queries. Callers that no longer wait are ignored.
    pub(super) fn answer_asked(&mut self) {
        for ask in std::mem::take(&mut self.asked) {
            match ask {
                PolicyQuery::Explain(ExplainQuery { pod, most, reply }) => drop(reply.send(self.explain(&pod, most))),
                PolicyQuery::Record(mut ask) => {
                    let begun = self.begin_recording(&ask);
                    if let Some(reply) = ask.reply.take() {
                        drop(reply.send(begun));
                    }
                }
            }
        }
    }

    fn explain(&mut self, key: &Key, most: u32) -> Result<rpc::SchedulingExplanation, ApiError> {
        let (pod, bound) = self.simulate_arrival(key)?;
        self.mirror.choose_labels_for(self.mirror.pods.number(key).into_iter());
        self.distribute_changes();
        let mirror = &self.mirror;
        let asked = self.instances.ask_once(Role::Active, |running| {
            let plugin = (running.plugin.name.clone(), running.plugin.digest.clone());
            Ok((running.instance.explain(mirror, pod, most)?, plugin))
        });
        match asked {
            None => Err(unavailable(
                "no scheduler plugin is active, and the built-in scheduler cannot explain its decisions",
            )),
            Some(Ok((explained, plugin))) => Ok(self.explanation(explained, plugin, bound)),
            Some(Err((plugin, error))) => {
                let words = format!("the plugin {} fails on this pod: {error}", plugin.name);
                self.instances.restart(Role::Active, plugin, super::make(&self.mirror));
                Err(unavailable(&words))
            }
        }
    }

    /// Returns a pod as the plugin would receive it, and the node that it is bound to.
    fn simulate_arrival(&self, key: &Key) -> Result<(Pod, String), ApiError> {
        let id = self.mirror.pods.number(key);
        let known = id.and_then(|id| Some((id, self.mirror.pods.get(id)?)));
        let Some((id, pod)) = known else {
            let why = "the pod has scheduling gates or has ended: it is not being scheduled";
            return Err(unavailable(why));
        };
        if let Some(why) = &pod.info.refused {
            return Err(unavailable(&format!("it cannot be scheduled: {why}")));
        }
        let mut asked = self.mirror.waiting(id).ok_or_else(|| ApiError::not_found(key))?;
        match &pod.place {
            Place::Waiting => Ok((asked, String::new())),
            Place::Bound { node, .. } => {
                asked.id = NO_POD.0;
                Ok((asked, node.to_string()))
            }
        }
    }

    fn explanation(
        &self,
        explained: Explanation,
        (policy, digest): (String, String),
        bound: String,
    ) -> rpc::SchedulingExplanation {
        let message = match explained.node {
            0 => refusal::text(
                &explained.refusal,
                &refusal::Preemption::default(),
                &self.mirror.symbols,
            ),
            _ => String::new(),
        };
        rpc::SchedulingExplanation {
            policy,
            digest,
            bound,
            message,
            node: self.mirror.nodes.name(NodeId(explained.node)).unwrap_or_default(),
            nodes: self.mirror.nodes.count() as u32,
            verdicts: explained.verdicts.iter().map(|verdict| self.verdict(verdict)).collect(),
        }
    }

    /// Says why the shadow prefers the second node to the first.
    pub(super) fn preference(&self, explained: &Explanation, nodes: [NodeId; 2]) -> Option<String> {
        let find = |node: NodeId| explained.verdicts.iter().find(|verdict| verdict.node == node.0);
        let own = self.verdict(find(nodes[1])?);
        let other = self.verdict(find(nodes[0])?);
        if !other.against.is_empty() {
            return Some(format!("the shadow excludes {}: ", other.node) + &other.against.join(", "));
        }
        let [first, second] = [&own, &other].map(|one| format!("{} at {}", one.node, one.total));
        let mut text = format!("the shadow scores {first} and {second}");
        for (one, other) in own.scores.iter().zip(&other.scores) {
            let lead = one.normalized.saturating_sub(other.normalized);
            let lead = lead.saturating_mul(one.weight);
            text.extend((lead != 0).then(|| format!(", {} {lead:+}", one.scorer)));
        }
        Some(text + if own.total == other.total { ": a tie" } else { "" })
    }

    fn verdict(&self, verdict: &Verdict) -> rpc::NodeVerdict {
        let against = verdict.against.iter();
        rpc::NodeVerdict {
            node: self.mirror.nodes.name(NodeId(verdict.node)).unwrap_or_default(),
            against: against
                .map(|rule| refusal::reason(rule, &self.mirror.symbols))
                .collect(),
            scores: verdict.scores.iter().map(score).collect(),
            total: verdict.total,
        }
    }
}

fn score(score: &Score) -> rpc::NodeScore {
    // Kubernetes' names of its score plugins.
    let scorer = match score.scorer {
        Scorer::Resources => "NodeResourcesFit",
        Scorer::Balance => "NodeResourcesBalancedAllocation",
        Scorer::Images => "ImageLocality",
        Scorer::NodeAffinity => "NodeAffinity",
        Scorer::Taints => "TaintToleration",
        Scorer::Affinity => "InterPodAffinity",
        Scorer::Spread => "PodTopologySpread",
    };
    rpc::NodeScore {
        scorer: scorer.to_owned(),
        raw: score.raw,
        normalized: score.normalized,
        weight: score.weight,
    }
}

fn unavailable(why: &str) -> ApiError {
    ApiError::new(Reason::Invalid, why.to_owned())
}
