"""The offline-first TimCluster client. Start with `Messenger.open`."""

import logging as _logging
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import TypeVar, overload

from . import _idioms
from ._native import *
from ._native import (
    ConversationId,
    ConversationList,
    Event,
    ListChange,
    Logger,
    LogLevel,
    Messenger,
    StoredEvent,
    Timeline,
    TimelineChange,
    TimError,
    set_logger,
)

_T = TypeVar("_T")
_LEVELS = {
    LogLevel.ERROR: _logging.ERROR,
    LogLevel.WARN: _logging.WARNING,
    LogLevel.INFO: _logging.INFO,
    LogLevel.DEBUG: _logging.DEBUG,
}

_idioms.install()


class _StandardLogger(Logger):
    def log(self, level: LogLevel, text: str) -> None:
        _logging.getLogger(__name__).log(_LEVELS[level], "%s", text)


def enable_logging(level: LogLevel = LogLevel.INFO) -> None:
    """Sends the library's log, down to `level`, to the logger `timcluster` of the module `logging`."""
    set_logger(_StandardLogger(), level)
    _logging.getLogger(__name__).setLevel(_LEVELS[level])


async def _until_closed(read: Callable[[], Awaitable[_T]]) -> AsyncIterator[_T]:
    while True:
        try:
            value = await read()
        except TimError.Closed:
            return
        yield value


def events(messenger: Messenger) -> AsyncIterator[Event]:
    """Yields the messenger's events until it is closed."""
    return _until_closed(messenger.next_event)


def stored_events(messenger: Messenger) -> AsyncIterator[StoredEvent]:
    """Yields the events after the acknowledged one until the messenger is closed. It needs `durable_events`."""
    return _until_closed(messenger.next_stored_event)


def details_changes(messenger: Messenger) -> AsyncIterator[ConversationId | None]:
    """Yields the conversations whose profile, room or members have changed, or None for any."""
    return _until_closed(messenger.next_details_change)


@overload
def changes(view: Timeline) -> AsyncIterator[list[TimelineChange]]: ...
@overload
def changes(view: ConversationList) -> AsyncIterator[list[ListChange]]: ...
def changes(view: Timeline | ConversationList) -> AsyncIterator[object]:
    """Yields the view's batches of changes until its messenger is closed."""
    return _until_closed(view.next)
