//! A scheduler whose configuration selects its behaviour.
#![cfg(target_arch = "wasm32")]

use sampan_sdk::scheduler::bindings::{
    self,
    exports::sampan::{lifecycle::lifecycle, scheduler::policy},
    sampan::scheduler::types::{Changes, Explanation, Placement, Pod, PodGroup, Refusal, Unplaced, Verdict},
};
use std::cell::{Cell, RefCell};

thread_local! {
    static REVISION: Cell<u64> = const { Cell::new(0) };
    static CONFIG: RefCell<String> = const { RefCell::new(String::new()) };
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
            version: "0.2.0".to_owned(),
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

fn refusal() -> Refusal {
    Refusal {
        nodes: 1,
        turned_down: Vec::new(),
        for_its_group: false,
    }
}

fn unplaced(pod: u32) -> Unplaced {
    Unplaced {
        pod,
        refusal: 0,
        nominated: 0,
        victims: Vec::new(),
    }
}

/// A placement in which no pod has a node.
fn none(pods: u32) -> Placement {
    Placement {
        nodes: vec![0; pods as usize],
        unplaced: (0..pods).map(unplaced).collect(),
        refusals: vec![refusal()],
    }
}

fn all(pods: u32) -> Placement {
    Placement {
        nodes: (1..=pods).collect(),
        unplaced: Vec::new(),
        refusals: Vec::new(),
    }
}

/// Fails as the configuration asks, if it does.
fn fail(pods: usize) {
    if is("loop") {
        misbehave::spin();
    }
    if is("trap") {
        misbehave::trap();
    }
    if is("panic") {
        panic!("no node\nis left for {pods} pods");
    }
    if is("recurse") {
        std::hint::black_box(deep(1));
    }
    if is("memory") {
        misbehave::exhaust_memory();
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

impl policy::Guest for Guest {
    fn sync(base: u64, next: u64, changes: Changes) -> Result<(), String> {
        if is("told") && base != 0 {
            let (bound, released) = (changes.bound.len(), changes.released.len());
            return Err(format!("{bound} bound, {released} released"));
        }
        if base != 0 && base != REVISION.get() {
            return Err(format!("the mirror is at {}, not {base}", REVISION.get()));
        }
        REVISION.set(next);
        Ok(())
    }

    fn place(pods: Vec<Pod>, _: Vec<PodGroup>) -> Placement {
        fail(pods.len());

        let count = pods.len() as u32;
        let mut answer = if is("place") { all(count) } else { none(count) };
        if is("flood") {
            answer.nodes = vec![1; 10_000_000];
        }
        if is("lie") {
            answer = all(count);
            answer.nodes.fill(u32::MAX);
        }
        if is("first") {
            answer = all(1);
        }
        if is("nothing") {
            answer = all(0);
        }
        if is("more") {
            answer = all(count + 1);
        }
        if is("silent") {
            answer.unplaced.pop();
        }
        if is("order") {
            answer.unplaced.reverse();
        }
        if is("located") {
            answer.nodes = (1..=count).collect();
        }
        if is("refusal") {
            answer.unplaced[0].refusal = 7;
        }
        if is("chatty") {
            answer.refusals = vec![refusal(); pods.len() + 1];
        }
        if is("nowhere") {
            answer.unplaced[0].victims = vec![9];
        }
        if is("twice") {
            for one in &mut answer.unplaced {
                (one.nominated, one.victims) = (1, vec![9]);
            }
        }
        // Lets every pod wait for room on the first node.
        if is("patient") {
            answer.unplaced.iter_mut().for_each(|one| one.nominated = 1);
        }
        if is("half") {
            answer = all(2);
        }
        if is("some") {
            answer = all(count);
            answer.nodes[1] = 0;
            answer.unplaced = vec![unplaced(1)];
            answer.refusals = vec![refusal()];
        }
        answer
    }

    fn explain(pod: Pod, most: u32) -> Explanation {
        let verdict = Verdict {
            node: pod.pinned,
            against: Vec::new(),
            scores: Vec::new(),
            total: 3,
        };
        let verdicts = if is("chatty") {
            most + 1
        } else {
            u32::from(!is("patient"))
        };
        Explanation {
            node: pod.pinned,
            refusal: refusal(),
            verdicts: vec![verdict; verdicts as usize],
        }
    }
}

bindings::export_world!(Guest with_types_in bindings);
