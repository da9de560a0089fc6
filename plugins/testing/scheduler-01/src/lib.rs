//! A scheduler of contract 0.1 whose configuration selects its behaviour.
#![cfg(target_arch = "wasm32")]

use sampan_sdk::scheduler_01::bindings::{
    self,
    exports::sampan::{lifecycle::lifecycle, scheduler::policy},
    sampan::scheduler::types::{Delta, Placement, Pod, PodClass, Refusal},
};
use std::cell::{Cell, RefCell};

thread_local! {
    static CONFIG: RefCell<String> = const { RefCell::new(String::new()) };
    static REVISION: Cell<u64> = const { Cell::new(0) };
    /// Of node 1: requested cpu, number of pods, and labels without a key.
    static USED: Cell<[u32; 3]> = const { Cell::new([0; 3]) };
}

fn is(word: &str) -> bool {
    CONFIG.with_borrow(|config| config.contains(word))
}

struct Guest;

impl lifecycle::Guest for Guest {
    fn describe() -> lifecycle::Description {
        let summary = if is("long") {
            "x".repeat(100_000)
        } else {
            "does as\nit is told".to_owned()
        };
        lifecycle::Description {
            name: "guest".to_owned(),
            version: "0.1.0".to_owned(),
            summary,
        }
    }

    fn configure(config: String) -> Result<(), String> {
        if config.contains("refuse") {
            return Err("it does not like \"refuse\"".to_owned());
        }
        if config.contains("trap-at-start") {
            misbehave::trap();
        }
        if config.contains("panic") || config.contains("hook") {
            sampan_sdk::panic_hook::install();
        }
        CONFIG.set(config);
        Ok(())
    }
}

impl policy::Guest for Guest {
    fn sync(base: u64, next: u64, deltas: Vec<Delta>) -> Result<(), String> {
        if base != 0 && base != REVISION.get() {
            return Err(format!("the mirror is at {}, not {base}", REVISION.get()));
        }
        REVISION.set(next);
        deltas.into_iter().for_each(take_in);
        Ok(())
    }

    fn place(classes: Vec<PodClass>, pods: Vec<Pod>) -> Placement {
        let bind = |nodes: Vec<u32>| Placement {
            nodes,
            refusals: Vec::new(),
        };
        if is("loop") {
            misbehave::spin();
        }
        if is("trap") {
            misbehave::trap();
        }
        if is("panic") {
            panic!("no node\nis left for {} pods", pods.len());
        }
        if is("recurse") {
            return bind(vec![deep(1)]);
        }
        if is("memory") {
            misbehave::exhaust_memory();
        }
        if is("flood") {
            return bind(vec![1; 10_000_000]);
        }
        if is("lie") {
            return bind(vec![u32::MAX; pods.len()]);
        }
        if is("short") {
            return bind(vec![1; pods.len() - 1]);
        }
        if is("silent") {
            return bind(vec![0; pods.len()]);
        }
        if is("tell") {
            let [cpu, there, names] = USED.get();
            let selected = classes[pods[0].class as usize].node_selector.iter();
            let pinned = selected.filter(|label| label.key == 0).map(|label| label.value);
            let numbers = [cpu, there, names, pinned.sum(), classes.len() as u32];
            let nodes = numbers.map(|number| number + 1);
            // Counts the pods that it places on node 1.
            USED.set([
                cpu,
                there + nodes.iter().filter(|node| **node == 1).count() as u32,
                names,
            ]);
            return bind(nodes.to_vec());
        }
        if is("bind") {
            return bind((1..).take(pods.len()).collect());
        }
        let refusal = Refusal {
            cordoned: 1,
            not_ready: 0,
            tainted: 0,
            selector: 0,
            cpu: 0,
            memory: 0,
            ephemeral_storage: 0,
            pods: 0,
        };
        Placement {
            nodes: vec![0; pods.len()],
            refusals: vec![refusal; pods.len()],
        }
    }
}

fn take_in(delta: Delta) {
    let [cpu, pods, names] = USED.get();
    match delta {
        Delta::Node(node) if node.id == 1 => {
            let names = node.labels.iter().filter(|label| label.key == 0).count();
            USED.set([node.requested.milli_cpu as u32, node.requested.pods, names as u32]);
        }
        Delta::Bound(usage) if usage.node == 1 => {
            let asked = usage.resources;
            USED.set([cpu + asked.milli_cpu as u32, pods + asked.pods, names]);
        }
        Delta::Released(usage) if usage.node == 1 => {
            let asked = usage.resources;
            USED.set([cpu - asked.milli_cpu as u32, pods - asked.pods, names]);
        }
        _ => {}
    }
}

/// Recurses without end, in a way that the compiler does not turn into a loop.
#[allow(unconditional_recursion)]
fn deep(n: u32) -> u32 {
    let room = std::hint::black_box([n; 64]);
    let below = deep(n.wrapping_add(1));
    std::hint::black_box(&room);
    below + room[3]
}

bindings::export_world!(Guest with_types_in bindings);
