//! Scores nodes by their resources: least and most allocated, requested to capacity, balanced allocation.
use super::BEST;
use crate::{
    config::{Config, Kind, MAX_BALANCED, Point, Resource},
    mirror::{Demand, NodeResources},
    names::Names,
};

/// A resource and its weight.
#[derive(Clone, Debug)]
struct Weighed {
    what: ResourceKind,
    weight: i64,
}

#[derive(Clone, Debug)]
enum ResourceKind {
    Cpu,
    Memory,
    Storage,
    Extended(String),
}

/// The scores of resources, as configured.
#[derive(Clone, Debug)]
pub struct Scores {
    kind: Kind,
    resources: Vec<Weighed>,
    balanced: Vec<Weighed>,
    /// Utilization in percent, and scores up to 100.
    shape: Vec<Point>,
}

impl Scores {
    pub fn new(config: &Config) -> Self {
        let weighed = |resource: &Resource| Weighed {
            what: match &*resource.name {
                "cpu" => ResourceKind::Cpu,
                "memory" => ResourceKind::Memory,
                "ephemeral-storage" => ResourceKind::Storage,
                other => ResourceKind::Extended(other.to_owned()),
            },
            weight: resource.weight,
        };
        let all = |resources: &[Resource]| resources.iter().map(weighed).collect();
        let scaled = |point: &Point| Point {
            score: point.score * 10,
            ..*point
        };
        Scores {
            kind: config.scoring_strategy.kind,
            resources: all(&config.scoring_strategy.resources),
            balanced: all(&config.balanced_resources.0),
            shape: config.scoring_strategy.shape.iter().map(scaled).collect(),
        }
    }

    /// Returns the `NodeResourcesFit` score of a node with the pod on it.
    pub fn fit(&self, demand: &Demand, room: &NodeResources, names: &Names) -> i64 {
        let mut sum = 0;
        let mut weights = 0;
        for weighed in &self.resources {
            let (asked, used, all) = match weighed.what {
                ResourceKind::Cpu => (demand.scored_cpu, room.scored_cpu, room.allocatable.milli_cpu),
                ResourceKind::Memory => (demand.scored_memory, room.scored_memory, room.allocatable.memory),
                _ => amounts(&weighed.what, demand, room, names),
            };
            if all == 0 {
                continue;
            }
            let score = self.of_one(used + asked, all);
            if self.kind == Kind::RequestedToCapacityRatio && score <= 0 {
                continue;
            }
            sum += score * weighed.weight;
            weights += weighed.weight;
        }
        match weights {
            0 => 0,
            _ if self.kind == Kind::RequestedToCapacityRatio => (sum as f64 / weights as f64).round() as i64,
            _ => sum / weights,
        }
    }

    fn of_one(&self, requested: u64, all: u64) -> i64 {
        match self.kind {
            Kind::LeastAllocated if requested > all => 0,
            Kind::LeastAllocated => ((all - requested) * 100 / all) as i64,
            Kind::MostAllocated => (requested.min(all) * 100 / all) as i64,
            Kind::RequestedToCapacityRatio => on_shape(&self.shape, (requested.min(all) * 100 / all) as i64),
        }
    }

    /// Returns the `NodeResourcesBalancedAllocation` score; 100 if all resources are used equally.
    pub fn balance(&self, demand: &Demand, room: &NodeResources, names: &Names) -> i64 {
        let mut fractions = [0.0_f64; MAX_BALANCED];
        let mut asks = false;
        let mut count = 0;
        for weighed in self.balanced.iter().take(fractions.len()) {
            let (asked, used, all) = amounts(&weighed.what, demand, room, names);
            asks |= asked > 0;
            if all > 0 {
                fractions[count] = ((used + asked) as f64 / all as f64).min(1.0);
                count += 1;
            }
        }
        if !asks {
            return 0;
        }
        let fractions = &fractions[..count];
        let deviation = match fractions {
            [one, other] => ((one - other) / 2.0).abs(),
            [] | [_] => 0.0,
            all => {
                let mean = all.iter().sum::<f64>() / all.len() as f64;
                let squares = all.iter().map(|fraction| (fraction - mean) * (fraction - mean));
                (squares.sum::<f64>() / all.len() as f64).sqrt()
            }
        };
        ((1.0 - deviation) * BEST as f64) as i64
    }
}

/// Returns how much of a resource the pod requests, how much is in use, and how much there is. An extended resource
/// that the pod does not request is ignored.
fn amounts(what: &ResourceKind, demand: &Demand, room: &NodeResources, names: &Names) -> (u64, u64, u64) {
    let asked = &demand.requests;
    let used = &room.requested;
    let all = &room.allocatable;
    match what {
        ResourceKind::Cpu => (asked.milli_cpu, used.milli_cpu, all.milli_cpu),
        ResourceKind::Memory => (asked.memory, used.memory, all.memory),
        ResourceKind::Storage => (asked.ephemeral_storage, used.ephemeral_storage, all.ephemeral_storage),
        ResourceKind::Extended(name) => {
            let resource = names.symbol(name);
            let asked = demand.extended.iter().find(|amount| amount.name == resource);
            asked.map_or((0, 0, 0), |asked| {
                let (all, used) = room.of_extended(resource);
                (asked.amount, used, all)
            })
        }
    }
}

/// Interpolates linearly between points.
fn on_shape(shape: &[Point], utilization: i64) -> i64 {
    let after = shape.iter().position(|point| utilization <= point.utilization);
    match after {
        Some(0) => shape[0].score,
        Some(place) => {
            let from = shape[place - 1];
            let to = shape[place];
            from.score
                + (to.score - from.score) * (utilization - from.utilization) / (to.utilization - from.utilization)
        }
        None => shape.last().map_or(0, |point| point.score),
    }
}
