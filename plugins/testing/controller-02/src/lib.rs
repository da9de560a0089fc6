//! A controller that uses the additions of contract 0.2. Its behaviour for a key follows from the key's name.
#![cfg(target_arch = "wasm32")]

wit_bindgen::generate!({
    inline: "
        package guest:controller;
        world guest {
            include sampan:controller/controller@0.1.0;
            include sampan:controller/additions@0.2.0;
        }
    ",
    path: ["../../../wit/lifecycle", "../../../wit/controller", "../../../wit/controller/0.2"],
    world: "guest:controller/guest",
    generate_all,
});

use exports::sampan::{
    controller0_1_0::policy,
    controller0_2_0::declaration::{self, Predicate, Rules},
    lifecycle::lifecycle,
};
use sampan::{
    controller0_1_0::{
        reader::Snapshot,
        types::{Key, Mapping, Plan, Query, Watch},
    },
    controller0_2_0::{
        label_reader::{self, Requirement},
        logging::{self, Level},
    },
};
use std::cell::RefCell;

thread_local! {
    static CONFIG: RefCell<String> = const { RefCell::new(String::new()) };
}

struct Guest;

impl lifecycle::Guest for Guest {
    fn describe() -> lifecycle::Description {
        lifecycle::Description {
            name: "guest-02".to_owned(),
            version: "0.2.0".to_owned(),
            summary: String::new(),
        }
    }

    fn configure(config: String) -> Result<(), String> {
        CONFIG.set(config);
        Ok(())
    }
}

impl declaration::Guest for Guest {
    fn access() -> Option<Rules> {
        let is_silent = CONFIG.with_borrow(|config| config.contains("silent"));
        (!is_silent).then(|| Rules {
            reads: vec!["secrets".to_owned()],
            writes: vec!["configmaps".to_owned()],
        })
    }

    fn predicates() -> Vec<Predicate> {
        let is_wrong = CONFIG.with_borrow(|config| config.contains("wrong selector"));
        vec![Predicate {
            resource: "configmaps".to_owned(),
            label_selector: if is_wrong { "a b" } else { "mirror" }.to_owned(),
            field_selector: String::new(),
        }]
    }
}

impl policy::Guest for Guest {
    fn watches() -> Vec<Watch> {
        vec![Watch {
            resource: "configmaps".to_owned(),
            mapping: Mapping::Itself,
        }]
    }

    fn reconcile(keys: Vec<Key>, snapshot: &Snapshot, now_ms: u64) -> Result<Plan, String> {
        for key in keys {
            if key.name == "select" {
                logging::log(Level::Info, &selected(snapshot));
                continue;
            }
            let lines = if key.name == "flood" { 150 } else { 1 };
            for _ in 0..lines {
                logging::log(Level::Info, &format!("{}\tat {now_ms}", key.name));
            }
        }
        Ok(Plan {
            writes: Vec::new(),
            events: Vec::new(),
            wake_ups: Vec::new(),
        })
    }
}

/// Lists and counts by label, and returns both numbers.
fn selected(snapshot: &Snapshot) -> String {
    let query = Query {
        resource: "configmaps".to_owned(),
        namespace: None,
        owner: None,
        on_node: None,
        labels: Vec::new(),
    };
    let requirements = [
        Requirement::Exists("mirror".to_owned()),
        Requirement::NotIn(("tier".to_owned(), vec!["test".to_owned()])),
    ];
    let listed = label_reader::list(snapshot, &query, &requirements).len();
    format!("{listed} {}", label_reader::count(snapshot, &query, &requirements))
}

export!(Guest);
