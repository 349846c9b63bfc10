"""Checks the wheel's callbacks and the example bot's restarts. `check` starts the cluster, and sets the variables."""

import asyncio
import os
import sys
import unittest
from asyncio.subprocess import PIPE
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import timcluster as tim

URL = os.environ["TIM_TEST_URL"]
KEY = tim.generate_store_key()
AMPLE_MILLIS = 300_000


def config(name: str) -> tim.Config:
    return tim.Config(server=URL, store_path=f"{name}.db", store_key=KEY)


class Provider(tim.TokenProvider):
    """Raises the errors, and then returns a valid token."""

    def __init__(self, *errors: Exception) -> None:
        self.errors = list(errors)

    async def token(self) -> str:
        await asyncio.sleep(0)
        if self.errors:
            raise self.errors.pop()
        return os.environ["BOT_TOKEN"]


@asynccontextmanager
async def example_bot() -> AsyncIterator[str]:
    """Yields its account's ID, and then kills it."""
    environment = {**os.environ, "TIM_PASSWORD": "my-secret", "TIM_STORE_KEY": KEY.hex()}
    process = await asyncio.create_subprocess_exec(sys.executable, "bot.py", URL, "echo", env=environment, stdout=PIPE)
    try:
        assert process.stdout
        await process.stdout.readuntil(b"Account: ")
        yield (await process.stdout.readline()).decode().strip()
    finally:
        process.kill()
        await process.wait()


# Each test has its own event loop.
class Online(unittest.IsolatedAsyncioTestCase):
    async def test_token_provider_logs_in_after_its_outage(self) -> None:
        options = tim.Options(token_provider=Provider(tim.TokenError.Unavailable("down"), OSError("expected")))
        tim.enable_logging()
        with self.assertLogs("timcluster") as logs:
            async with await tim.Messenger.open_with(config("provided"), options) as messenger:
                self.assertTrue(await messenger.fetch(AMPLE_MILLIS))
                self.assertEqual(await messenger.account(), os.environ["BOT_ACCOUNT"])
        self.assertIn("the token provider has failed: down", str(logs.output))

    async def test_token_provider_reports_a_sign_out(self) -> None:
        options = tim.Options(token_provider=Provider(tim.TokenError.SignedOut()))
        async with await tim.Messenger.open_with(config("signed-out"), options) as messenger:
            self.assertFalse(await messenger.is_logged_in(AMPLE_MILLIS))

    async def test_closing_cancels_a_waiting_token_provider(self) -> None:
        called, cancelled = asyncio.Event(), asyncio.Event()

        class Stalled(tim.TokenProvider):
            async def token(self) -> str:
                called.set()
                try:
                    return await asyncio.Future[str]()
                finally:
                    cancelled.set()

        async with await tim.Messenger.open_with(config("stalled"), tim.Options(token_provider=Stalled())):
            await called.wait()
        await cancelled.wait()

    async def test_optional_fields_cross_the_interface(self) -> None:
        async with await tim.Messenger.open(config("carol")) as carol:
            await carol.register("carol", "my-secret", None)
            room = await carol.create_room("shop", True)
            await carol.update_room(room, tim.RoomChange(topic="market"))
            details = await carol.room(room)
            self.assertEqual(details and details.topic, "market")
            timeline = await carol.timeline(tim.ConversationId.ROOM(room))
            await timeline.send(tim.Outgoing(text="paid", udtype=7, data=b"\0\1", extend={"order": "42"}))
            while not (await timeline.snapshot()).items[0].mid:
                await timeline.next()
            [item] = [found.item for found in await carol.search("paid")]
            self.assertEqual((item.udtype, item.data, item.extend), (7, b"\0\1", {"order": "42"}))
            await carol.set_unlisted(True)
            self.assertTrue((await carol.directory()).is_unlisted)
            self.assertTrue((await carol.logout(False, AMPLE_MILLIS)).device_removed)

    async def test_example_bot_answers_after_a_kill_and_the_removal_of_its_device(self) -> None:
        async with await tim.Messenger.open(config("alice")) as alice:
            await alice.register("alice", "my-secret", None)
            answers = (event.item.text async for event in tim.events(alice) if isinstance(event, tim.Event.MESSAGE))
            async with example_bot() as bot:
                await alice.add_friend(bot, "")
                while bot not in await alice.friends():
                    await asyncio.sleep(0.1)
            timeline = await alice.timeline(tim.ConversationId.DIRECT(bot))
            for number in range(10):
                await timeline.send(tim.Outgoing(text=str(number)))
            while not all(item.mid for item in (await timeline.snapshot()).items):
                await timeline.next()
            # The bot's store confirms all questions, as in a run that is killed before it answers.
            async with await tim.Messenger.open_with(config("echo"), tim.Options(durable_events=True)) as killed:
                self.assertTrue(await killed.fetch(AMPLE_MILLIS))
            async with example_bot():
                for number in range(10):
                    self.assertEqual(await anext(answers), f"echo: {number}")
            async with await tim.Messenger.open(config("owner")) as owner:
                await owner.login("echo", "my-secret")
                [device] = [device for device in await owner.devices() if not device.is_current]
                await owner.remove_device(device.id)
            async with example_bot():
                await timeline.send(tim.Outgoing(text="again"))
                self.assertEqual(await anext(answers), "echo: again")


unittest.main()
