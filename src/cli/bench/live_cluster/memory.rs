//! Measures the resident memory of the nodes.

use super::local::{LocalCluster, leader};
use super::row::Row;
use crate::error::Error;
use std::process::Command;

/// A row for each node.
///
/// # Errors
/// The list of nodes cannot be fetched.
pub(super) async fn measure(local: &LocalCluster) -> Result<Vec<Row>, Error> {
    let nodes = local.client().nodes().await?;
    let row = |node: &wallaby_actors::cluster::api_types::NodeInfo| {
        let name = format!("memory, {} ({})", node.name, node.role);
        Row::new(&name, resident_megabytes(node.pid), "MB")
    };
    Ok(nodes.iter().map(row).collect())
}

/// A row for the leader.
///
/// # Errors
/// The list of nodes cannot be fetched, or there is no leader.
pub(super) async fn measure_leader(local: &LocalCluster, name: &str) -> Result<Row, Error> {
    let nodes = local.client().nodes().await?;
    Ok(Row::new(name, resident_megabytes(leader(&nodes)?.pid), "MB"))
}

/// The resident set size of a process, in megabytes (10⁶ bytes).
fn resident_megabytes(pid: u32) -> Option<f64> {
    let kibibytes = match std::fs::read_to_string(format!("/proc/{pid}/status")) {
        Ok(status) => parse_rss_kibibytes(&status),
        // Systems without `/proc` have `ps`.
        Err(_) => {
            let output = Command::new("ps").args(["-o", "rss=", "-p", &pid.to_string()]).output();
            String::from_utf8(output.ok()?.stdout).ok()?.trim().parse().ok()
        }
    };
    kibibytes.map(|kibibytes| kibibytes * 1024.0 / 1e6)
}

fn parse_rss_kibibytes(status: &str) -> Option<f64> {
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    line.trim().strip_suffix("kB")?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rss_is_parsed_from_proc_status() {
        let status = "Name:\twallaby\nVmHWM:\t  9000 kB\nVmRSS:\t   8500 kB\nThreads:\t3\n";
        assert_eq!(parse_rss_kibibytes(status), Some(8500.0));
        assert_eq!(parse_rss_kibibytes("Name:\tkernel\n"), None);
    }
}
