"""`wallaby cluster up` on hosts with a real `sshd`. Each is a network namespace with Debian's usual /etc/hosts.

Run it as root, under `engines/isolated`.
"""

import os
import pathlib
import signal
import subprocess

from projects import Project

from wallaby.process import program

HOSTS = {f"h{at}": f"10.212.0.{at}" for at in range(1, 5)}

STUDY = """
study.name = "s"
model.command = "python3 -c 'import sys, time; time.sleep(0.5); print(\\"loss\\", sys.argv[1])' {x}"
search = { sampler = "grid", space.x = [1, 2, 3, 4, 5, 6] }
objective.metric = "loss"
"""


def shell(command):
    subprocess.run(command, shell=True, check=True)


class Hosts(Project):
    def setUp(self):
        super().setUp()
        shell("ip link add lan type bridge && ip address add 10.212.0.254/24 dev lan && ip link set lan up")
        self.addCleanup(shell, "ip link delete lan")
        shell(f"ssh-keygen -q -t ed25519 -N '' -f {self.root}/key")
        names = "".join(f"Host {name}\nHostName {address}\n" for name, address in HOSTS.items())
        common = f"IdentityFile {self.root}/key\nUserKnownHostsFile {self.root}/known\nStrictHostKeyChecking no"
        self.write("../ssh", f"{names}Host off\nHostName 10.212.0.254\nHost *\nLogLevel ERROR\n{common}\n")
        self.write("study.toml", STUDY)
        self.pids = {name: self.boot(name) for name in HOSTS}

    def boot(self, name):
        """All hosts share one home directory, as over NFS."""
        addresses = {**HOSTS, name: "127.0.1.1", "localhost": "127.0.0.1"}
        hosts = self.write(f"../{name}/hosts", "".join(f"{ip} {it}\n" for it, ip in addresses.items()))
        settings = f"AuthorizedKeysFile {self.root}/key.pub\nStrictModes no\nUsePAM yes\nPidFile none\n"
        settings += f'SetEnv "HOME={self.root}/it\'s home" PATH={hosts.parent}:/usr/bin:/bin\n'
        script = f"""hostname {name}; mount --bind {hosts} /etc/hosts; mount -t tmpfs run /run; mkdir /run/sshd
            mount -t tmpfs cache /var/cache; ip link add eth0 type veth peer name v$$ netns {os.getpid()}
            ip address add {HOSTS[name]}/24 dev eth0; ip link set eth0 up; ip link set lo up
            exec /usr/sbin/sshd -De -h {self.root}/key -f {self.write(f"../{name}/sshd", settings)}"""
        server = self.background(f"sshd-{name}", "unshare", "-nmu", "sh", "-ec", script)
        self.wait_for(lambda: "listening" in (self.root / f"sshd-{name}.log").read_text())
        shell(f"ip link set v{server.pid} master lan up")
        return server.pid

    def background(self, name, *command):
        with open(self.root / f"{name}.log", "w") as log:
            process = subprocess.Popen(list(map(str, command)), cwd=self.project, stdout=log, stderr=log)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def up(self, *arguments):
        self.addCleanup(self.call, "cluster", "down", "c")
        return self.call("cluster", "up", "c", "--ssh-config=../ssh", *arguments)

    def node_pids(self):
        return {it.parent.name: int(it.read_text()) for it in self.root.glob("*/.local/share/wallaby/*/*/pid")}

    def test_two_commands_run_a_script_and_repeating_the_first_repairs_and_grows_the_cluster(self):
        done = self.up("h1", "root@h2", "h3", "--set=slots=1")
        self.assertEqual(done.returncode, 0, done.stderr)
        self.wallaby("submit", "study.toml", "--cluster=c")
        before = self.node_pids()
        os.kill(before["h1"], signal.SIGKILL)
        self.wallaby("wait", "s", "--cluster=c")

        self.assertIn("off: is unreachable", self.refusal("cluster", "up", "c", "h4", "off"))
        self.assertEqual({it for it, pid in self.node_pids().items() if before.get(it) != pid}, {"h1", "h4"})
        self.wait_for(lambda: [it["state"] for it in self.json("nodes", "--cluster=c")] == ["alive"] * 4)
        self.assertEqual({it.stat().st_mode & 0o77 for it in self.root.rglob("cluster.secret")}, {0})

        self.wallaby("cluster", "down", "c")
        self.assertFalse([it for it in self.node_pids().values() if pathlib.Path(f"/proc/{it}/exe").exists()])
        self.wallaby("cluster", "up", "c")
        self.assertEqual(self.json("best", "s", "--cluster=c")["objective"], 1)

    def test_a_translated_address_is_advertised(self):
        translate = f"iptables -t nat -A OUTPUT -d 10.212.0.99 -j DNAT --to-destination {HOSTS['h1']}"
        shell(translate)
        self.addCleanup(shell, translate.replace("-A", "-D"))
        shell(f"nsenter -n -t {self.pids['h1']} {translate}")
        done = self.up("h1=10.212.0.99")
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertEqual([it["api"] for it in self.json("nodes", "--cluster=c")], ["10.212.0.99:7701"])

    def test_no_login_of_thirty_is_dropped(self):
        self.write("../h1/python3", "#!/bin/sh\nexit 127").chmod(0o755)
        config = self.root / "ssh"
        config.write_text(f"Host alias*\nHostName {HOSTS['h1']}\n{config.read_text()}")
        said = self.up(*(f"alias{at}" for at in range(30))).stderr
        self.assertEqual(said.count("has no Python"), 30, said)

    def test_a_build_that_does_not_run_on_a_host_is_explained(self):
        loader = "#!/bin/sh\necho version GLIBC_2.35 not found >&2; exit 1"
        self.write("../h1/loader", loader)
        self.write("../h1/dd", f'#!/bin/sh\ncat >/dev/null; cp {self.root}/h1/loader "${{3#of=}}"').chmod(0o755)
        self.assertRegex(self.up("h1").stderr, "(?s)cannot run this build: version GLIBC_2.35.*manylinux wheel")

    def test_each_unfit_host_is_named_before_any_node_starts(self):
        self.write("../h2/uname", "#!/bin/sh\necho Linux ppc64le").chmod(0o755)
        self.write("../h3/python3", "#!/bin/sh\nexit 127").chmod(0o755)
        said = self.up("h1", "h2", "h3", "off", "h4=10.212.0.1").stderr
        for part in ("h2: is Linux ppc64le", 'h3: has no Python "python3"', "off: is unreachable", "like h1"):
            self.assertIn(part, said)
        self.assertEqual(self.node_pids(), {})

    def test_a_name_that_means_loopback_is_corrected_and_a_loopback_address_is_named(self):
        self.wallaby("cluster", "init", "c")
        own = {"h1": "--listen=0.0.0.0:7701 --advertise=:7701", "h2": "--listen=h2:7701", "h3": "--listen=h3:7701"}

        def start(name):
            flags = f"--config={self.project}/c/cluster.toml --seeds=h1:7701,h2:7701 --name={name}"
            flags += f" --data={self.root}/{name}/n {own.get(name, '')}"
            enter = f"nsenter -n -m -u -t {self.pids[name]}".split()
            self.background(name, *enter, program(), "node", *flags.split())
            return self.root / f"{name}.log"

        # The unreachable node is among the first three, so the new cluster tries it as a voter.
        log, logs = start("h4"), {HOSTS[name]: start(name) for name in ("h1", "h2")}
        self.wait_for(lambda: any("bootstrapping" in it.read_text() for it in (log, *logs.values())))
        logs[HOSTS["h3"]] = start("h3")
        self.wait_for(lambda: all(f" at {ip}:7701\n" in log.read_text() for ip, log in logs.items()))
        self.wait_for(lambda: "set node.listen to 10.212.0.4:7701" in log.read_text())
