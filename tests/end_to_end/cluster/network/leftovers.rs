//! Network ids. A network's link and namespaces are named after its id, so that the id's holder can
//! remove them: the owner, or the next process if the owner died.

use super::tools::run;
use rustix::process::{Pid, Signal, kill_process};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::sync::Once;

/// A network id that no other live process holds.
pub(super) struct NetworkId {
    number: u8,
    /// An abstract Unix socket as a lock: the kernel releases it however the process exits.
    _lock: UnixListener,
}

impl NetworkId {
    /// Claims a free id.
    #[track_caller]
    pub(super) fn claim() -> Self {
        static SWEPT: Once = Once::new();
        // Remove the leftovers of killed processes; networks with a live owner are not touched.
        SWEPT.call_once(|| existing_ids().into_iter().for_each(|number| drop(Self::take(number))));
        (0..=u8::MAX).find_map(Self::take).expect("some number is free")
    }

    fn take(number: u8) -> Option<Self> {
        let address = SocketAddr::from_abstract_name(name(number)).unwrap();
        let taken = Self { number, _lock: UnixListener::bind_addr(&address).ok()? };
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
        let mut errors = Vec::new();
        // Delete the link before its peer's namespace. Otherwise the kernel removes the link
        // asynchronously, possibly between two of these commands.
        let link = self.name();
        if let Err(reason) = run("ip", &format!("link del {link}")) {
            let still_there = run("ip", &format!("link show {link}")).is_ok();
            errors.extend(still_there.then_some(reason));
        }
        let prefix = format!("{link}-");
        for namespace in namespaces().into_iter().filter(|namespace| namespace.starts_with(&prefix))
        {
            kill_all_in(&namespace);
            errors.extend(run("ip", &format!("netns del {namespace}")).err());
        }
        // This also runs while a failed test unwinds, and a second panic would hide the first.
        assert!(errors.is_empty() || std::thread::panicking(), "{errors:#?}");
    }
}

impl Drop for NetworkId {
    fn drop(&mut self) {
        self.clear();
    }
}

fn name(number: u8) -> String {
    format!("wallaby{number}")
}

fn namespaces() -> Vec<String> {
    let listed = run("ip", "netns list").unwrap_or_default();
    listed.lines().filter_map(|line| Some(line.split_whitespace().next()?.to_owned())).collect()
}

/// The ids that have a link or a namespace.
fn existing_ids() -> Vec<u8> {
    let links = run("ip", "-o link show type veth").unwrap_or_default();
    let links = links.lines().filter_map(|line| line.split_whitespace().nth(1));
    let named = namespaces().into_iter().chain(links.map(str::to_owned));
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
fn kill_all_in(namespace: &str) {
    let inside = run("ip", &format!("netns pids {namespace}")).unwrap_or_default();
    for process in inside.lines().filter_map(|line| Pid::from_raw(line.trim().parse().ok()?)) {
        // It may already have exited.
        let _ = kill_process(process, Signal::KILL);
    }
}

#[cfg(test)]
mod tests {
    use super::super::check_available;
    use super::*;
    use crate::cluster::waiting::{DEADLINE, ensure, poll_until};
    use std::os::unix::process::ExitStatusExt as _;
    use std::process::Command;

    #[test]
    fn leftovers_are_removed_and_owned_networks_are_kept() {
        if check_available().is_err() {
            return;
        }
        // Well above the ids that tests claim, and different for each test process.
        let number = 128 + (std::process::id() % 128) as u8;
        let namespace = format!("{}-left", name(number));
        run("ip", &format!("netns add {namespace}")).unwrap();
        run("ip", &format!("link add name {} type veth peer name other", name(number))).unwrap();
        let mut node = Command::new("ip");
        let mut node = node.args(["netns", "exec", &namespace, "sleep", "60"]).spawn().unwrap();
        poll_until("the process is inside", DEADLINE, || {
            let inside = run("ip", &format!("netns pids {namespace}"))?;
            ensure(inside.trim() == node.id().to_string(), || inside)
        });
        assert!(existing_ids().contains(&number));

        let owner = NetworkId::take(number).unwrap();
        assert_eq!(node.wait().unwrap().signal(), Some(Signal::KILL.as_raw()));
        assert!(!existing_ids().contains(&number), "{:?}", namespaces());
        run("ip", &format!("netns add {namespace}")).unwrap();
        assert!(NetworkId::take(number).is_none(), "it has an owner");
        assert!(namespaces().contains(&namespace));
        drop(owner);
        assert!(!namespaces().contains(&namespace));
    }
}
