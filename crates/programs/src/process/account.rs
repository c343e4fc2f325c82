//! Starts a program as another user with supplementary groups, which stable `Command` always clears.
#![allow(unsafe_code)]

use crate::Hosting;
use std::ffi::c_int;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;

#[cfg(target_os = "linux")]
type Count = usize;
#[cfg(not(target_os = "linux"))]
type Count = c_int;

unsafe extern "C" {
    fn setgroups(count: Count, groups: *const u32) -> c_int;
    safe fn setgid(group: u32) -> c_int;
    safe fn setuid(user: u32) -> c_int;
}

/// Does nothing without [`Hosting::user`], which is also the primary group.
pub(crate) fn run_as(command: &mut Command, hosting: &Hosting) {
    let Some(user) = hosting.user else { return };
    let groups = hosting.groups.clone();
    if groups.is_empty() {
        command.uid(user).gid(user);
        return;
    }
    let switch = move || {
        // SAFETY: the pointer and the count are those of a live vector.
        let has_groups = unsafe { setgroups(groups.len() as Count, groups.as_ptr()) } == 0;
        let is_done = has_groups && setgid(user) == 0 && setuid(user) == 0;
        if is_done { Ok(()) } else { Err(io::Error::last_os_error()) }
    };
    // SAFETY: it does not allocate, and makes the calls that `Command::uid` makes there.
    unsafe { command.pre_exec(switch) };
}
