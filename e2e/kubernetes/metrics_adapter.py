"""Serves the nodes' gauges through the custom metrics API, in place of Prometheus and its adapter.

Usage, inside the test cluster's network: metrics_adapter.py ADDRESS PEM_FILE. It prints its port.
"""

import json
import re
import ssl
import subprocess
import sys
import time
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, unquote, urlsplit

VERSION = "custom.metrics.k8s.io/v1beta2"
ADMIN_PORT = 5082


def gauge(address: str, name: str) -> str | None:
    """Scrapes one node. A node that is starting or stopping has no value."""
    connection = HTTPConnection(address, ADMIN_PORT, timeout=3)
    try:
        connection.request("GET", "/metrics")
        text = connection.getresponse().read().decode()
    except (OSError, HTTPException):
        return None
    finally:
        connection.close()
    values = re.findall(rf"^{name}(?:{{.*}})? (\S+)$", text, re.MULTILINE)
    return max(values, key=float, default=None)


def pod_values(namespace: str, name: str, selector: str) -> list[object]:
    command = ["kubectl", "get", "pods", f"--namespace={namespace}", f"--selector={selector}", "--output=json"]
    return [
        {
            "describedObject": {"kind": "Pod", "namespace": namespace, "name": pod["metadata"]["name"]},
            "metric": {"name": name},
            "timestamp": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime()),
            "value": value,
        }
        for pod in json.loads(subprocess.check_output(command, timeout=30))["items"]
        if "podIP" in pod["status"] and (value := gauge(pod["status"]["podIP"], name))
    ]


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        url = urlsplit(self.path)
        if url.path == f"/apis/{VERSION}":
            resource = {"name": "pods/tim_session_count", "namespaced": True, "kind": "MetricValueList", "verbs": ["get"]}
            self.reply({"apiVersion": "v1", "kind": "APIResourceList", "groupVersion": VERSION, "resources": [resource]})
        elif match := re.fullmatch(rf"/apis/{VERSION}/namespaces/([\w-]+)/pods/\*/(\w+)", unquote(url.path)):
            items = pod_values(match[1], match[2], parse_qs(url.query).get("labelSelector", [""])[0])
            self.reply({"apiVersion": VERSION, "kind": "MetricValueList", "items": items})
        else:
            self.send_error(404)

    def reply(self, document: object) -> None:
        body = json.dumps(document).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def main() -> None:
    address, pem_file = sys.argv[1:]
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pem_file)
    server = ThreadingHTTPServer((address, 0), Handler)
    server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    print(server.server_port, flush=True)
    server.serve_forever()


if __name__ == "__main__":
    main()
