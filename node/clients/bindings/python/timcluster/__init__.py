"""The offline-first TimCluster client. Start with `Messenger.open`."""

from collections.abc import AsyncIterator, Awaitable, Callable
from typing import TypeVar, overload

from ._native import *
from ._native import (
    ConversationList,
    Event,
    ListChange,
    Messenger,
    Timeline,
    TimelineChange,
    TimError,
)

_T = TypeVar("_T")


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


@overload
def changes(view: Timeline) -> AsyncIterator[list[TimelineChange]]: ...
@overload
def changes(view: ConversationList) -> AsyncIterator[list[ListChange]]: ...
def changes(view: Timeline | ConversationList) -> AsyncIterator[object]:
    """Yields the view's batches of changes until its messenger is closed."""
    return _until_closed(view.next)
