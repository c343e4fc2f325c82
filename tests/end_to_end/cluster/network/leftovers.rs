//! Network ids. A network's link and namespaces are named after its id, so that the id's holder can
//! remove them: the owner, or the next process if the owner died.

use super::tools::run;
use rustix::process::{Pid, Signal, kill_process};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::sync::Once;

/// A network id that no other live process holds.
pub(super) struct Number {
    number: u8,
    /// An abstract Unix socket as a lock: the kernel releases it however the process exits.
    _held: UnixListener,
}

impl Number {
    /// Claims a free id.
    #[track_caller]
    pub(super) fn claim() -> Self {
        static SWEPT: Once = Once::new();
        // Remove the leftovers of killed processes; networks with a live owner are not touched.
        SWEPT.call_once(|| left().into_iter().for_each(|number| drop(Self::take(number))));
        (0..=u8::MAX).find_map(Self::take).expect("some number is free")
    }

    fn take(number: u8) -> Option<Self> {
        let address = SocketAddr::from_abstract_name(name(number)).unwrap();
        let taken = Self { number, _held: UnixListener::bind_addr(&address).ok()? };
        taken.clear();
        Some(taken)
    }

    pub(super) fn get(&self) -> u8 {
        self.number
    }

    /// The name of the host's link to the network, and the prefix of its namespace names.
    pub(super) fn name(&self) -> String {
        name(self.number)
    }

    /// Removes the link and the namespaces with this id.
    fn clear(&self) {
        let mut troubles = Vec::new();
        // Delete the link before its peer's namespace. Otherwise the kernel removes the link
        // asynchronously, possibly between two of these commands.
        let link = self.name();
        if let Err(why) = run("ip", &format!("link del {link}")) {
            let still_there = run("ip", &format!("link show {link}")).is_ok();
            troubles.extend(still_there.then_some(why));
        }
        let first = format!("{link}-");
        for space in spaces().into_iter().filter(|space| space.starts_with(&first)) {
            kill_all_in(&space);
            troubles.extend(run("ip", &format!("netns del {space}")).err());
        }
        // This also runs while a failed test unwinds, and a second panic would hide the first.
        assert!(troubles.is_empty() || std::thread::panicking(), "{troubles:#?}");
    }
}

impl Drop for Number {
    fn drop(&mut self) {
        self.clear();
    }
}

fn name(number: u8) -> String {
    format!("wallaby{number}")
}

fn spaces() -> Vec<String> {
    let listed = run("ip", "netns list").unwrap_or_default();
    listed.lines().filter_map(|line| Some(line.split_whitespace().next()?.to_owned())).collect()
}

/// The ids that have a link or a namespace.
fn left() -> Vec<u8> {
    let links = run("ip", "-o link show type veth").unwrap_or_default();
    let links = links.lines().filter_map(|line| line.split_whitespace().nth(1));
    let named = spaces().into_iter().chain(links.map(str::to_owned));
    let number = |name: String| {
        let digits = name.strip_prefix("wallaby")?.split(['-', '@', ':']).next()?.to_owned();
        digits.parse().ok()
    };
    let mut numbers: Vec<u8> = named.filter_map(number).collect();
    numbers.sort_unstable();
    numbers.dedup();
    numbers
}

/// Kills the nodes that a killed test left in a namespace.
fn kill_all_in(space: &str) {
    let inside = run("ip", &format!("netns pids {space}")).unwrap_or_default();
    for process in inside.lines().filter_map(|line| Pid::from_raw(line.trim().parse().ok()?)) {
        // It may already have exited.
        let _ = kill_process(process, Signal::KILL);
    }
}

#[cfg(test)]
mod tests {
    use super::super::can_be_made;
    use super::*;
    use crate::cluster::waiting::{DEADLINE, await_some, holds};
    use std::os::unix::process::ExitStatusExt as _;
    use std::process::Command;

    #[test]
    fn what_a_killed_test_has_left_is_removed_by_the_next_one_and_what_has_an_owner_stays() {
        if can_be_made().is_err() {
            return;
        }
        // Well above the ids that tests claim, and different for each test process.
        let number = 128 + (std::process::id() % 128) as u8;
        let space = format!("{}-left", name(number));
        run("ip", &format!("netns add {space}")).unwrap();
        run("ip", &format!("link add name {} type veth peer name other", name(number))).unwrap();
        let mut node = Command::new("ip");
        let mut node = node.args(["netns", "exec", &space, "sleep", "60"]).spawn().unwrap();
        await_some("the process is inside", DEADLINE, || {
            let inside = run("ip", &format!("netns pids {space}"))?;
            holds(inside.trim() == node.id().to_string(), || inside)
        });
        assert!(left().contains(&number));

        let owner = Number::take(number).unwrap();
        assert_eq!(node.wait().unwrap().signal(), Some(Signal::KILL.as_raw()));
        assert!(!left().contains(&number), "{:?}", spaces());
        run("ip", &format!("netns add {space}")).unwrap();
        assert!(Number::take(number).is_none(), "it has an owner");
        assert!(spaces().contains(&space));
        drop(owner);
        assert!(!spaces().contains(&space));
    }
}
