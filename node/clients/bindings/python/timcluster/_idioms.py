"""Makes the generated classes behave as Python's own do. write_stub.py declares the added methods."""

import asyncio
import dataclasses
import importlib
from collections.abc import Hashable
from typing import Any
from weakref import WeakKeyDictionary

SECRET_FIELDS = {"store_key", "password"}

# The event loops that have made a call, oldest first.
_loops: WeakKeyDictionary[asyncio.AbstractEventLoop, None] = WeakKeyDictionary()


def _describe(self: object) -> str:
    fields = (f"{name}={'...' if name in SECRET_FIELDS else repr(value)}" for name, value in vars(self).items())
    return f"{type(self).__name__}({', '.join(fields)})"


def _make_value_type(record: Any) -> None:
    has_equal_fields = record.__eq__
    fields = list(record.__init__.__annotations__)

    def hash_fields(self: object) -> int:
        values = (getattr(self, name) for name in fields)
        return hash(tuple(value for value in values if isinstance(value, Hashable)))

    record.__eq__ = lambda self, other: has_equal_fields(self, other) if isinstance(other, record) else NotImplemented
    record.__hash__ = hash_fields
    record.__repr__ = _describe
    if SECRET_FIELDS.intersection(fields):
        record.__str__ = _describe


async def _enter(self: Any) -> Any:
    return self


async def _exit(self: Any, *_: object) -> None:
    await self.close()


class _LoopOfAnotherThread:
    """UniFFI cancels a callback with `call_soon`, which is not thread-safe."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop

    def call_soon(self, *arguments: Any) -> None:
        if not self.loop.is_closed():
            self.loop.call_soon_threadsafe(*arguments)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.loop, name)


def install() -> None:
    generated: Any = importlib.import_module("timcluster._native.timcluster")
    for name in generated.__all__:
        exported = getattr(generated, name)
        for candidate in [exported, *vars(exported).values()]:
            if dataclasses.is_dataclass(candidate):
                _make_value_type(candidate)
    generated.Messenger.__aenter__, generated.Messenger.__aexit__ = _enter, _exit
    current_loop = generated._uniffi_get_event_loop

    # Rust calls a token provider on a thread without a loop. `uniffi_set_event_loop` would break a second `asyncio.run`.
    def any_loop() -> object:
        try:
            loop: asyncio.AbstractEventLoop = current_loop()
        except RuntimeError:
            known = (reference() for reference in _loops.keyrefs())
            usable = [loop for loop in known if loop and not loop.is_closed()]
            if not usable:
                raise
            return _LoopOfAnotherThread(max(usable, key=lambda loop: loop.is_running()))
        _loops[loop] = None
        return loop

    generated._uniffi_get_event_loop = any_loop
