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
from urllib.parse import parse_qs, quote, urlsplit
from urllib.request import Request, urlopen

API = "http://127.0.0.1:5082/api/v1"
JWT_SECRET = Path(sys.argv[1], "jwt.secret").read_bytes().strip()
WEBHOOK_SECRET = Path(sys.argv[1], "webhook.secret").read_bytes().strip()
ADMIN_TOKEN = Path(sys.argv[2]).read_text().strip()
SCRIPT = Path(__file__).parent.parent / "react/dist/order.js"
PAGE = b'<!doctype html><meta charset="utf-8"><div id="root"></div><script type="module" src="/order.js"></script>'


def chat_token(user: str) -> str:
    def encode(data: bytes) -> str:
        return base64.urlsafe_b64encode(data).decode().rstrip("=")

    now = int(time.time())
    claims = {"iss": "shop", "aud": "chat", "sub": user, "iat": now, "exp": now + 600}
    signed = ".".join(encode(json.dumps(part).encode()) for part in ({"alg": "HS256"}, claims))
    return f"{signed}.{encode(hmac.digest(JWT_SECRET, signed.encode(), 'sha256'))}"


def send(user: str, room: str, text: str, key: str) -> None:
    url = f"{API}/accounts/name:{quote(user, safe='')}/messages"
    body = json.dumps({"room": f"name:{room}", "text": text}).encode()
    headers = {"Authorization": f"Bearer {ADMIN_TOKEN}", "Idempotency-Key": key}
    urlopen(Request(url, body, headers), timeout=10).close()


def is_signed(headers: Message, body: bytes) -> bool:
    sent = headers.get("Tim-Timestamp", "0")
    expected = "v1=" + hmac.digest(WEBHOOK_SECRET, sent.encode() + b"." + body, "sha256").hex()
    return hmac.compare_digest(expected, headers.get("Tim-Signature", "")) and abs(time.time() - int(sent)) < 300


def on_message(event: dict[str, Any]) -> None:
    message = event["message"]
    user = event["accountNames"].get(message["from"])
    room = event.get("roomNames", {}).get(message.get("room"))
    if user and room and user != "support":
        send("support", room, f"Thanks, {user}. We are looking at {room}.", key=event["id"])


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        url = urlsplit(self.path)
        if url.path == "/chat-token":
            # This example believes the URL. Take the user from your own session instead.
            user = parse_qs(url.query).get("user", [""])[0]
            self.respond(200, "text/plain", chat_token(user).encode())
        elif url.path == "/order.js":
            self.respond(200, "text/javascript", SCRIPT.read_bytes())
        else:
            self.respond(200, "text/html", PAGE)

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", "0")))
        if not is_signed(self.headers, body):
            self.respond(403, "text/plain", b"invalid signature")
            return
        for event in json.loads(body)["events"]:
            # Other types, such as events.dropped, are only acknowledged.
            if event["type"] == "message.sent":
                on_message(event)
        self.respond(200, "text/plain", b"")

    def respond(self, status: int, media_type: str, body: bytes) -> None:
        self.send_response(status)
        self.send_header("Content-Type", media_type)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if __name__ == "__main__":
    ThreadingHTTPServer(("127.0.0.1", 8000), Handler).serve_forever()
