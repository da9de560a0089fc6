//! Splits changes into calls of limited size, as the kernel does.
use crate::{no_changes, types::Changes};

/// The maximum number of changes per call.
const MOST_CHANGES: usize = 16_384;

/// Splits changes into as many calls as necessary, in the same order.
pub fn split(all: Changes) -> Vec<Changes> {
    let mut done = Vec::new();
    let mut chunk = no_changes();
    let mut room = MOST_CHANGES;
    macro_rules! deal_out {
        ($($kind:ident)*) => {$(
            for change in all.$kind {
                if room == 0 {
                    done.push(std::mem::replace(&mut chunk, no_changes()));
                    room = MOST_CHANGES;
                }
                room -= 1;
                chunk.$kind.push(change);
            }
        )*};
    }
    deal_out!(symbols namespaces namespaces_gone budgets budgets_gone classes nodes_gone nodes);
    deal_out!(released bound ending nominated nominated_no_more classes_gone);
    done.push(chunk);
    done
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_lost_and_no_call_is_too_large() {
        let most = MOST_CHANGES as u32;
        let all = Changes {
            released: (0..most + 5).collect(),
            ending: (0..most).collect(),
            ..no_changes()
        };
        let chunks = split(all);
        let sizes: Vec<_> = chunks
            .iter()
            .map(|chunk| (chunk.released.len(), chunk.ending.len()))
            .collect();
        assert_eq!(sizes, [(MOST_CHANGES, 0), (5, MOST_CHANGES - 5), (0, 5)]);
        assert_eq!(chunks[1].ending[0], 0, "in their order");
        assert_eq!(super::split(no_changes()).len(), 1, "there is a call even for nothing");
    }
}
