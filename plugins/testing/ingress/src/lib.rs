//! An ingress plugin whose behaviour follows from its configuration and the names of the objects it receives.
#![cfg(target_arch = "wasm32")]

use std::cell::RefCell;
use world_ingress::{
    exports::sampan::{ingress::policy, lifecycle::lifecycle},
    sampan::ingress::types::{
        Action, Backend, Entry, EntryKey, Forward, HostName, Op, Path, Pool, Route, RouteKey, Table,
    },
};
use world_network::sampan::network::types::{Address, Delta, Identity};

thread_local! {
    static BEHAVIOUR: RefCell<String> = const { RefCell::new(String::new()) };
}

struct Guest;

impl lifecycle::Guest for Guest {
    fn describe() -> lifecycle::Description {
        lifecycle::Description {
            name: "guest".to_owned(),
            version: "0.1.0".to_owned(),
            summary: String::new(),
        }
    }

    fn configure(config: String) -> Result<(), String> {
        BEHAVIOUR.with_borrow_mut(|behaviour| *behaviour = config.trim_matches('"').to_owned());
        Ok(())
    }
}

fn behaviour() -> String {
    BEHAVIOUR.with_borrow(Clone::clone)
}

/// A pool with one backend.
fn pool(name: &str, address: u32) -> Op {
    let backend = Backend {
        address: Address::V4(address),
        port: 8080,
        weight: 1,
    };
    Op::Set(Entry::Pool(Pool::new(name, vec![backend])))
}

fn key(host: &str) -> RouteKey {
    RouteKey::new("", HostName::Exact(host.to_owned()), "1")
}

/// A route that passes all requests of a host to the pool `web`.
fn route(host: &str) -> Op {
    let (path, action) = (Path::Prefix("/".to_owned()), Action::Forward(Forward::to("web")));
    Op::Set(Entry::Route(Route::new(key(host), path, action)))
}

impl policy::Guest for Guest {
    fn watches() -> Vec<String> {
        match behaviour().as_str() {
            "curious" => vec!["secrets".to_owned(); 100],
            _ => vec!["ingresses.networking.k8s.io".to_owned()],
        }
    }

    fn tables() -> Vec<Table> {
        match behaviour().as_str() {
            "beyond" => vec![Table::Pools],
            _ => vec![Table::Routes, Table::Pools, Table::Hosts, Table::Pools],
        }
    }

    fn start(me: Identity) -> Result<(), String> {
        match me.node.as_str() {
            "unwelcome" => Err("not on this node".to_owned()),
            _ => Ok(()),
        }
    }

    fn plan(deltas: Vec<Delta>) -> Result<Vec<Op>, String> {
        // 10.244.2.7
        let good = pool("web", 0x0af4_0207);
        Ok(match behaviour().as_str() {
            "trap" => misbehave::trap(),
            "loop" => misbehave::spin(),
            "refuse" => return Err("the view is broken".to_owned()),
            "many" => vec![good; 200_001],
            // The metadata service of many clouds.
            "outside" => vec![good, pool("other", 0xa9fe_a9fe)],
            "beyond" => vec![good, route("a.example")],
            "misspelt" => vec![good, route("a b")],
            "unknown" => vec![good, Op::Remove(EntryKey::Route(key("b.example")))],
            // A route for each object that it received.
            _ => {
                let routes = deltas.iter().map(|delta| match delta {
                    Delta::Changed(object) => route(&object.key.name),
                    Delta::Gone(gone) => Op::Remove(EntryKey::Route(key(&gone.name))),
                });
                [good].into_iter().chain(routes).collect()
            }
        })
    }
}

world_ingress::export_world!(Guest with_types_in world_ingress);
