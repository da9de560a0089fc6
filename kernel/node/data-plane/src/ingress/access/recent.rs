//! A map of bounded size, which forgets the keys that were not set for the longest time.
use std::{collections::HashMap, hash::Hash};

/// It has at least the last `N` keys that were set, and at most twice as many.
pub struct Recent<K, V, const N: usize> {
    young: HashMap<K, V>,
    old: HashMap<K, V>,
}

impl<K, V, const N: usize> Default for Recent<K, V, N> {
    fn default() -> Self {
        Recent {
            young: HashMap::new(),
            old: HashMap::new(),
        }
    }
}

impl<K: Eq + Hash, V, const N: usize> Recent<K, V, N> {
    pub fn get(&self, key: &K) -> Option<&V> {
        self.young.get(key).or_else(|| self.old.get(key))
    }

    pub fn set(&mut self, key: K, value: V) {
        self.young.insert(key, value);
        if self.young.len() >= N {
            self.old = std::mem::take(&mut self.young);
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn old_keys_are_forgotten() {
        let mut map = super::Recent::<u8, (), 4>::default();
        (0..9).for_each(|key| map.set(key, ()));
        assert_eq!(
            Vec::from_iter((0..9).filter(|key| map.get(key).is_some())),
            [4, 5, 6, 7, 8]
        );
    }
}
