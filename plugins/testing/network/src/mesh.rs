//! A mesh of the nodes that misbehaves as configured. `{"how": "trap"}`, `"loop"` and `"outside"` always do.
//! `{"how": "stumble", "after": 3}` is a full mesh that traps once it has been asked about more than three nodes, and
//! that ignores nodes with the label `hidden`. A fresh instance that receives all objects at once works.
use sampan_sdk::{
    Value,
    network::{Address, Change, Description, Entry, NamespacedName, Network, Range, Route, Table, View, description},
};
use std::{cell::Cell, collections::BTreeSet};

#[derive(Default)]
pub struct Mesh {
    how: String,
    after: u64,
    asked: Cell<u64>,
}

impl Network for Mesh {
    type Key = NamespacedName;

    fn describe() -> Description {
        description("hostile-network", env!("CARGO_PKG_VERSION"), "Misbehaves on purpose.")
    }

    fn configure(&mut self, config: &Value) -> Result<(), String> {
        self.how = config["how"].as_str().unwrap_or("trap").to_owned();
        self.after = config["after"].as_u64().unwrap_or_default();
        Ok(())
    }

    fn watches() -> &'static [&'static str] {
        &["nodes"]
    }

    fn tables() -> &'static [Table] {
        &[Table::Routes]
    }

    fn touched(&self, change: &Change<'_>, _: &View, keys: &mut BTreeSet<NamespacedName>) {
        if let Change::Node(pair) = change {
            keys.insert(pair.name.clone());
        }
    }

    fn desired(&self, key: &NamespacedName, view: &View) -> Vec<Entry> {
        self.asked.set(self.asked.get() + 1);
        let Some(node) = view.nodes.get(key).filter(|_| key.name != view.node) else {
            return Vec::new();
        };
        let Some(underlay) = node.internal_addresses().first().copied() else {
            return Vec::new();
        };
        let route = |range| {
            Entry::Route(Route {
                range,
                peer: key.name.clone(),
                via: key.name.clone(),
                underlay,
            })
        };
        match &*self.how {
            "loop" => loop {
                std::hint::black_box(0);
            },
            // All addresses.
            "outside" => vec![route(Range {
                address: Address::V4(0),
                prefix: 0,
            })],
            "stumble" if self.asked.get() <= self.after => {
                let hidden = node.metadata.labels.contains_key("hidden");
                let ranges = node.pod_ranges().into_iter().filter(|_| !hidden);
                ranges.map(route).collect()
            }
            _ => panic!("as intended"),
        }
    }
}
