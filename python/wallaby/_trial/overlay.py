"""Gives a process a copy-on-write view of its working directory: `overlay.py SCRATCH COMMAND…`.

The view is an overlay mount in a new mount namespace, which needs no root where user namespaces are allowed.
This file also runs on its own, so it imports nothing from the package.
"""

import ctypes
import os
import signal
import sys

_CLONE_NEWNS, _CLONE_NEWUSER = 0x20000, 0x10000000
_MS_REC, _MS_SLAVE = 0x4000, 0x80000


def mount(scratch: str) -> None:
    """From here on, what this process and its children write in the working directory goes to `scratch`."""
    libc = ctypes.CDLL(None, use_errno=True)

    def check(result: int, action: str) -> None:
        if result:
            raise OSError(f"no private working directory: {action}: {os.strerror(ctypes.get_errno())}")

    project, user, group = os.getcwd(), os.geteuid(), os.getegid()
    is_privileged = libc.unshare(_CLONE_NEWNS) == 0
    if not is_privileged:
        _check_owner(project, user, group)
        check(libc.unshare(_CLONE_NEWUSER | _CLONE_NEWNS), "user namespace")
        maps = {"setgroups": "deny", "uid_map": f"{user} {user} 1", "gid_map": f"{group} {group} 1"}
        for name, text in maps.items():
            with open(f"/proc/self/{name}", "r+") as file:
                file.write(text)
    _check_no_mounts(project)
    # Otherwise the overlay would also appear in the namespace of every other process.
    check(libc.mount(None, b"/", None, ctypes.c_ulong(_MS_REC | _MS_SLAVE), None), "mount propagation")
    upper, work = os.path.join(scratch, "upper"), os.path.join(scratch, "work")
    os.mkdir(upper)
    os.mkdir(work)
    options = f"lowerdir=.,upperdir={upper},workdir={work}" + ("" if is_privileged else ",userxattr")
    result = libc.mount(b"overlay", os.fsencode(project), b"overlay", ctypes.c_ulong(0), os.fsencode(options))
    for name in os.listdir(work):
        # The kernel creates it without permissions, which would keep its owner from removing it.
        os.chmod(os.path.join(work, name), 0o700)
    check(result, "overlay mount")
    os.chdir(project)


def _check_owner(project: str, user: int, group: int) -> None:
    """In a user namespace, an overlay cannot copy the files of another user or group."""
    status = os.stat(project)
    if (status.st_uid, status.st_gid) != (user, group):
        raise OSError(f"no private working directory: {project} belongs to another user or group")


def _check_no_mounts(project: str) -> None:
    """An overlay would hide them."""
    prefix = os.fsencode(os.path.join(project, "")).replace(b" ", rb"\040")
    with open("/proc/self/mountinfo", "rb") as mounts:
        if any(line.split()[4].startswith(prefix) for line in mounts):
            raise OSError(f"no private working directory: {project} contains a mount point")


if __name__ == "__main__":
    mount(sys.argv[1])
    # Python ignores these, and the command would inherit that.
    for number in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(number, signal.SIG_DFL)
    os.execvp(sys.argv[2], sys.argv[2:])
