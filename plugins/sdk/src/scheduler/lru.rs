//! Limits the memory of all indexes together: the least recently used ones are evicted.
//!
//! ```
//! use sampan_sdk::scheduler::lru::to_evict;
//!
//! // The time of the last use, and the size.
//! let indexes = [Some((9, 1_000_000)), None, Some((4, 1_000_000))];
//! assert!(to_evict(indexes.into_iter(), 1000, 5000).is_empty());
//! assert_eq!(to_evict(indexes.into_iter(), 500_000, 5000), [2]);
//! ```

/// The maximum number of entries in all indexes, at about 24 bytes each. If it is exceeded, the least recently used
/// indexes are evicted.
const MOST_ENTRIES: usize = 2 << 20;
/// The fixed cost of an index, in entries.
const EACH: usize = 64;

/// Returns the positions of the indexes to evict so that one with `size` entries fits. `indexes` has the time of the
/// last use and the size of each index, or `None` for an unused position; `nodes` is the number of nodes in the
/// cluster.
pub fn to_evict(indexes: impl Iterator<Item = Option<(u64, usize)>>, size: usize, nodes: usize) -> Vec<usize> {
    let most = MOST_ENTRIES.max(8 * nodes);
    let kept = indexes.enumerate().filter_map(|(place, index)| Some((index?, place)));
    let mut kept: Vec<((u64, usize), usize)> = kept.collect();
    let mut sum: usize = kept.iter().map(|((_, size), _)| size + EACH).sum();
    if sum + size <= most {
        return Vec::new();
    }
    // Evicts an eighth at once, so that not every new index has to search for the oldest.
    kept.sort_unstable();
    let mut gone = Vec::new();
    for ((_, its), place) in kept {
        if sum + size <= most - most / 8 {
            break;
        }
        gone.push(place);
        sum -= its + EACH;
    }
    gone
}
