//! What an operator must know about nodes that run all users' code under one account.

use crate::format::text::truncated_list;

/// The warning for these nodes or hosts; `None` if there are none.
pub(crate) fn shared_account_warning(nodes: &[&str]) -> Option<String> {
    (!nodes.is_empty()).then(|| {
        format!(
            "on {}, all trials run under the node's own account, so they can read each other's --env variables and \
             the cluster's secret, and the role `user` cannot submit a script. For separate accounts, run the nodes \
             as root without node.user = 0, as `wallaby cluster up DIR root@HOST` does; see docs/security.md",
            truncated_list(nodes)
        )
    })
}
