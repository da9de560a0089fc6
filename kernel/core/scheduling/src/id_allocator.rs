//! Allocates small ids. An id that was freed is used again only after all plugins know that it is free.

/// The ids from `FIRST` to below `END`. Each that was issued is in exactly one state: in use, in `quarantined`, or in `free`.
#[derive(Debug, Default)]
pub struct IdAllocator<const FIRST: u32, const END: u32> {
    /// The number of distinct ids that were allocated so far.
    issued: u32,
    free: Vec<u32>,
    /// Freed ids that plugins may still know.
    quarantined: Vec<u32>,
}

impl<const FIRST: u32, const END: u32> IdAllocator<FIRST, END> {
    /// Allocates an id. `None` if there are none left.
    pub fn allocate(&mut self) -> Option<u32> {
        if let Some(number) = self.free.pop() {
            return Some(number);
        }
        let id = FIRST + self.issued;
        (id < END).then(|| {
            self.issued += 1;
            id
        })
    }

    pub fn release(&mut self, number: u32) {
        self.quarantined.push(number);
    }

    /// Makes the freed ids available: all plugins know that they are free.
    pub fn recycle_ids(&mut self) {
        self.free.append(&mut self.quarantined);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_is_reused_only_after_its_release_was_sent_and_none_exceeds_the_bound() {
        let mut numbers = IdAllocator::<1, 4>::default();
        assert_eq!([numbers.allocate(), numbers.allocate()], [Some(1), Some(2)]);
        numbers.release(1);
        assert_eq!([numbers.allocate(), numbers.allocate()], [Some(3), None]);
        numbers.recycle_ids();
        assert_eq!([numbers.allocate(), numbers.allocate()], [Some(1), None]);
    }
}
