"""The Helm chart against a real control plane, and the pods that it gets as Docker containers."""

import base64
import json
import os
import shlex
import subprocess
import sys
import uuid

from engines import ROOT, Engine, block

from wallaby.process import program

KUBECONFIG = """
apiVersion: v1
kind: Config
clusters: [{name: test, cluster: {server: "https://127.0.0.1:6443", insecure-skip-tls-verify: true}}]
users: [{name: test, user: {token: test}}]
contexts: [{name: test, context: {cluster: test, user: test, namespace: default}}]
current-context: test
"""

GET = """
import http.client, sys
connection = http.client.HTTPConnection("127.0.0.1", int(sys.argv[1]), timeout=10)
connection.request("GET", sys.argv[2])
print(connection.getresponse().status)
"""


class Kubernetes(Engine):
    def setUp(self):
        super().setUp()
        self.environment.update(KUBECONFIG=str(self.write("kubeconfig", KUBECONFIG)), HOME=str(self.root))
        key, tokens = self.root / "accounts.key", self.write("tokens.csv", "test,test,test,system:masters\n")
        self.run_("openssl", "genrsa", "-out", key, 2048)
        self.start("etcd", "--data-dir", self.root / "etcd", "--unsafe-no-fsync", name="etcd")
        flags = [
            "--etcd-servers=http://127.0.0.1:2379",
            f"--cert-dir={self.root}/certificates",
            f"--token-auth-file={tokens}",
        ]
        flags += [
            f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}",
            "--service-account-issuer=test",
        ]
        flags += [
            "--bind-address=127.0.0.1",
            "--advertise-address=10.211.0.1",
            "--service-cluster-ip-range=10.212.0.0/24",
        ]
        self.start("kube-apiserver", *flags, name="apiserver")
        self.wait_for(lambda: self.try_("kubectl", "get", "--raw=/readyz").returncode == 0)
        flags = [f"--kubeconfig={self.environment['KUBECONFIG']}", "--leader-elect=false", "--secure-port=0"]
        self.start(
            "kube-controller-manager",
            *flags,
            "--controllers=statefulset,serviceaccount,disruption",
            name="controllers",
        )
        self.run_("kubectl", "label", "namespace", "default", "pod-security.kubernetes.io/enforce=restricted")
        self.manual = [shlex.split(line) for line in block("kubernetes.md", "sh").splitlines()]
        self.run_(*self.manual[0])

    def try_(self, *command):
        options = {"cwd": ROOT, "env": self.environment, "capture_output": True, "text": True}
        return subprocess.run([*map(str, command)], timeout=300, **options)

    def run_(self, *command):
        done = self.try_(*command)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout.strip()

    def get(self, *what):
        return json.loads(self.run_("kubectl", "get", *what, "-o", "json"))

    def pods(self, count, *where):
        return self.wait_for(lambda: len(items := self.get("pods", *where)["items"]) == count and items)

    def test_an_upgrade_keeps_the_secret_and_adds_a_gpu_pool(self):
        secret = self.get("secret", "wallaby")["data"]
        self.run_("helm", "lint", "--strict", "helm")
        self.run_("helm", "upgrade", "wallaby", "./helm", "--set", "nodes=4,gpu.nodes=2")
        self.assertEqual(self.get("secret", "wallaby")["data"], secret)
        containers = [pod["spec"]["containers"][0] for pod in self.pods(6)]
        with_gpus = [
            ("--device=cuda" in it["args"], it["resources"]["limits"].get("nvidia.com/gpu")) for it in containers
        ]
        self.assertEqual(with_gpus, 4 * [(False, None)] + 2 * [(True, "1")])
        self.assertEqual(len(self.get("pvc")["items"]), 6)
        self.wait_for(lambda: self.get("pdb", "wallaby")["status"]["expectedPods"] == 6)
        for service in ("wallaby", "wallaby-dashboard"):
            labels = ",".join(map("=".join, self.get("service", service)["spec"]["selector"].items()))
            self.pods(6, "-l", labels)
        self.run_(
            "helm",
            "install",
            "code",
            "./helm",
            "-n",
            "code",
            "--create-namespace",
            "--set",
            "python=/usr/bin/python3",
        )
        self.pods(3, "-n", "code")
        self.assertIn(
            "2 nodes cannot form a cluster of 3 voters",
            self.try_("helm", "template", "./helm", "--set", "nodes=2").stderr,
        )

    def test_the_pods_take_an_account_volumes_and_gpu_code(self):
        self.run_("kubectl", "create", "namespace", "own")
        self.run_("kubectl", "create", "serviceaccount", "reader", "-n", "own")
        term = {"weight": 1, "podAffinityTerm": {"topologyKey": "zone"}}
        values = {
            "serviceAccountName": "reader",
            "podAnnotations": {"team": "ml"},
            "affinity": {"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [term]}},
            "extraVolumes": [{"name": "sets", "emptyDir": {}}],
            "extraVolumeMounts": [{"name": "sets", "mountPath": "/sets"}],
            "gpu": {"nodes": 1, "image": "mine", "python": "/usr/bin/python3"},
        }
        flags = [f"--set-json={key}={json.dumps(value)}" for key, value in values.items()]
        self.run_("helm", "install", "own", "./helm", "-n", "own", *flags)
        cpu, *_, gpu = self.pods(4, "-n", "own")
        self.assertEqual(cpu["metadata"]["annotations"]["team"], "ml")
        self.assertEqual(
            (cpu["spec"]["serviceAccountName"], cpu["spec"]["affinity"]), ("reader", values["affinity"])
        )
        node = gpu["spec"]["containers"][0]
        self.assertLessEqual({"--device=auto", "--python=/usr/bin/python3"}, set(node["args"]))
        self.assertLessEqual({"/sets", "/dev/shm"}, {mount["mountPath"] for mount in node["volumeMounts"]})
        pools = self.get("statefulsets", "-n", "own")["items"]
        self.assertEqual([it["spec"]["updateStrategy"]["type"] for it in pools], ["RollingUpdate", "OnDelete"])

    def start_pod(self, pod, address):
        """What a kubelet would make of it."""
        spec, name = pod["spec"], pod["metadata"]["name"]
        (container,), security = spec["containers"], spec["securityContext"]
        variables = {it["name"]: it.get("value", name) for it in container["env"]}
        service = f"{spec['subdomain']}.default.svc"
        options = ["--name", f"{self.tag}-{name}", "--hostname", name, "--network", self.tag, "--ip", address]
        options += ["--network-alias", service, "--network-alias", f"{spec['hostname']}.{service}"]
        options += ["--user", f"{security['runAsUser']}:{security['runAsGroup']}", "--read-only", "--cap-drop=ALL"]
        options += [f"--env={key}={value}" for key, value in {**variables, "WALLABY_FAULTS": "delay:100"}.items()]
        for mount in container["volumeMounts"]:
            folder = self.root / ("secret" if mount["name"] == "secret" else f"{mount['name']}-{name}")
            folder.mkdir(exist_ok=True)
            os.chown(folder, 0, security["fsGroup"])
            folder.chmod(0o2770)
            folder /= mount.get("subPath", "")
            options += ["--volume", f"{folder}:{mount['mountPath']}{':ro' if mount.get('readOnly') else ''}"]
        self.addCleanup(self.try_, "docker", "rm", "--force", f"{self.tag}-{name}")
        self.run_(
            "docker",
            "run",
            "--detach",
            *options,
            self.tag,
            *(it.replace("$(POD)", name) for it in container["args"]),
        )

    def execute(self, pod, *command):
        return self.try_("docker", "exec", f"{self.tag}-{pod}", *command)

    def is_ready(self, pod):
        command = pod["spec"]["containers"][0]["readinessProbe"]["exec"]["command"]
        return self.execute(pod["metadata"]["name"], *command).returncode == 0

    def status_of(self, pod, port, path):
        number = next(it["containerPort"] for it in pod["spec"]["containers"][0]["ports"] if it["name"] == port)
        process = self.run_(
            "docker", "inspect", "--format={{.State.Pid}}", f"{self.tag}-{pod['metadata']['name']}"
        )
        return self.try_("nsenter", "-t", process, "-n", sys.executable, "-c", GET, number, path).stdout.strip()

    def test_the_pods_form_a_cluster_and_keep_a_study_when_their_addresses_change(self):
        pods, self.tag = self.pods(4), f"wallaby-test-{uuid.uuid4().hex[:8]}"
        self.environment["WALLABY_SECRET_FILE"] = f"{self.root}/unused/secret"
        self.run_("docker/build", "--binary", program(), "--tag", self.tag)
        self.addCleanup(self.try_, "docker", "rmi", self.tag)
        self.run_("docker", "network", "create", "--internal", "--subnet=10.213.0.0/24", self.tag)
        self.addCleanup(self.try_, "docker", "network", "rm", self.tag)
        (self.root / "secret").mkdir()
        secret = self.root / "secret/cluster_secret"
        secret.write_bytes(base64.b64decode(self.get("secret", "wallaby")["data"]["cluster_secret"]))
        os.chown(secret, 0, 10001)
        secret.chmod(0o440)

        self.start_pod(pods[0], "10.213.0.10")
        probe = pods[0]["spec"]["containers"][0]["livenessProbe"]["httpGet"]
        self.wait_for(lambda: self.status_of(pods[0], probe["port"], probe["path"]) == "200", 30)
        self.assertFalse(self.is_ready(pods[0]))
        for at, pod in enumerate(pods[1:], 11):
            self.start_pod(pod, f"10.213.0.{at}")
        self.wait_for(lambda: all(map(self.is_ready, pods)))
        self.assertEqual(self.status_of(pods[3], "dashboard", "/api/v1/studies"), "401")
        _, submit, wait = self.manual
        self.run_("docker", "exec", f"{self.tag}-{submit[2]}", *submit[4:])
        for first, replaced in ((20, pods[1:2]), (30, pods)):
            before = json.loads(self.execute("wallaby-0", "wallaby", "status", "digits", "--json").stdout)
            self.assertEqual(before["phase"], "running")
            self.run_("docker", "rm", "--force", *(f"{self.tag}-{pod['metadata']['name']}" for pod in replaced))
            for at, pod in enumerate(replaced, first):
                self.start_pod(pod, f"10.213.0.{at}")
            self.wait_for(lambda: all(map(self.is_ready, pods)))
        self.assertEqual(self.execute(wait[2], *wait[4:]).returncode, 0)
        nodes = json.loads(self.execute("wallaby-0", "wallaby", "nodes", "--json").stdout)
        self.assertEqual([node["state"] for node in nodes], 4 * ["alive"])
        self.wallaby("run", ROOT / "examples/digits.toml", "--run", "local", "--quiet")
        self.assertEqual(
            self.execute("wallaby-2", "wallaby", "hashes", "digits").stdout, self.wallaby("hashes", "local")
        )
