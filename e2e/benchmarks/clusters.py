"""Measures the operator with many TimClusters, on a real API server with simulated pods."""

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
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from .deployment import Node
from .results import Rows, repeat
from .simulated_nodes import DATABASES, SimulatedNodes
from .simulated_pods import Api, run_pods
from .support import Figures, free_port, run
from .usage import own_cpu_seconds

REPOSITORY = Path(__file__).resolve().parents[2]
TOOLS = Path(os.environ.get("TIM_TEST_BIN", Path.home() / ".cache/timcluster/bin"))
WAIT_SECONDS_MAX = 1_200
# The API server scans a namespace for every list request, so one namespace for all would measure that.
CLUSTERS_PER_NAMESPACE = 10
# The operator counts as idle after this long without a read or write.
SETTLED_SECONDS = 12
API_VERSION = "timcluster.io/v1alpha1"
READS = {"watch": "watch", "get": "read", "list": "read"}
AUDIT_POLICY = """
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived, ResponseStarted]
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
    """Follows the operator's requests in the audit log."""

    def __init__(self, log: Path) -> None:
        self.log = log
        self.position = 0
        self.last_activity = time.monotonic()
        self.counts: Counter[str] = Counter()
        # The namespace and name of each StatefulSet that the operator has created, until it has pods.
        self.new_workloads: list[tuple[str, str]] = []

    def update(self) -> None:
        with self.log.open("rb") as file:
            file.seek(self.position)
            lines = file.read().rpartition(b"\n")[0].splitlines()
        self.position += sum(len(line) + 1 for line in lines)
        for event in map(json.loads, lines):
            target = event.get("objectRef", {})
            kind = "lease" if target.get("resource") == "leases" else READS.get(event["verb"], "write")
            self.counts[kind] += 1
            if kind in ("read", "write"):
                self.last_activity = time.monotonic()
                if target.get("resource") == "statefulsets" and event["responseStatus"]["code"] == 201:
                    self.new_workloads.append((target["namespace"], target["name"]))


def megabytes(pid: int, name: str) -> float:
    (kilobytes,) = re.findall(rf"{name}:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())
    return int(kilobytes) * 1024 / 1e6


def reconciliations(metrics: Node) -> float:
    return metrics.metrics().get("tim_operator_reconcile_duration_seconds_count", 0)


def create_clusters(api: Api, options: argparse.Namespace) -> None:
    databases = [{"name": name, "dsnSecretRef": {"name": name}, "capacity": "100Gi"} for name in DATABASES]
    spec = {"replicas": options.replicas, "databases": databases, "partitioning": {"mode": "Balanced"}}
    for number in range(options.clusters):
        namespace = f"team{number // CLUSTERS_PER_NAMESPACE}"
        if number % CLUSTERS_PER_NAMESPACE == 0:
            api.call("POST", "/api/v1/namespaces", {"metadata": {"name": namespace}})
            for name in DATABASES:
                secret = {"metadata": {"name": name}, "stringData": {"dsn": f"postgres://tim@postgres.invalid/{name}"}}
                api.call("POST", f"/api/v1/namespaces/{namespace}/secrets", secret)
        cluster = {"apiVersion": API_VERSION, "kind": "TimCluster", "metadata": {"name": f"chat{number}"}, "spec": spec}
        api.call("POST", f"/apis/{API_VERSION}/namespaces/{namespace}/timclusters", cluster)


def require_ready(api: Api) -> None:
    for cluster in api.call("GET", f"/apis/{API_VERSION}/timclusters")["items"]:
        status = cluster.get("status", {})
        is_ready = any((each["type"], each["status"]) == ("Ready", "True") for each in status.get("conditions", []))
        if not is_ready or status["balance"]["state"] != "Balanced":
            sys.exit(f"{cluster['metadata']['name']} is not ready and balanced: {json.dumps(status, indent=1)}")


def clusters(options: argparse.Namespace, root: Path) -> None:
    kubectl = [TOOLS / "kubectl", "--kubeconfig", root / "admin.kubeconfig"]
    with ExitStack() as stack:
        start_api_server(stack, root)
        run(*kubectl, "create", "--filename", REPOSITORY / "crds/yaml")
        run(*kubectl, "wait", "crd", "--all", "--for=condition=Established", "--timeout=10m")
        api = Api(root / "admin.kubeconfig")
        create_clusters(api, options)
        nodes = stack.enter_context(closing(SimulatedNodes()))
        requests = Requests(root / "audit.log")

        def has_all_pods() -> bool:
            while requests.new_workloads:
                run_pods(api, nodes, *requests.new_workloads.pop(0))
            return bool(nodes.count == options.clusters * options.replicas)

        def measure(case: str) -> Rows:
            yield case, measure_operator(options, root, requests, has_all_pods)
            require_ready(api)

        print(f"{options.clusters:,} clusters have {options.clusters * options.replicas:,} pods.")
        repeat(1, lambda: measure("Creates the clusters"))
        repeat(options.runs, lambda: measure("Restarted"))


def measure_operator(options: argparse.Namespace, root: Path, requests: Requests, has_all_pods: Callable[[], bool]) -> Figures:
    log, address = root / "operator.log", f"127.0.0.1:{free_port()}"
    environment = {"KUBECONFIG": str(root / "operator.kubeconfig")}
    started = time.monotonic()
    requests.counts.clear()

    def has_settled() -> bool:
        has_begun = has_all_pods() and requests.counts["read"] > options.clusters
        requests.update()
        return has_begun and time.monotonic() - requests.last_activity > SETTLED_SECONDS

    with process(log, options.operator, "--listen", address, env=environment) as operator:
        wait_until("the operator to settle", has_settled, operator, log)
        settling = {"Settles in, s": requests.last_activity - started, "Writes until then": requests.counts["write"]}
        idle = idle_figures(Node(operator.pid, f"http://{address}"), requests, options.seconds)
        # It releases its lease.
        operator.terminate()
        operator.wait(WAIT_SECONDS_MAX)
    return settling | idle


def idle_figures(operator: Node, requests: Requests, seconds: int) -> dict[str, float]:
    requests.counts.clear()
    reconciled = reconciliations(operator)
    cpu = own_cpu_seconds(operator.pid)
    time.sleep(seconds)
    requests.update()
    return {
        "Idle CPU, %": 100 * (own_cpu_seconds(operator.pid) - cpu) / seconds,
        "Reconciliations": reconciliations(operator) - reconciled,
        "Writes": requests.counts["write"],
        "Reads": requests.counts["read"],
        "Renewed watches": requests.counts["watch"],
        "Lease requests": requests.counts["lease"],
        "Peak memory, MB": megabytes(operator.pid, "VmHWM"),
        "Of which code, MB": megabytes(operator.pid, "RssFile"),
    }
