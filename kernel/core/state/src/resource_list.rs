//! Resource amounts of pods and nodes: the four standard resources, and extended resources by name.
use sampan_api::{pod_model::resources::Amount, quantity::Resources};
use std::collections::BTreeMap;

/// Amounts of all resources.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ResourceList {
    pub usual: Resources,
    /// Extended resources by name (`example.com/gpu`); no amount is 0.
    pub others: BTreeMap<String, u64>,
}

impl ResourceList {
    /// Combines the extended resources of two lists by a rule, and sets the standard ones.
    fn with(mut self, usual: Resources, other: &ResourceList, rule: impl Fn(u64, u64) -> u64) -> Self {
        self.usual = usual;
        for (name, theirs) in &other.others {
            let amount = rule(self.others.get(name).copied().unwrap_or_default(), *theirs);
            match amount {
                0 => self.others.remove(name),
                amount => self.others.insert(name.clone(), amount),
            };
        }
        self
    }

    #[must_use]
    pub fn plus(self, other: &ResourceList) -> Self {
        let usual = self.usual.plus(other.usual);
        self.with(usual, other, u64::saturating_add)
    }

    #[must_use]
    pub fn minus(self, other: &ResourceList) -> Self {
        let usual = self.usual.minus(other.usual);
        self.with(usual, other, u64::saturating_sub)
    }

    /// Returns the greater amount of each resource.
    #[must_use]
    pub fn max(self, other: &ResourceList) -> Self {
        let usual = self.usual.max(other.usual);
        self.with(usual, other, u64::max)
    }

    /// Returns the first extended resource of which `free` has too little, with the requested and the free amount.
    pub fn short_of<'a>(&'a self, free: &ResourceList) -> Option<(&'a str, u64, u64)> {
        let free = |name: &str| free.others.get(name).copied().unwrap_or_default();
        let mut asked = self.others.iter().map(|(name, asked)| (&**name, *asked, free(name)));
        asked.find(|(_, asked, free)| asked > free)
    }
}

impl Amount for ResourceList {
    fn plus(self, other: &Self) -> Self {
        ResourceList::plus(self, other)
    }

    fn at_least(self, other: &Self) -> Self {
        self.max(other)
    }
}

impl From<Resources> for ResourceList {
    fn from(usual: Resources) -> Self {
        ResourceList {
            usual,
            others: BTreeMap::new(),
        }
    }
}
