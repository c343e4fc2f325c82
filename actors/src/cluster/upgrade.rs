//! The error for a feature that some nodes of a cluster are too old for.

use std::collections::BTreeMap;
use wallaby_core::compat::Feature;

/// How many nodes the message names.
const NAMES_MAX: usize = 10;

/// Says which protocol `feature` needs, and names the nodes that lack
/// it. `outdated` has the newest protocol of each node that is behind this build.
pub fn upgrade_required(feature: Feature, outdated: &BTreeMap<String, u32>) -> String {
    let protocol = feature.protocol();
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
    format!("{} needs {release} on every node: upgrade {nodes}", feature.name())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_nodes_below_the_required_protocol_are_named() {
        let outdated = BTreeMap::from([("a".to_owned(), 1), ("b".to_owned(), 2)]);
        assert!(upgrade_required(Feature::Retry, &outdated).ends_with("every node: upgrade a"));
        assert!(
            upgrade_required(Feature::LagChange, &outdated).ends_with("every node: upgrade a, b")
        );
    }

    #[test]
    fn a_long_list_is_cut() {
        let outdated = (10..25).map(|number| (format!("n{number}"), 1)).collect();
        assert!(upgrade_required(Feature::Retry, &outdated).ends_with("n18, n19 and 5 more"));
    }
}
