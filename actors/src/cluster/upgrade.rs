//! The error for a feature that some nodes of a cluster are too old for.

use std::collections::BTreeMap;

/// How many nodes the message names.
const NAMES_MAX: usize = 10;

/// Says that `feature` needs `protocol`, and names the nodes that lack
/// it. `outdated` has the newest protocol of each node that is behind this build.
pub fn upgrade_required(feature: &str, protocol: u32, outdated: &BTreeMap<String, u32>) -> String {
    let mut names = Vec::new();
    for (name, newest) in outdated {
        if *newest < protocol {
            names.push(name.as_str());
        }
    }
    let mut nodes = names[..names.len().min(NAMES_MAX)].join(", ");
    if names.len() > NAMES_MAX {
        nodes += &format!(" and {} more", names.len() - NAMES_MAX);
    }
    if names.is_empty() {
        nodes += "the nodes that `wallaby nodes` shows with an older version";
    }
    let release = if protocol <= 3 {
        "Wallaby 0.3 or later".to_owned()
    } else {
        format!("a release with protocol {protocol}")
    };
    format!("{feature} needs {release} on every node: upgrade {nodes}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_nodes_below_the_required_protocol_are_named() {
        let outdated = BTreeMap::from([("a".to_owned(), 1), ("b".to_owned(), 2)]);
        assert!(upgrade_required("retry", 2, &outdated).ends_with("every node: upgrade a"));
        assert!(upgrade_required("--lag", 3, &outdated).ends_with("every node: upgrade a, b"));
    }

    #[test]
    fn a_long_list_is_cut() {
        let outdated = (10..25).map(|number| (format!("n{number}"), 1)).collect();
        assert!(upgrade_required("retry", 2, &outdated).ends_with("n18, n19 and 5 more"));
    }
}
