"""A webhook endpoint that sends an email about a message that a user has missed. docs/how-to/push.md explains it.

Usage: python3 notify.py --help
"""

import argparse
import hmac
import json
import logging
import os
import smtplib
import ssl
import time
from collections import deque
from email.message import EmailMessage, Message
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.parse import quote, urlencode
from urllib.request import Request, urlopen

# After message.sent, a user gets no second email within this time, unless they have been online since.
QUIET_SECONDS = 3600
BODY_BYTES_MAX = 16 << 20
TIMEOUT_SECONDS = 10

log = logging.getLogger("notify")

parser = argparse.ArgumentParser(description="Sends emails about missed messages. Reads SMTP_USER and SMTP_PASSWORD.")
parser.add_argument("--secret-file", type=Path, required=True, help="the file of webhooks.secret_file")
parser.add_argument("--token-file", type=Path, required=True, help="an admin token with the role read")
parser.add_argument("--sender", required=True, help="the From address")
parser.add_argument("--port", type=int, default=8000, help="the endpoint's port on 127.0.0.1")
parser.add_argument("--api", default="http://127.0.0.1:5082/api/v1")
parser.add_argument("--chat", default="http://127.0.0.1:5080/chat", help="the chat page's URL, for links")
parser.add_argument("--smtp", default="127.0.0.1", help="the mail server")
parser.add_argument("--smtp-port", type=int, default=25)
parser.add_argument("--dry-run", action="store_true", help="logs each email instead of sending it")
options = parser.parse_args()
SECRET = options.secret_file.read_bytes().strip()
TOKEN = options.token_file.read_text().strip()

# The time of each account's last email. It also keeps a repeated event from sending a second one.
notified: dict[str, float] = {}
# The IDs of the newest message.unread events, because the node repeats a whole request that has failed.
reminded: deque[str] = deque(maxlen=10_000)


def is_signed(headers: Message, body: bytes) -> bool:
    sent = headers.get("Tim-Timestamp", "")
    expected = "v1=" + hmac.digest(SECRET, sent.encode() + b"." + body, "sha256").hex()
    is_authentic = hmac.compare_digest(expected.encode(), headers.get("Tim-Signature", "").encode())
    return is_authentic and abs(time.time() - int(sent)) < 300


def read(path: str) -> dict[str, Any]:
    """Returns nothing if the account was deleted."""
    request = Request(f"{options.api}/accounts/{path}", headers={"Authorization": f"Bearer {TOKEN}"})
    try:
        with urlopen(request, timeout=TIMEOUT_SECONDS) as response:
            return dict(json.load(response))
    except HTTPError as error:
        if error.code == 404:
            return {}
        raise


def address_of(account: str, event: dict[str, Any]) -> str | None:
    """Returns the verified handle or the declared name, if it is an address. Otherwise ask your own user database."""
    path = quote(account, safe="")
    profile = read(f"{path}/profile")
    if profile.get("deactivated") or read(path).get("blockedUntilUnixMillis"):
        return None
    handle: str = profile.get("handle") or event.get("accountNames", {}).get(account, "")
    if "@" in handle and handle.isprintable():
        return handle
    log.warning("a user has no email address; see address_of")
    return None


def is_meant_for(message: dict[str, Any], recipient: dict[str, Any]) -> bool:
    """A direct message counts unless its chat is muted. In a room, only a mention does."""
    # The content is omitted if the message has been deleted meanwhile.
    if message["isApplication"] or message.get("contentOmitted"):
        return False
    if not message.get("room"):
        return not recipient["muted"]
    extend = (message["content"] or {}).get("extend") or {}
    return bool({"*", recipient["account"]} & set(extend.get("tim.mentions", "").split(",")))


def send_email(address: str, message: dict[str, Any]) -> None:
    """The email has a link and no text of the message, which may be confidential or be deleted later."""
    room = message.get("room")
    chat = {"room": room} if room else {"account": message["from"]}
    email = EmailMessage()
    email["From"] = options.sender
    email["To"] = address
    email["Subject"] = "You have a new chat message"
    email["Auto-Submitted"] = "auto-generated"
    email.set_content(f"Read it at\n{options.chat}#{urlencode({**chat, 'mid': message['mid']})}\n", cte="7bit")
    if options.dry_run:
        log.info("this email is not sent:\n%s", email)
        return
    with smtplib.SMTP(options.smtp, options.smtp_port, timeout=TIMEOUT_SECONDS) as smtp:
        if user := os.environ.get("SMTP_USER"):
            smtp.starttls(context=ssl.create_default_context())
            smtp.login(user, os.environ["SMTP_PASSWORD"])
        try:
            smtp.send_message(email)
        except smtplib.SMTPRecipientsRefused as error:
            if any(code < 500 for code, _ in error.recipients.values()):
                raise
            log.warning("the mail server has refused a recipient for good")


def on_event(event: dict[str, Any]) -> None:
    log.info("event %s", event["type"])
    if event["type"] in ("account.online", "account.offline"):
        notified.pop(event["account"], None)
    if event["type"] == "message.unread" and event["id"] not in reminded:
        if address := address_of(event["account"], event):
            send_email(address, event["message"])
        reminded.append(event["id"])
    for recipient in event.get("offlineRecipients", []):
        account = recipient["account"]
        is_quiet = account in notified and time.monotonic() - notified[account] < QUIET_SECONDS
        if not is_quiet and is_meant_for(event["message"], recipient) and (address := address_of(account, event)):
            send_email(address, event["message"])
            notified[account] = time.monotonic()


class Handler(BaseHTTPRequestHandler):
    timeout = TIMEOUT_SECONDS

    def do_POST(self) -> None:
        length = self.headers.get("Content-Length", "")
        if not length.isdecimal() or int(length) > BODY_BYTES_MAX:
            return self.send_error(413)
        body = self.rfile.read(int(length))
        if not is_signed(self.headers, body):
            return self.send_error(403, "invalid signature")
        try:
            for event in json.loads(body)["events"]:
                on_event(event)
        except OSError:
            log.exception("the mail server or the admin API has failed; the node repeats the request")
            return self.send_error(503)
        self.send_response(204)
        self.end_headers()


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO)
    with HTTPServer(("127.0.0.1", options.port), Handler) as server:
        log.info("Listening on port %d", options.port)
        server.serve_forever()
