//! The configuration of the policy, as JSON with the names of Kubernetes' scheduler configuration.
use crate::names::HOSTNAME;
use sampan_sdk::pod_model::well_known::ZONE;
use serde::Deserialize;

/// The maximum weight, as in Kubernetes.
const MAX_WEIGHT: i64 = 100;
/// The maximum number of resources in `balancedResources`.
pub const MAX_BALANCED: usize = 8;

/// The plugin's configuration. Fields that are left out have Kubernetes' defaults.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Config {
    pub scoring_strategy: Strategy,
    pub balanced_resources: Balanced,
    pub weights: Weights,
    pub defaulting_type: Defaulting,
    pub default_constraints: Vec<DefaultConstraint>,
    pub hard_pod_affinity_weight: HardWeight,
    pub ignore_preferred_terms_of_existing_pods: bool,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq)]
pub enum Kind {
    #[default]
    LeastAllocated,
    MostAllocated,
    RequestedToCapacityRatio,
}

/// How the use of a node's resources is scored.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Strategy {
    #[serde(rename = "type")]
    pub kind: Kind,
    pub resources: Vec<Resource>,
    /// For `RequestedToCapacityRatio`: scores from 0 to 10 by utilization in percent, in ascending order.
    pub shape: Vec<Point>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Resource {
    pub name: String,
    #[serde(default = "one")]
    pub weight: i64,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Point {
    pub utilization: i64,
    pub score: i64,
}

/// The resources whose use should be balanced.
#[derive(Clone, Debug, Deserialize)]
#[serde(transparent)]
pub struct Balanced(pub Vec<Resource>);

/// The weights of Kubernetes' score plugins, by name. A weight of 0 disables a score.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields, default)]
pub struct Weights {
    pub node_resources_fit: i64,
    pub node_resources_balanced_allocation: i64,
    pub image_locality: i64,
    pub node_affinity: i64,
    pub taint_toleration: i64,
    pub inter_pod_affinity: i64,
    pub pod_topology_spread: i64,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq)]
pub enum Defaulting {
    /// Spreads over hosts with a skew of 3 and over zones with a skew of 5, both `ScheduleAnyway`.
    #[default]
    System,
    /// Uses `defaultConstraints`.
    List,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct DefaultConstraint {
    pub max_skew: u32,
    pub topology_key: String,
    pub when_unsatisfiable: WhenUnsatisfiable,
}

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
pub enum WhenUnsatisfiable {
    DoNotSchedule,
    ScheduleAnyway,
}

/// The weight of a required affinity of an existing pod.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(transparent)]
pub struct HardWeight(pub i32);

fn one() -> i64 {
    1
}

fn cpu_and_memory() -> Vec<Resource> {
    let resource = |name: &str| Resource {
        name: name.to_owned(),
        weight: 1,
    };
    vec![resource("cpu"), resource("memory")]
}

impl Default for Strategy {
    fn default() -> Self {
        Strategy {
            kind: Kind::default(),
            resources: cpu_and_memory(),
            shape: Vec::new(),
        }
    }
}

impl Default for Balanced {
    fn default() -> Self {
        Balanced(cpu_and_memory())
    }
}

impl Default for Weights {
    fn default() -> Self {
        Weights {
            node_resources_fit: 1,
            node_resources_balanced_allocation: 1,
            image_locality: 1,
            node_affinity: 2,
            taint_toleration: 3,
            inter_pod_affinity: 2,
            pod_topology_spread: 2,
        }
    }
}

impl Default for HardWeight {
    fn default() -> Self {
        HardWeight(1)
    }
}

impl Config {
    /// Parses the `config` of the Plugin object.
    ///
    /// # Errors
    /// Returns what is wrong, and in which field.
    pub fn read(text: &str) -> Result<Self, String> {
        let config: Config = serde_path_to_error::deserialize(&mut serde_json::Deserializer::from_str(text))
            .map_err(|error| format!("invalid config: {error}"))?;
        config.check()?;
        Ok(config)
    }

    fn check(&self) -> Result<(), String> {
        let weights = &self.weights;
        let all = [
            ("NodeResourcesFit", weights.node_resources_fit),
            (
                "NodeResourcesBalancedAllocation",
                weights.node_resources_balanced_allocation,
            ),
            ("ImageLocality", weights.image_locality),
            ("NodeAffinity", weights.node_affinity),
            ("TaintToleration", weights.taint_toleration),
            ("InterPodAffinity", weights.inter_pod_affinity),
            ("PodTopologySpread", weights.pod_topology_spread),
        ];
        if let Some((name, weight)) = all.iter().find(|(_, weight)| !(0..=MAX_WEIGHT).contains(weight)) {
            return Err(format!("weights.{name}: {weight} must be from 0 to {MAX_WEIGHT}"));
        }

        let strategy = &self.scoring_strategy;
        let resources = strategy.resources.iter().chain(&self.balanced_resources.0);
        if resources
            .clone()
            .any(|resource| !(1..=MAX_WEIGHT).contains(&resource.weight))
        {
            return Err(format!(
                "scoringStrategy.resources, balancedResources: a weight must be from 1 to {MAX_WEIGHT}"
            ));
        }
        if self.balanced_resources.0.len() > MAX_BALANCED {
            return Err(format!("balancedResources: at most {MAX_BALANCED} are allowed"));
        }
        if strategy.resources.is_empty() {
            return Err("scoringStrategy.resources: at least one is required".to_owned());
        }
        if strategy.kind == Kind::RequestedToCapacityRatio {
            check_shape(&strategy.shape)?;
        }

        if !(0..=100).contains(&self.hard_pod_affinity_weight.0) {
            return Err("hardPodAffinityWeight must be from 0 to 100".to_owned());
        }

        if self.defaulting_type == Defaulting::System && !self.default_constraints.is_empty() {
            return Err("defaultConstraints: only allowed if defaultingType is List".to_owned());
        }
        if self
            .default_constraints
            .iter()
            .any(|constraint| constraint.max_skew == 0)
        {
            return Err("defaultConstraints: maxSkew must be at least 1".to_owned());
        }
        Ok(())
    }

    /// Returns the spread constraints of pods that have none of their own.
    pub fn defaults(&self) -> Vec<DefaultConstraint> {
        let system = |max_skew, key: &str| DefaultConstraint {
            max_skew,
            topology_key: key.to_owned(),
            when_unsatisfiable: WhenUnsatisfiable::ScheduleAnyway,
        };
        match self.defaulting_type {
            Defaulting::System => vec![system(3, HOSTNAME), system(5, ZONE)],
            Defaulting::List => self.default_constraints.clone(),
        }
    }

    /// Returns the texts whose symbols the policy needs.
    pub fn texts(&self) -> Vec<String> {
        let resources = self.scoring_strategy.resources.iter().chain(&self.balanced_resources.0);
        let keys = self.defaults().into_iter().map(|constraint| constraint.topology_key);
        resources.map(|resource| resource.name.clone()).chain(keys).collect()
    }
}

fn check_shape(shape: &[Point]) -> Result<(), String> {
    if shape.is_empty() {
        return Err("scoringStrategy.shape: RequestedToCapacityRatio needs at least one point".to_owned());
    }
    let within = |point: &Point| (0..=100).contains(&point.utilization) && (0..=10).contains(&point.score);
    if !shape.iter().all(within) {
        return Err("scoringStrategy.shape: utilization must be from 0 to 100, score from 0 to 10".to_owned());
    }
    if shape.windows(2).any(|pair| pair[0].utilization >= pair[1].utilization) {
        return Err("scoringStrategy.shape: utilization must rise from point to point".to_owned());
    }
    Ok(())
}
