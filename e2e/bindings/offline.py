"""Checks the wheel's errors, values, iteration and cancellation, which need no server."""

import asyncio
import unittest
from pathlib import Path
from tempfile import TemporaryDirectory

import timcluster as tim


class Offline(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        directory = TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        # Without a login, the messenger never connects.
        path = str(Path(directory.name, "store.db"))
        self.config = tim.Config(server="ws://chat.invalid:5080", store_path=path, store_key=tim.generate_store_key())
        self.messenger = await tim.Messenger.open(self.config)
        self.addAsyncCleanup(self.messenger.close)

    async def test_errors_have_a_class_and_a_remedy(self) -> None:
        with self.assertRaisesRegex(tim.TimError.StoreInUse, "close that one first"):
            await tim.Messenger.open(self.config)
        await self.messenger.close()
        self.config.store_key = tim.generate_store_key()
        with self.assertRaises(tim.TimError) as raised:
            await tim.Messenger.open(self.config)
        assert isinstance(raised.exception, tim.TimError.WrongKey)
        self.assertIn("pass that key", raised.exception.reason)

    async def test_iteration_yields_changes_and_ends_on_close(self) -> None:
        timeline = await self.messenger.timeline(tim.ConversationId.ROOM(room="notes"))
        await timeline.set_draft("milk")
        drafts = []
        async for batch in tim.changes(self.messenger.conversations()):
            drafts += [change.conversation.draft for change in batch if isinstance(change, tim.ListChange.INSERT)]
            await self.messenger.close()
        self.assertEqual(drafts, ["milk"])

    async def test_cancelled_call_releases_its_lock(self) -> None:
        with self.assertRaises(asyncio.TimeoutError):
            await asyncio.wait_for(self.messenger.next_event(), 0.05)
        await self.messenger.close()
        self.assertEqual([event async for event in tim.events(self.messenger)], [])

    async def test_cancelled_wait_ends_and_loses_no_change(self) -> None:
        conversations, wait = self.messenger.conversations(), tim.CancellableWait()
        await conversations.snapshot()
        asyncio.get_running_loop().call_soon(wait.cancel)
        with self.assertRaises(tim.TimError.Closed):
            await wait.list_changes(conversations)
        await (await self.messenger.timeline(tim.ConversationId.ROOM(room="notes"))).set_draft("milk")
        self.assertEqual(len(await tim.CancellableWait().list_changes(conversations)), 1)

    async def test_async_with_closes_the_messenger(self) -> None:
        async with self.messenger as messenger:
            self.assertIsNone(await messenger.account())
        with self.assertRaises(tim.TimError.Closed):
            await messenger.account()

    def test_values_hash_compare_and_print(self) -> None:
        chat = tim.ConversationId
        self.assertEqual(len({chat.ROOM("a"), chat.ROOM("a"), chat.DIRECT("a"), chat.SYSTEM(), chat.SYSTEM()}), 3)
        self.assertIn(tim.Outgoing(mentions=["a"]), {tim.Outgoing(mentions=["a"])})
        self.assertNotEqual(tim.Outgoing(), None)
        values = [chat.ROOM("a"), tim.Receipt(account="b", mid=1)]
        self.assertEqual(str(values), "[ConversationId.ROOM(room='a'), Receipt(account='b', mid=1)]")
        self.assertNotIn(str(self.config.store_key), f"{self.config} {self.config!r}")


unittest.main()
