//! Election safety and fencing: one leader per term, and every result comes from an attempt that a
//! past or present leader assigned.

use std::collections::{BTreeMap, BTreeSet};
use wallaby::wallaby_core::ids::Term;
use wallaby::wallaby_core::record::{JournalEntry, Record};

/// Checks that no term has two leaders, and returns the number of terms.
pub(super) fn check_terms(leaders: &[(String, u64)], violations: &mut Vec<String>) -> usize {
    let mut terms: BTreeMap<u64, BTreeSet<&str>> = BTreeMap::new();
    for (node, term) in leaders {
        terms.entry(*term).or_default().insert(node);
    }
    for (term, nodes) in terms.iter().filter(|(_, nodes)| nodes.len() > 1) {
        violations.push(format!("term {term} has several leaders: {nodes:?}"));
    }
    terms.len()
}

/// Checks that no fence has a future term, and that no attempt is committed twice.
pub(super) fn check_fences(entries: &[JournalEntry], violations: &mut Vec<String>) {
    let mut current = Term(0);
    let mut seen = BTreeMap::new();
    for (record, entry) in entries.iter().enumerate() {
        match &entry.record {
            Record::TermBegan { term, .. } => {
                if *term <= current {
                    violations.push(format!("record {record}: {term} begins after {current}"));
                }
                current = *term;
            }
            Record::UnitCommitted(commit) => {
                let unit = commit.unit;
                let fence = commit.fence;
                if fence.term > current {
                    let term = fence.term;
                    violations
                        .push(format!("record {record}: {unit} is of {term}, after {current}"));
                }
                if let Some((before, _)) = seen.insert(fence, (record, unit.trial)) {
                    violations.push(format!(
                        "record {record}: {unit} has {fence:?}, as record {before} has"
                    ));
                }
            }
            // After a rollback the same result may be committed again, if its node still has it.
            Record::TrialRolledBack { trial, .. } => seen.retain(|_, (_, of)| of != trial),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_leaders_in_one_term_are_reported() {
        let term = |node: &str, term| (node.to_owned(), term);
        let mut violations = Vec::new();
        check_terms(&[term("a", 1), term("a", 1), term("b", 2)], &mut violations);
        assert_eq!(violations, [""; 0]);
        assert_eq!(check_terms(&[term("a", 1), term("b", 1)], &mut violations), 1);
        assert_eq!(violations, ["term 1 has several leaders: {\"a\", \"b\"}"]);
    }
}
