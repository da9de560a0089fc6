//! A scheduler that places no pod: it nominates each for the first node, without victims.
use sampan_sdk::scheduler::{
    Description, Policy, description,
    types::{Changes, Explanation, Placement, Pod, PodGroup, Refusal, Unplaced},
};

const REFUSAL: Refusal = Refusal {
    nodes: 1,
    turned_down: Vec::new(),
    for_its_group: false,
};

#[derive(Default)]
pub struct Patient;

impl Policy for Patient {
    fn describe() -> Description {
        description("patient", env!("CARGO_PKG_VERSION"), "Lets every pod wait for room.")
    }

    fn configure(&mut self, _config: &str) -> Result<(), String> {
        Ok(())
    }

    fn sync(&mut self, _base: u64, _next: u64, _changes: Changes) -> Result<(), String> {
        Ok(())
    }

    fn place(&mut self, pods: &[Pod], _groups: &[PodGroup]) -> Placement {
        let wait = |pod| Unplaced {
            pod,
            refusal: 0,
            nominated: 1,
            victims: Vec::new(),
        };
        Placement {
            nodes: vec![0; pods.len()],
            unplaced: (0..pods.len() as u32).map(wait).collect(),
            refusals: vec![REFUSAL],
        }
    }

    fn explain(&mut self, _pod: &Pod, _most: u32) -> Explanation {
        Explanation {
            node: 0,
            refusal: REFUSAL,
            verdicts: Vec::new(),
        }
    }
}

sampan_sdk::export_policy!(Patient);
