"""Answers with a language model behind any OpenAI-compatible endpoint. See docs/how-to/bots.md."""

import json
import os
from collections.abc import Iterator
from typing import Any
from urllib.parse import quote
from urllib.request import Request, urlopen

from bot import call, serve

ACCOUNT, URL, MODEL = os.environ["BOT_ACCOUNT"], os.environ["OPENAI_BASE_URL"].rstrip("/"), os.environ["OPENAI_MODEL"]
HEADERS = {"Authorization": f"Bearer {os.environ.get('OPENAI_API_KEY', 'none')}", "Content-Type": "application/json"}
PROMPT = os.environ.get("BOT_PROMPT", "You are an assistant in a chat. Each user's message begins with the sender's ID.")
CONTEXT_MESSAGES, MESSAGE_CHARACTERS_MAX = 20, 4_000


def context(message: Any) -> list[dict[str, str]]:
    """Returns the recent history up to the message, oldest first, without the messages of other bots."""
    path = f"rooms/{message['room']}/history" if "room" in message else f"history/{quote(message['from'], safe='')}"
    history = call("GET", f"{path}?newest={message['mid']}&limit={CONTEXT_MESSAGES}")["messages"]
    turns = [{"role": "system", "content": PROMPT}]
    for earlier in reversed(history):
        text = earlier.get("text", "")[:MESSAGE_CHARACTERS_MAX]
        if text and earlier["from"] == ACCOUNT:
            turns.append({"role": "assistant", "content": text})
        elif text and not earlier.get("bot"):
            turns.append({"role": "user", "content": f"{earlier['from']}: {text}"})
    return turns


def answer(message: Any) -> Iterator[str]:
    """Yields the model's server-sent text."""
    body = json.dumps({"model": MODEL, "messages": context(message), "stream": True}).encode()
    with urlopen(Request(f"{URL}/chat/completions", body, HEADERS), timeout=60) as response:
        for line in response:
            if not line.startswith(b"data:"):
                continue
            if (data := line[5:].strip()) == b"[DONE]":
                return
            chunk = json.loads(data)
            if "error" in chunk:
                raise RuntimeError(f"the model failed: {chunk['error']}")
            for choice in chunk.get("choices", []):
                yield choice.get("delta", {}).get("content") or ""


serve(answer)
