"""A school's backend, which lets guests and pupils into a live class. docs/how-to/live-events.md explains it.

Usage: python3 live.py JWT_SECRET_FILE
"""

import base64
import hmac
import json
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

JWT_SECRET = Path(sys.argv[1]).read_bytes().strip()
SCRIPT = Path(__file__).parent.parent / "react/dist/live.js"
PAGE = b'<!doctype html><meta charset="utf-8"><div id="root"></div><script type="module" src="/live.js"></script>'


def chat_token(user: str) -> str:
    def encode(data: bytes) -> str:
        return base64.urlsafe_b64encode(data).decode().rstrip("=")

    now = int(time.time())
    who = {"sub": user} if user else {"tim_guest": ["lesson-7"]}
    claims = {"iss": "school", "aud": "chat", "iat": now, "exp": now + 600, **who}
    signed = ".".join(encode(json.dumps(part).encode()) for part in ({"alg": "HS256"}, claims))
    return f"{signed}.{encode(hmac.digest(JWT_SECRET, signed.encode(), 'sha256'))}"


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        url = urlsplit(self.path)
        if url.path == "/chat-token":
            # This example believes the URL. Take the user from your own session instead.
            user = parse_qs(url.query).get("user", [""])[0]
            self.respond("text/plain", chat_token(user).encode())
        elif url.path == "/live.js":
            self.respond("text/javascript", SCRIPT.read_bytes())
        else:
            self.respond("text/html", PAGE)

    def respond(self, media_type: str, body: bytes) -> None:
        self.send_response(200)
        self.send_header("Content-Type", media_type)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if __name__ == "__main__":
    ThreadingHTTPServer(("127.0.0.1", 8000), Handler).serve_forever()
