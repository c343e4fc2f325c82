//! The logs of the nodes that tests start: their filter, and what a failing test prints of them.

/// A node's default filter, and the events and commands of the Scheduler and the Supervisor.
pub(crate) const FILTER: &str = "warn,chitchat::transport=off,openraft=off,ractor=error,\
    ractor_cluster=error,wallaby=info,wallaby_actors::debug_log=debug";

/// How many of a log's last lines are printed.
const LAST_LINES: usize = 60;

/// How many lines above debug level are printed from before those.
const EARLIER_LINES: usize = 30;

fn is_debug(line: &str) -> bool {
    line.split_whitespace().nth(1) == Some("DEBUG")
}

/// The log without its lines at debug level.
pub(crate) fn without_debug(log: &str) -> String {
    log.split_inclusive('\n').filter(|line| !is_debug(line)).collect()
}

/// The end of a node's log, under a headline. Debug lines do not crowd out earlier warnings.
pub(crate) fn tail(node: &str, log: &str) -> String {
    let lines: Vec<&str> = log.lines().collect();
    let (earlier, last) = lines.split_at(lines.len().saturating_sub(LAST_LINES));
    let mut shown: Vec<&str> = earlier.iter().copied().filter(|line| !is_debug(line)).collect();
    shown.drain(..shown.len().saturating_sub(EARLIER_LINES));
    if !earlier.is_empty() {
        shown.push("…");
    }
    shown.extend(last);
    format!("--- {node}, the end of its log:\n  {}\n", shown.join("\n  "))
}

#[test]
fn the_tail_has_the_last_lines_and_earlier_warnings() {
    let mut log = "time  WARN disk full\n".to_owned();
    for number in 0..1000 {
        log += &format!("time DEBUG line {number}\n");
    }
    let tail = tail("node1", &log);
    assert!(tail.contains("disk full\n  …\n  time DEBUG line 940\n"), "{tail}");
    assert!(tail.ends_with("line 999\n"), "{tail}");
}
