"""Stands in for the StatefulSet controller and the kubelets: gives a StatefulSet bound claims and ready pods."""

import http.client
import json
import ssl
import sys
import time
from pathlib import Path

from .simulated_nodes import SimulatedNodes
from .support import Figures

POD_CONDITIONS = ("PodReadyToStartContainers", "Initialized", "Ready", "ContainersReady", "PodScheduled")
# The API server closes a connection that has been idle for longer.
KEEP_ALIVE_SECONDS = 60


class Api:
    """A client of the API server that keeps its connection, because kubectl takes 50 ms to start."""

    def __init__(self, kubeconfig: Path) -> None:
        config = json.loads(kubeconfig.read_text())
        cluster = config["clusters"][0]["cluster"]
        context = ssl.create_default_context(cafile=cluster["certificate-authority"])
        self.connection = http.client.HTTPSConnection(cluster["server"].removeprefix("https://"), timeout=120, context=context)
        self.headers = {"Authorization": f"Bearer {config['users'][0]['user']['token']}", "Content-Type": "application/json"}
        self.last_call = time.monotonic()

    def call(self, method: str, path: str, body: Figures | None = None) -> Figures:
        if time.monotonic() - self.last_call > KEEP_ALIVE_SECONDS:
            self.connection.close()
        self.last_call = time.monotonic()
        self.connection.request(method, path, json.dumps(body) if body else None, self.headers)
        response = self.connection.getresponse()
        result: Figures = json.load(response)
        if response.status >= 300:
            sys.exit(f"{method} {path} failed: {result['message']}")
        return result

    def create(self, path: str, manifest: Figures, status: Figures) -> None:
        created = self.call("POST", path, manifest)
        created["status"] |= status
        self.call("PUT", f"{path}/{created['metadata']['name']}/status", created)


def create_claim(api: Api, core: str, stateful_set: Figures, node: str) -> None:
    (template,) = stateful_set["spec"]["volumeClaimTemplates"]
    labels = template["metadata"].get("labels", {}) | stateful_set["spec"]["selector"]["matchLabels"]
    metadata = template["metadata"] | {"name": f"data-{node}", "labels": labels}
    spec = template["spec"] | {"volumeName": node}
    status = {"phase": "Bound", "accessModes": spec["accessModes"], "capacity": spec["resources"]["requests"]}
    api.create(f"{core}/persistentvolumeclaims", {"metadata": metadata, "spec": spec}, status)


def create_pod(api: Api, core: str, stateful_set: Figures, node: str, address: str) -> None:
    template, owner = stateful_set["spec"]["template"], stateful_set["metadata"]
    reference = {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": owner["name"], "uid": owner["uid"], "controller": True}
    annotations = template["metadata"]["annotations"] | {"timcluster.io/zone": "a"}
    metadata = template["metadata"] | {"name": node, "annotations": annotations, "ownerReferences": [reference]}
    volume = {"name": "data", "persistentVolumeClaim": {"claimName": f"data-{node}"}}
    spec = template["spec"] | {"nodeName": "machine", "hostname": node, "volumes": [volume, *template["spec"]["volumes"]]}
    since = owner["creationTimestamp"]
    running = {"ready": True, "started": True, "state": {"running": {"startedAt": since}}}
    status = {
        "phase": "Running",
        "podIP": address,
        "conditions": [{"type": name, "status": "True", "lastTransitionTime": since} for name in POD_CONDITIONS],
        "containerStatuses": [running | {key: each[key] for key in ("name", "image", "volumeMounts")} for each in spec["containers"]],
    }
    api.create(f"{core}/pods", {"metadata": metadata, "spec": spec}, status)


def run_pods(api: Api, nodes: SimulatedNodes, namespace: str, name: str) -> None:
    core = f"/api/v1/namespaces/{namespace}"
    stateful_set = api.call("GET", f"/apis/apps/v1/namespaces/{namespace}/statefulsets/{name}")
    secret = api.call("GET", f"{core}/secrets/{name}-node-tls")["data"]
    members = [f"{name}-{ordinal}" for ordinal in range(stateful_set["spec"]["replicas"])]
    for node in members:
        create_claim(api, core, stateful_set, node)
        create_pod(api, core, stateful_set, node, nodes.start(node, members, secret))
