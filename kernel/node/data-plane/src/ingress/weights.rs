//! Takes turns by weight: among the targets of a route, and among the backends of a pool.
use std::sync::atomic::{AtomicU64, Ordering};

/// 2⁶⁴ divided by the golden ratio: successive multiples of it, modulo 2⁶⁴, are spread evenly.
const STRIDE: u64 = 0x9e37_79b9_7f4a_7c15;

pub struct Turn(AtomicU64);

impl Default for Turn {
    fn default() -> Self {
        Turn(AtomicU64::new(rand::random()))
    }
}

impl Turn {
    /// Returns the index of the next item. Each stands after the sum of the weights up to it.
    pub fn choose<T>(&self, items: &[(u64, T)]) -> usize {
        let [_, .., (sum, _)] = items else { return 0 };
        let turn = self.0.fetch_add(STRIDE, Ordering::Relaxed);
        let place = ((u128::from(turn) * u128::from(*sum)) >> 64) as u64;
        items.partition_point(|(up_to, _)| *up_to <= place)
    }
}
