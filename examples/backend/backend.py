"""A shop's backend, which gives each order a chat. docs/how-to/add-chat.md explains it.

Usage: python3 backend.py SECRETS_DIRECTORY ADMIN_TOKEN_FILE
"""

import base64
import hmac
import json
import sys
import time
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlsplit
from urllib.request import Request, urlopen

API = "http://127.0.0.1:5082/api/v1"
EMAIL_EXAMPLE = "http://127.0.0.1:8001/"
JWT_SECRET = Path(sys.argv[1], "jwt.secret").read_bytes().strip()
WEBHOOK_SECRET = Path(sys.argv[1], "webhook.secret").read_bytes().strip()
ADMIN_TOKEN = Path(sys.argv[2]).read_text().strip()
SCRIPT = Path(__file__).parent.parent / "react/dist/order.js"
PAGE = b'<!doctype html><meta charset="utf-8"><div id="root"></div><script type="module" src="/order.js"></script>'

# These stand in for the shop's database.
BUYERS = {"order-1001": "alice@example.org"}
SELLER = "bob@example.org"
MODERATOR = "mia@example.org"


def chat_token(user: str) -> str:
    def encode(data: bytes) -> str:
        return base64.urlsafe_b64encode(data).decode().rstrip("=")

    now = int(time.time())
    claims = {"iss": "shop", "aud": "chat", "sub": user, "iat": now, "exp": now + 600}
    signed = ".".join(encode(json.dumps(part).encode()) for part in ({"alg": "HS256"}, claims))
    return f"{signed}.{encode(hmac.digest(JWT_SECRET, signed.encode(), 'sha256'))}"


def call(method: str, order: str, route: str, body: dict[str, Any], key: str | None = None) -> None:
    """Calls a route of the order's room. No proxy rewrites a name in base64url, whatever it contains."""
    url = f"{API}/rooms/name64:{base64.urlsafe_b64encode(order.encode()).decode().rstrip('=')}{route}"
    headers = {"Authorization": f"Bearer {ADMIN_TOKEN}"}
    if key:
        headers["Idempotency-Key"] = key
    urlopen(Request(url, json.dumps(body).encode(), headers, method=method), timeout=10).close()


def is_signed(headers: Message, body: bytes) -> bool:
    sent = headers.get("Tim-Timestamp", "0")
    expected = "v1=" + hmac.digest(WEBHOOK_SECRET, sent.encode() + b"." + body, "sha256").hex()
    return hmac.compare_digest(expected, headers.get("Tim-Signature", "")) and abs(time.time() - int(sent)) < 300


def on_message(event: dict[str, Any]) -> None:
    message = event["message"]
    order = event.get("roomNames", {}).get(message.get("room"))
    if order in BUYERS and not message.get("backend") and event["accountNames"].get(message["from"]) == BUYERS[order]:
        call("POST", order, "/messages", {"text": "Thanks. We will answer soon.", "silent": True}, key=event["id"])


def open_dispute(order: str) -> None:
    members = [f"name:{user}" for user in (BUYERS[order], SELLER, MODERATOR)]
    room = {"members": members, "moderators": [f"name:{MODERATOR}"], "extendChanges": {"status": "disputed"}}
    call("PUT", order, "", room)
    call("POST", order, "/messages", {"text": "A moderator has joined."}, key=f"{order}-dispute")


class Handler(BaseHTTPRequestHandler):
    def parameter(self, name: str) -> str:
        return parse_qs(urlsplit(self.path).query).get(name, [""])[0]

    def user(self) -> str:
        # This example believes the URL. Take the user from your own session instead.
        return self.parameter("user")

    def do_GET(self) -> None:
        url = urlsplit(self.path)
        if url.path == "/chat-token":
            self.respond(200, "text/plain", chat_token(self.user()).encode())
        elif url.path == "/order.js":
            self.respond(200, "text/javascript", SCRIPT.read_bytes())
        else:
            self.respond(200, "text/html", PAGE)

    def do_POST(self) -> None:
        order = self.parameter("order")
        if urlsplit(self.path).path == "/events":
            self.receive_events()
        elif urlsplit(self.path).path != "/dispute":
            self.respond(404, "text/plain", b"no such route")
        elif BUYERS.get(order) != self.user():
            self.respond(403, "text/plain", b"Only the buyer can open a dispute.")
        else:
            open_dispute(order)
            self.respond(200, "text/plain", b"")

    def receive_events(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", "0")))
        if not is_signed(self.headers, body):
            self.respond(403, "text/plain", b"invalid signature")
            return
        events = json.loads(body)["events"]
        for event in events:
            # Other types, such as events.dropped, are only acknowledged.
            if event["type"] == "message.sent":
                on_message(event)
        if any(event["type"] == "message.unread" for event in events):
            # The email example verifies the signature too. If it fails, so does this request, which the node repeats.
            signature = {name: self.headers[name] for name in ("Tim-Timestamp", "Tim-Signature")}
            urlopen(Request(EMAIL_EXAMPLE, body, signature), timeout=10).close()
        self.respond(200, "text/plain", b"")

    def respond(self, status: int, media_type: str, body: bytes) -> None:
        self.send_response(status)
        self.send_header("Content-Type", media_type)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if __name__ == "__main__":
    ThreadingHTTPServer(("127.0.0.1", 8000), Handler).serve_forever()
