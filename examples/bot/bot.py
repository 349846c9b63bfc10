"""Answers direct messages with a streamed reply. docs/how-to/bots.md shows how to run it."""

import hashlib
import hmac
import json
import os
import threading
import time
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlencode
from urllib.request import Request, urlopen

API, ACCOUNT, TOKEN, SECRET = (os.environ[f"BOT_{name}"] for name in ("API", "ACCOUNT", "TOKEN", "SECRET"))
BODY_BYTES_MAX = 64 << 20


def answer(question: str) -> Iterator[str]:
    """Replace this with your own source of text, such as a language model."""
    for word in f"You said: {question}".split()[:200]:
        yield word + " "
        time.sleep(0.05)


def reply(event_id: str, peer: str, mid: int, question: str) -> None:
    # An event can arrive twice. The same ID and text are stored once.
    message_id = int(hashlib.sha256(event_id.encode()).hexdigest()[:15], 16) + 1
    query = urlencode({"peer": peer, "id": message_id, "extend": json.dumps({"tim.reply_to": str(mid)})})
    url = f"{API}/api/v1/accounts/{ACCOUNT}/streamed-messages?{query}"
    pieces = (piece.encode() for piece in answer(question))
    urlopen(Request(url, pieces, {"Authorization": f"Bearer {TOKEN}"}), timeout=60).close()


class Webhook(BaseHTTPRequestHandler):
    timeout = 10

    def do_POST(self) -> None:
        length, sent = self.headers.get("Content-Length", ""), self.headers.get("Tim-Timestamp", "")
        body = self.rfile.read(min(int(length), BODY_BYTES_MAX) if length.isdecimal() else 0)
        wanted = "v1=" + hmac.new(SECRET.encode(), sent.encode() + b"." + body, hashlib.sha256).hexdigest()
        is_signed = hmac.compare_digest(wanted.encode(), self.headers.get("Tim-Signature", "").encode())
        if not is_signed or abs(time.time() - int(sent)) > 300:
            return self.send_error(401)
        for event in json.loads(body)["events"]:
            message = event["message"] if event["type"] == "message.sent" else {}
            text = (message.get("content") or {}).get("dataString")
            if text and message.get("to") == ACCOUNT and message["from"] != ACCOUNT:
                # The node waits only five seconds for the response.
                threading.Thread(target=reply, args=(event["id"], message["from"], message["mid"], text)).start()
        self.send_response(204)
        self.end_headers()


server = ThreadingHTTPServer(("127.0.0.1", int(os.environ.get("BOT_PORT", "8000"))), Webhook)
print(f"listening on port {server.server_port}", flush=True)
server.serve_forever()
