"""Usage: bot.py URL NAME. Accepts friend requests, and echoes messages and files. See docs/clients/bindings.md."""
import asyncio
import logging
import os
import sys
from tempfile import TemporaryDirectory

import timcluster as tim

log = logging.getLogger("bot")


async def log_in(bot: tim.Messenger, name: str) -> None:
    if not await bot.account():
        await bot.register(name, os.environ["TIM_PASSWORD"], None)
    elif not await bot.is_logged_in(timeout_millis=3_600_000):
        await bot.login(name, os.environ["TIM_PASSWORD"])
    if await bot.encryption_status() == tim.EncryptionStatus.NOT_SET_UP:
        print("Recovery key:", recovery_key := tim.generate_recovery_key())
        await bot.set_up_encryption(recovery_key)
    print("Account:", await bot.account(), flush=True)


async def handle(bot: tim.Messenger, event: tim.Event) -> None:
    match event:
        case tim.Event.FRIEND_REQUEST(account=account):
            await bot.add_friend(account, "")
        case tim.Event.MESSAGE(conversation=tim.ConversationId.DIRECT() as chat, item=item) if not item.is_bot:
            timeline, file = await bot.timeline(chat), None
            with TemporaryDirectory() as directory:
                if item.attachment and item.mid:
                    file = tim.OutgoingFile(path=f"{directory}/echo", media_type=item.attachment.media_type)
                    await timeline.download(item.mid, file.path)
                await timeline.send(tim.Outgoing(text=f"echo: {item.text or ''}", file=file))


async def serve(bot: tim.Messenger) -> None:
    async for stored in tim.stored_events(bot):
        while True:
            try:
                await handle(bot, stored.event)
            except tim.TimError.Unavailable:
                await asyncio.sleep(5)
                continue
            except tim.TimError as error:
                log.warning("skipping an event: %s", error)
            break
        # The next run starts after this event.
        await bot.acknowledge(stored.position)


async def watch_login(bot: tim.Messenger) -> None:
    async for _ in tim.events(bot):
        if isinstance(bot.status(), tim.Status.LOGIN_REQUIRED):
            raise PermissionError("the server has ended this login; restart the bot")


async def main(url: str, name: str, key: bytes) -> None:
    config = tim.Config(server=url, store_path=f"{name}.db", store_key=key)
    async with await tim.Messenger.open_with(config, tim.Options(durable_events=True)) as bot:
        await log_in(bot, name)
        await asyncio.gather(serve(bot), watch_login(bot))


logging.basicConfig()
tim.enable_logging()
asyncio.run(main(sys.argv[1], sys.argv[2], bytes.fromhex(os.environ["TIM_STORE_KEY"])))
