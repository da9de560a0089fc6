//! Sets of completion indexes, in the format of a Job's status: `0,2-5`.
use std::{fmt, iter};

/// Completion indexes, as ranges in ascending order with gaps between them. A user's text may name billions, so they
/// are not stored one by one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Indexes(Vec<(i64, i64)>);

impl Indexes {
    /// Parses a text. Indexes from `completions` on are left out, as are parts that are not indexes.
    pub fn parse(text: &str, completions: i64) -> Self {
        let range = |part: &str| {
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            let first = first.parse::<u32>().ok()?;
            let last = last.parse::<u32>().ok()?;
            let first = i64::from(first);
            let last = i64::from(last).min(completions - 1);
            (first <= last).then_some((first, last))
        };
        text.split(',').filter_map(range).collect()
    }

    /// Returns the set with more indexes.
    #[must_use]
    pub fn with(&self, more: impl IntoIterator<Item = i64>) -> Self {
        let more = more.into_iter().map(|index| (index, index));
        self.0.iter().copied().chain(more).collect()
    }

    /// Returns the indexes that are in this set or in the other.
    #[must_use]
    pub fn union(&self, other: &Self) -> Self {
        self.0.iter().chain(&other.0).copied().collect()
    }

    /// Returns how many indexes are in both sets.
    pub fn shared(&self, other: &Self) -> i64 {
        self.total() + other.total() - self.union(other).total()
    }

    pub fn contains(&self, index: i64) -> bool {
        let at = self.0.partition_point(|(_, last)| *last < index);
        self.0.get(at).is_some_and(|(first, _)| *first <= index)
    }

    /// Returns the number of indexes.
    pub fn total(&self) -> i64 {
        self.0.iter().map(|(first, last)| last - first + 1).sum()
    }

    /// Returns the indexes below `completions` that are not in the set, in ascending order.
    pub fn missing(&self, completions: i64) -> impl Iterator<Item = i64> {
        let starts = iter::once(0).chain(self.0.iter().map(|(_, last)| last + 1));
        let ends = self.0.iter().map(|(first, _)| *first).chain(iter::once(completions));
        starts
            .zip(ends)
            .flat_map(move |(start, end)| start..end.min(completions))
    }
}

impl FromIterator<(i64, i64)> for Indexes {
    fn from_iter<T: IntoIterator<Item = (i64, i64)>>(ranges: T) -> Self {
        let mut ranges: Vec<(i64, i64)> = ranges.into_iter().collect();
        ranges.sort_unstable();
        let mut joined: Vec<(i64, i64)> = Vec::new();
        for (first, last) in ranges {
            match joined.last_mut() {
                Some((_, end)) if first <= *end + 1 => *end = last.max(*end),
                _ => joined.push((first, last)),
            }
        }
        Indexes(joined)
    }
}

impl fmt::Display for Indexes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (first, last)) in self.0.iter().enumerate() {
            let comma = if at == 0 { "" } else { "," };
            match last - first {
                0 => write!(f, "{comma}{first}")?,
                1 => write!(f, "{comma}{first},{last}")?,
                _ => write!(f, "{comma}{first}-{last}")?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::Indexes;

    #[test]
    fn neighbours_are_listed_as_one_range() {
        let set = Indexes::default().with([4, 0, 8, 2, 3, 7, 3]);
        assert_eq!(set.to_string(), "0,2-4,7,8");
        assert_eq!(set.total(), 6);
        assert_eq!(Indexes::default().to_string(), "");
    }

    #[test]
    fn a_text_is_read_up_to_the_completions() {
        assert_eq!(Indexes::parse("0-1,4,6-4000000000", 8).to_string(), "0,1,4,6,7");
        assert_eq!(Indexes::parse("", 8), Indexes::default());
        assert_eq!(Indexes::parse("x,-1,3-2,5", 8).to_string(), "5");
        assert_eq!(Indexes::parse("0-9", 0), Indexes::default());
    }

    #[test]
    fn sets_are_compared() {
        let set = Indexes::parse("1-3,6", 9);
        assert!(set.contains(1) && set.contains(3) && set.contains(6));
        assert!(!set.contains(0) && !set.contains(4) && !set.contains(7));
        assert_eq!(set.shared(&Indexes::parse("3-6", 9)), 2);
        assert_eq!(set.missing(9).collect::<Vec<_>>(), [0, 4, 5, 7, 8]);
        assert_eq!(set.missing(3).collect::<Vec<_>>(), [0]);
        let none = Indexes::default();
        assert_eq!(none.missing(i64::MAX).take(2).collect::<Vec<_>>(), [0, 1]);
    }
}
