//! A timer queue with at most one deadline for each key, ordered earliest first. The caller sleeps
//! until [`Deadlines::next`].

use crate::ids::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

/// Keys and their deadlines.
#[derive(Debug, Clone)]
pub(crate) struct Deadlines<K> {
    by_key: BTreeMap<K, Timestamp>,
    by_time: BTreeSet<(Timestamp, K)>,
}

impl<K> Default for Deadlines<K> {
    fn default() -> Self {
        Self { by_key: BTreeMap::new(), by_time: BTreeSet::new() }
    }
}

impl<K: Copy + Ord> Deadlines<K> {
    /// Sets or replaces the deadline of `key`.
    pub(crate) fn set(&mut self, key: K, at: Timestamp) {
        match self.by_key.insert(key, at) {
            Some(before) if before == at => return,
            Some(before) => drop(self.by_time.remove(&(before, key))),
            None => {}
        }
        self.by_time.insert((at, key));
    }

    /// Removes and returns the deadline of `key`.
    pub(crate) fn remove(&mut self, key: &K) -> Option<Timestamp> {
        let at = self.by_key.remove(key)?;
        self.by_time.remove(&(at, *key));
        Some(at)
    }

    /// Removes the keys from `first` to `last`, inclusive, that match the predicate.
    pub(crate) fn remove_between(&mut self, first: K, last: K, predicate: impl Fn(&K) -> bool) {
        let matching: Vec<K> =
            self.between(first, last).filter(|key| predicate(key)).copied().collect();
        for key in matching {
            self.remove(&key);
        }
    }

    /// The deadline of `key`.
    pub(crate) fn get(&self, key: &K) -> Option<Timestamp> {
        self.by_key.get(key).copied()
    }

    /// Whether `key` has a deadline.
    pub(crate) fn contains(&self, key: &K) -> bool {
        self.by_key.contains_key(key)
    }

    /// The earliest deadline.
    pub(crate) fn next(&self) -> Option<Timestamp> {
        self.by_time.first().map(|(at, _)| *at)
    }

    /// Removes and returns the earliest key that is due by `now`.
    pub(crate) fn pop_due(&mut self, now: Timestamp) -> Option<K> {
        let (_, key) = self.by_time.first().copied().filter(|(at, _)| *at <= now)?;
        self.remove(&key);
        Some(key)
    }

    /// All keys, in key order.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &K> {
        self.by_key.keys()
    }

    /// The keys from `first` to `last`, inclusive, in key order.
    pub(crate) fn between(&self, first: K, last: K) -> impl Iterator<Item = &K> {
        self.by_key.range(first..=last).map(|(key, _)| key)
    }

    pub(crate) fn clear(&mut self) {
        self.by_key.clear();
        self.by_time.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deadlines_expire_in_order_and_only_once() {
        let mut deadlines = Deadlines::default();
        for (key, at) in [('a', 30), ('b', 10), ('c', 20), ('a', 15)] {
            deadlines.set(key, Timestamp(at));
        }
        assert_eq!(
            (deadlines.next(), deadlines.get(&'a')),
            (Some(Timestamp(10)), Some(Timestamp(15)))
        );
        let due: Vec<char> = std::iter::from_fn(|| deadlines.pop_due(Timestamp(19))).collect();
        assert_eq!(due, ['b', 'a']);
        assert_eq!((deadlines.remove(&'c'), deadlines.next()), (Some(Timestamp(20)), None));
        assert_eq!(deadlines.keys().count(), 0);
    }
}
