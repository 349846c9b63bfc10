"""Accepts friends and invitations, and streams answers to direct messages and mentions. See docs/how-to/bots.md."""

import hmac
import json
import os
import threading
import time
from collections.abc import Callable, Iterable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import quote, urlencode
from urllib.request import Request, urlopen

API, TOKEN, SECRET = os.environ.get("BOT_API", "http://127.0.0.1:5082"), os.environ["BOT_TOKEN"], os.environ["BOT_SECRET"]


def call(method: str, path: str, body: Iterable[bytes] | None = None) -> Any:
    request = Request(f"{API}/api/v1/accounts/me/{path}", body, {"Authorization": f"Bearer {TOKEN}"}, method=method)
    return json.loads(urlopen(request, timeout=60).read() or "null")


def handle(account: str, event: Any, answer: Callable[[Any], Iterable[str]]) -> None:
    if event["type"] == "friend.requested":
        call("PUT", f"roster/{quote(event['by'], safe='')}")
    if event["type"] == "room.invited":
        call("PUT", f"invitations/{event['room']}")
    content = (message := event.get("message", {})).get("content") or {}
    is_addressed = "to" in message or account in content.get("extend", {}).get("tim.mentions", "").split(",")
    if is_addressed and event["type"] == "message.sent" and content.get("dataString") and not message.get("bot"):  # No loops.
        target = {"room": message["room"]} if "room" in message else {"peer": message["from"]}
        key = int(event["id"][-15:], 16) + 1  # An event can arrive twice, and an ID is stored only once.
        query = urlencode({**target, "id": key, "replyTo": message["mid"], "trimStart": "true"})
        try:
            call("POST", f"streamed-messages?{query}", (piece.encode() for piece in answer(message)))
        except OSError as error:  # A reader's Stop also breaks the connection. The text so far is stored as incomplete.
            print(f"the answer was stopped or has failed: {error}", flush=True)


def serve(answer: Callable[[Any], Iterable[str]]) -> None:
    class Webhook(BaseHTTPRequestHandler):
        timeout = 10

        def do_POST(self) -> None:
            length, sent, signature = (self.headers.get(n, "") for n in ("Content-Length", "Tim-Timestamp", "Tim-Signature"))
            body = self.rfile.read(min(int(length), 64 << 20) if length.isdecimal() else 0)
            wanted = "v1=" + hmac.new(SECRET.encode(), sent.encode() + b"." + body, "sha256").hexdigest()
            if not hmac.compare_digest(wanted.encode(), signature.encode()) or abs(time.time() - int(sent)) > 300:
                return self.send_error(401)
            for event in (batch := json.loads(body))["events"]:  # In threads, because the node waits only five seconds.
                threading.Thread(target=handle, args=(batch["account"], event, answer)).start()
            self.send_response(204)
            self.end_headers()

    server = ThreadingHTTPServer(("127.0.0.1", int(os.environ.get("BOT_PORT", "8000"))), Webhook)
    print(f"listening on port {server.server_port}", flush=True)
    server.serve_forever()


if __name__ == "__main__":
    serve(lambda message: (word + " " for word in f"You said: {message['content']['dataString']}".split()[:200]))
