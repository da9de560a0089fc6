//! The state of the policy, and its functions `sync`, `place` and `explain`.
mod explain;
mod index_cache;
mod place;

use crate::{
    Cluster,
    config::{Config, DefaultConstraint, Defaulting},
    counts::{Counts, TermWeights},
    full_scan,
    index::{Pair, Question, ScoreContext, Scratch},
    names::Names,
    rules::{Compiler, RuleCache},
    score::Scores,
};
use index_cache::IndexCache;
use sampan_sdk::scheduler::types::Changes;

/// The maximum number of sets of rules. If it is exceeded, all are discarded and compiled again on demand.
const MAX_RULES: usize = 1 << 16;

/// The state of the plugin.
pub struct Engine {
    config: Config,
    defaults: Vec<DefaultConstraint>,
    scores: Scores,
    weights: [i64; 7],
    pub cluster: Cluster,
    rule_cache: RuleCache,
    index_cache: IndexCache,
    scratch: Scratch,
    locality: u64,
    synced: u64,
}

impl Default for Engine {
    fn default() -> Self {
        Engine::new(Config::default())
    }
}

impl Engine {
    pub fn new(config: Config) -> Self {
        Engine {
            defaults: config.defaults(),
            scores: Scores::new(&config),
            weights: full_scan::weights(&config.weights),
            cluster: cluster_of(&config),
            config,
            rule_cache: RuleCache::default(),
            index_cache: IndexCache::default(),
            scratch: Scratch::default(),
            locality: 0,
            synced: 0,
        }
    }

    /// Receives the `config` of the Plugin object, before all other calls.
    ///
    /// # Errors
    /// Returns what is wrong with the config.
    pub fn configure(&mut self, config: &str) -> Result<(), String> {
        *self = Engine::new(Config::read(config)?);
        Ok(())
    }

    /// Brings the mirror from revision `base` to `next`. If `base` is 0, the mirror is discarded first.
    ///
    /// # Errors
    /// Fails if the mirror is not at `base`, or if a change does not fit it. The next sync must then start from 0.
    pub fn sync(&mut self, base: u64, next: u64, changes: Changes) -> Result<(), String> {
        if base == 0 {
            *self = Engine::new(self.config.clone());
        } else if base != self.synced {
            return Err(format!("the mirror is at {}, not at {base}", self.synced));
        }
        for class in changes
            .classes
            .iter()
            .map(|class| class.id)
            .chain(changes.classes_gone.iter().copied())
        {
            self.rule_cache.forget(class);
        }
        let applied = self.cluster.apply(changes);
        self.synced = if applied.is_ok() { next } else { 0 };
        if self.rule_cache.len() > MAX_RULES {
            self.cluster.start_anew();
        }
        applied
    }

    /// Returns the number of a class's current rules.
    fn rules_of(&mut self, class: u32) -> Option<u32> {
        let counts = &self.cluster.counts;
        let topology = &self.cluster.counts.topology;
        if self.rule_cache.follow(counts.generation) || self.locality != topology.locality {
            self.locality = topology.locality;
            self.index_cache = IndexCache::default();
        }
        if let Some(rules) = self.rule_cache.known(class, counts.carried.len()) {
            return Some(rules);
        }
        let class = self.cluster.mirror.class(class)?.clone_without_pods();
        let mut compiler = Compiler {
            cluster: &mut self.cluster,
            defaults: &self.defaults,
            system: self.config.defaulting_type == Defaulting::System,
        };
        Some(self.rule_cache.rules_of(&mut compiler, &class))
    }

    /// Runs `task` with the indexes of a set of rules.
    fn with_index<T>(
        &mut self,
        rules: u32,
        task: impl FnOnce(&mut Pair<'_>, &ScoreContext<'_>, &Question, &mut Scratch) -> T,
    ) -> T {
        let context = ScoreContext {
            cluster: &self.cluster,
            scores: &self.scores,
            weights: &self.weights,
        };
        let numbered = (rules, self.rule_cache.get(rules));
        let task =
            |pair: &mut Pair<'_>, question: &Question, scratch: &mut Scratch| task(pair, &context, question, scratch);
        self.index_cache.with(&context, numbered, &mut self.scratch, task)
    }
}

/// Creates an empty cluster whose counts follow the config.
fn cluster_of(config: &Config) -> Cluster {
    let texts = config.texts();
    let term_weights = TermWeights {
        hard_weight: config.hard_pod_affinity_weight.0,
        preferred: !config.ignore_preferred_terms_of_existing_pods,
    };
    Cluster::new(
        Names::watching(texts.iter().map(String::as_str)),
        Counts::new(term_weights),
    )
}
