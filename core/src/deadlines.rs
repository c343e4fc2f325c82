//! A timer queue with at most one deadline for each key, ordered earliest first. The caller sleeps
//! until [`Deadlines::next`].

use crate::ids::Moment;
use std::collections::{BTreeMap, BTreeSet};

/// Keys and their deadlines.
#[derive(Debug, Clone)]
pub(crate) struct Deadlines<K> {
    moments: BTreeMap<K, Moment>,
    order: BTreeSet<(Moment, K)>,
}

impl<K> Default for Deadlines<K> {
    fn default() -> Self {
        Self { moments: BTreeMap::new(), order: BTreeSet::new() }
    }
}

impl<K: Copy + Ord> Deadlines<K> {
    /// Sets or replaces the deadline of `key`.
    pub(crate) fn set(&mut self, key: K, at: Moment) {
        self.remove(&key);
        self.moments.insert(key, at);
        self.order.insert((at, key));
    }

    /// Removes and returns the deadline of `key`.
    pub(crate) fn remove(&mut self, key: &K) -> Option<Moment> {
        let at = self.moments.remove(key)?;
        self.order.remove(&(at, *key));
        Some(at)
    }

    /// Removes the keys from `first` to `last`, inclusive, that match the predicate.
    pub(crate) fn remove_between(&mut self, first: K, last: K, so: impl Fn(&K) -> bool) {
        let found: Vec<K> = self.between(first, last).filter(|key| so(key)).copied().collect();
        for key in found {
            self.remove(&key);
        }
    }

    /// The deadline of `key`.
    pub(crate) fn get(&self, key: &K) -> Option<Moment> {
        self.moments.get(key).copied()
    }

    /// Whether `key` has a deadline.
    pub(crate) fn contains(&self, key: &K) -> bool {
        self.moments.contains_key(key)
    }

    /// The earliest deadline.
    pub(crate) fn next(&self) -> Option<Moment> {
        self.order.first().map(|(at, _)| *at)
    }

    /// Removes and returns the earliest key that is due by `now`.
    pub(crate) fn pop_due(&mut self, now: Moment) -> Option<K> {
        let (_, key) = self.order.first().copied().filter(|(at, _)| *at <= now)?;
        self.remove(&key);
        Some(key)
    }

    /// All keys, in key order.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &K> {
        self.moments.keys()
    }

    /// The keys from `first` to `last`, inclusive, in key order.
    pub(crate) fn between(&self, first: K, last: K) -> impl Iterator<Item = &K> {
        self.moments.range(first..=last).map(|(key, _)| key)
    }

    pub(crate) fn clear(&mut self) {
        self.moments.clear();
        self.order.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_earliest_falls_due_first_and_only_once() {
        let mut deadlines = Deadlines::default();
        for (key, at) in [('a', 30), ('b', 10), ('c', 20), ('a', 15)] {
            deadlines.set(key, Moment(at));
        }
        assert_eq!((deadlines.next(), deadlines.get(&'a')), (Some(Moment(10)), Some(Moment(15))));
        let due: Vec<char> = std::iter::from_fn(|| deadlines.pop_due(Moment(19))).collect();
        assert_eq!(due, ['b', 'a']);
        assert_eq!((deadlines.remove(&'c'), deadlines.next()), (Some(Moment(20)), None));
        assert_eq!(deadlines.keys().count(), 0);
    }
}
