"""Measures the operator with many TimClusters, on a real API server that runs no pods."""

import argparse
import json
import os
import re
import secrets
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from .support import free_port, run
from .usage import own_cpu_seconds

REPOSITORY = Path(__file__).resolve().parents[2]
TOOLS = Path(os.environ.get("TIM_TEST_BIN", Path.home() / ".cache/timcluster/bin"))
WAIT_SECONDS_MAX = 1_200
# The API server scans a namespace for every list request, so one namespace for all would measure that.
CLUSTERS_PER_NAMESPACE = 10
# The operator counts as idle after this long without a write.
SETTLED_SECONDS = 20
AUDIT_POLICY = """
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [ResponseStarted, ResponseComplete]
rules: [{level: Metadata, users: [operator]}]
"""


@contextmanager
def process(log: Path, *command: object, env: dict[str, str] | None = None) -> Iterator[subprocess.Popen[bytes]]:
    with log.open("wb") as output:
        child = subprocess.Popen([str(word) for word in command], stdout=output, stderr=output, env=env)
    try:
        yield child
    finally:
        child.kill()
        child.wait()


def wait_until(what: str, is_done: Callable[[], bool], child: subprocess.Popen[bytes], log: Path) -> None:
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while not is_done():
        if child.poll() is not None or time.monotonic() > deadline:
            sys.exit(f"gave up waiting for {what}:\n{log.read_text()[-2000:]}")
        time.sleep(1)


def write_kubeconfig(root: Path, user: str, port: int) -> None:
    token = secrets.token_hex()
    with (root / "tokens.csv").open("a") as tokens:
        tokens.write(f"{token},{user},{user},system:masters\n")
    cluster = {"server": f"https://127.0.0.1:{port}", "certificate-authority": str(root / "apiserver.crt")}
    config = {
        "clusters": [{"name": "bench", "cluster": cluster}],
        "users": [{"name": user, "user": {"token": token}}],
        "contexts": [{"name": "bench", "context": {"cluster": "bench", "user": user}}],
        "current-context": "bench",
    }
    (root / f"{user}.kubeconfig").write_text(json.dumps(config))


def start_api_server(stack: ExitStack, root: Path) -> None:
    run(REPOSITORY / "e2e/install-tools", "etcd", "kube-apiserver", "kubectl")
    etcd, peer, port = f"http://127.0.0.1:{free_port()}", f"http://127.0.0.1:{free_port()}", free_port()
    flags = f"--unsafe-no-fsync --listen-client-urls {etcd} --advertise-client-urls {etcd} --listen-peer-urls {peer}"
    stack.enter_context(process(root / "etcd.log", TOOLS / "etcd", "--data-dir", root / "etcd", *flags.split()))
    for user in ("admin", "operator"):
        write_kubeconfig(root, user, port)
    (root / "audit.yaml").write_text(AUDIT_POLICY)
    run("openssl", "genrsa", "-out", root / "accounts.key")
    arguments = {
        "etcd-servers": etcd,
        # As in e2e/cluster: both need a newer etcd.
        "feature-gates": "WatchList=false,SizeBasedListCostEstimate=false",
        "bind-address": "127.0.0.1",
        "advertise-address": "127.0.0.1",
        "endpoint-reconciler-type": "none",
        "secure-port": port,
        "cert-dir": root,
        "token-auth-file": root / "tokens.csv",
        "service-cluster-ip-range": "10.96.0.0/16",
        "service-account-issuer": "https://kubernetes.default.svc",
        "service-account-key-file": root / "accounts.key",
        "service-account-signing-key-file": root / "accounts.key",
        "audit-policy-file": root / "audit.yaml",
        "audit-log-path": root / "audit.log",
        "audit-log-maxsize": 4_000,
    }
    log, words = root / "apiserver.log", [f"--{name}={value}" for name, value in arguments.items()]
    server = stack.enter_context(process(log, TOOLS / "kube-apiserver", *words))
    probe = [f"{TOOLS}/kubectl", f"--kubeconfig={root}/admin.kubeconfig", "get", "namespace", "default"]
    wait_until("the API server", lambda: subprocess.run(probe, capture_output=True, check=False).returncode == 0, server, log)


class Requests:
    """Counts the operator's requests in the audit log."""

    def __init__(self, log: Path) -> None:
        self.log, self.position, self.last_write = log, 0, time.monotonic()

    def take(self) -> Counter[str]:
        """Returns the requests since the last call, by kind."""
        with self.log.open("rb") as file:
            file.seek(self.position)
            lines = file.read().rpartition(b"\n")[0].splitlines()
        self.position += sum(len(line) + 1 for line in lines)
        kinds: Counter[str] = Counter()
        for event in map(json.loads, lines):
            is_lease = event.get("objectRef", {}).get("resource") == "leases"
            kinds["lease" if is_lease else {"watch": "watch", "get": "read", "list": "read"}.get(event["verb"], "write")] += 1
        if kinds["write"]:
            self.last_write = time.monotonic()
        return kinds

    def has_settled(self) -> bool:
        self.take()
        return time.monotonic() - self.last_write > SETTLED_SECONDS


def peak_megabytes(pid: int) -> float:
    (kilobytes,) = re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())
    return int(kilobytes) * 1024 / 1e6


def clusters(options: argparse.Namespace, root: Path) -> None:
    kubectl = [TOOLS / "kubectl", "--kubeconfig", root / "admin.kubeconfig"]
    kind = {"apiVersion": "timcluster.io/v1alpha1", "kind": "TimCluster", "spec": {"replicas": options.replicas}}
    names = [{"name": f"chat{n}", "namespace": f"team{n // CLUSTERS_PER_NAMESPACE}"} for n in range(options.clusters)]
    spaces = sorted({name["namespace"] for name in names})
    items = [{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": space}} for space in spaces]
    items += [{**kind, "metadata": name} for name in names]
    (root / "clusters.json").write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))
    with ExitStack() as stack:
        start_api_server(stack, root)
        run(*kubectl, "create", "--filename", REPOSITORY / "crds/yaml")
        run(*kubectl, "wait", "crd", "--all", "--for=condition=Established", "--timeout=10m")
        run(*kubectl, "create", "--validate=false", "--filename", root / "clusters.json")
        log, environment = root / "operator.log", {"KUBECONFIG": str(root / "operator.kubeconfig")}
        command = [options.operator, "--listen", f"127.0.0.1:{free_port()}"]
        operator = stack.enter_context(process(log, *command, env=environment))
        started, requests = time.monotonic(), Requests(root / "audit.log")
        wait_until("the operator to stop writing", requests.has_settled, operator, log)
        if (created := len(run(*kubectl, "get", "statefulsets", "-A", "-o=name").split())) != options.clusters:
            sys.exit(f"the operator created {created} StatefulSets:\n{log.read_text()[-2000:]}")
        setup, cpu = requests.last_write - started, own_cpu_seconds(operator.pid)
        time.sleep(options.idle_seconds)
        idle, load = requests.take(), 100 * (own_cpu_seconds(operator.pid) - cpu) / options.idle_seconds
        cells = [options.clusters, setup, peak_megabytes(operator.pid), load]
        cells += [idle[kind] for kind in ("write", "read", "watch", "lease")]
    print("| Clusters | Setup, s | Peak memory, MB | Idle CPU, % | Idle writes | Reads | Renewed watches | Lease requests |")
    print("|---|---|---|---|---|---|---|---|")
    print(f"| {' | '.join(f'{cell:,.0f}' for cell in cells)} |")
