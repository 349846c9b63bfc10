"""Answers with a language model behind any OpenAI-compatible endpoint. See docs/how-to/bots.md."""

import json
import os
import threading
import time
from collections.abc import Iterator
from http.client import HTTPException
from queue import Empty, SimpleQueue
from typing import Any
from urllib.error import HTTPError
from urllib.parse import quote
from urllib.request import Request, urlopen

from bot import call, serve

ACCOUNT, URL, MODEL = os.environ["BOT_ACCOUNT"], os.environ["OPENAI_BASE_URL"].rstrip("/"), os.environ["OPENAI_MODEL"]
HEADERS = {
    "Authorization": f"Bearer {os.environ.get('OPENAI_API_KEY', 'none')}",
    "Content-Type": "application/json",
    "User-Agent": "timcluster-assistant",
}
PROMPT = os.environ.get("BOT_PROMPT", "You are an assistant in a chat. Each user's message begins with the sender's name.")
FAILURE = "Sorry, I could not get an answer from the model. Please try again later."
CONTEXT_MESSAGES, MESSAGE_CHARACTERS_MAX, NAME_CHARACTERS_MAX = 20, 4_000, 64
# They are below the node's streamed_messages.idle_timeout_seconds and duration_seconds_max.
KEEP_ALIVE_SECONDS, THINKING_SECONDS_MAX = 5, 300
# A connection that breaks, or a response of another shape.
MODEL_ERRORS = (OSError, HTTPException, ValueError, AttributeError, TypeError)


def name_of(account: str) -> str:
    try:
        profile = call("GET", f"profiles/{quote(account, safe='')}")
    except HTTPError:  # The account may have been deleted.
        return account
    return " ".join(profile.get("nickname", "").split())[:NAME_CHARACTERS_MAX] or account


def context(message: Any) -> list[dict[str, str]]:
    """Returns the recent history up to the message, oldest first, without the messages of other bots."""
    path = f"rooms/{message['room']}/history" if "room" in message else f"history/{quote(message['from'], safe='')}"
    history = call("GET", f"{path}?newest={message['mid']}&limit={CONTEXT_MESSAGES}")["messages"]
    people = {each["from"] for each in history if each.get("text") and not each.get("bot")} - {ACCOUNT}
    names = {account: name_of(account) for account in people}
    turns = [{"role": "system", "content": PROMPT}]
    # Many chat templates require roles that alternate, and start with a user.
    for earlier in reversed(history):
        text = earlier.get("text", "")[:MESSAGE_CHARACTERS_MAX]
        if text and earlier["from"] in names:
            role, text = "user", f"{names[earlier['from']]}: {text}"
        elif text and earlier["from"] == ACCOUNT and text != FAILURE and len(turns) > 1:
            role = "assistant"
        else:
            continue
        if turns[-1]["role"] == role:
            turns[-1]["content"] += f"\n\n{text}"
        else:
            turns.append({"role": role, "content": text})
    return turns


def completion(message: Any) -> Iterator[str]:
    """Yields the model's text, which is empty while it reasons. Raises an error unless the answer is whole."""
    body = json.dumps({"model": MODEL, "messages": context(message), "stream": True}).encode()
    try:
        response = urlopen(Request(f"{URL}/chat/completions", body, HEADERS), timeout=THINKING_SECONDS_MAX)
    except HTTPError as error:
        raise OSError(f"{error}: {error.read(1000).decode(errors='replace')}") from error
    with response:
        for data in (line[5:].strip() for line in response if line.startswith(b"data:")):
            if data == b"[DONE]":
                return
            chunk = json.loads(data or "{}")
            if chunk.get("error"):
                raise OSError(chunk["error"])
            for choice in chunk.get("choices") or []:
                yield (choice.get("delta") or {}).get("content") or ""
                if (reason := choice.get("finish_reason")) in ("length", "content_filter", "error", "abort"):
                    raise OSError(f"its finish_reason is {reason}")
                if reason:
                    return
    raise OSError("its response ended without [DONE] or a finish_reason")


def first_text(pieces: Iterator[str]) -> Iterator[str]:
    """Yields spaces, which show the answer as being written but are not stored, and then the first text or FAILURE."""
    result: SimpleQueue[str] = SimpleQueue()
    is_abandoned = threading.Event()

    def wait() -> None:
        try:
            result.put(next(piece for piece in pieces if piece.strip() or is_abandoned.is_set()))
        except (StopIteration, *MODEL_ERRORS) as error:
            print(f"the model failed: {str(error) or 'its answer is empty'}", flush=True)
            result.put(FAILURE)

    threading.Thread(target=wait, daemon=True).start()
    deadline = time.monotonic() + THINKING_SECONDS_MAX
    try:
        while time.monotonic() < deadline:
            yield " "
            try:
                yield result.get(timeout=KEEP_ALIVE_SECONDS)
                return
            except Empty:
                pass
        print(f"the model failed: it sent no text in {THINKING_SECONDS_MAX} s", flush=True)
        yield FAILURE
    finally:
        is_abandoned.set()


def answer(message: Any) -> Iterator[str]:
    pieces = completion(message)
    for piece in first_text(pieces):
        yield piece
        if piece is FAILURE:
            return
    try:
        yield from pieces
    except MODEL_ERRORS as error:  # This breaks the request off, so the node marks the message as incomplete.
        raise OSError(f"the model failed: {error}") from error


serve(answer)
