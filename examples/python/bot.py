"""Usage: bot.py URL NAME. Accepts friend requests, and echoes messages and files. See docs/clients/bindings.md."""
import asyncio
import os
import sys

import timcluster as tim


async def main(url: str, name: str, key: bytes) -> None:
    bot = await tim.Messenger.open(tim.Config(server=url, store_path=f"{name}.db", store_key=key))
    if isinstance(bot.status(), tim.Status.LOGIN_REQUIRED):
        await bot.register(name, os.environ["TIM_PASSWORD"], None)
        await bot.set_up_encryption(recovery_key := tim.generate_recovery_key())
        print("Recovery key:", recovery_key)
    print("Account:", await bot.account(), flush=True)
    async for event in tim.events(bot):
        try:
            match event:
                case tim.Event.FRIEND_REQUEST(account=account):
                    await bot.add_friend(account, "")
                case tim.Event.MESSAGE(conversation=tim.ConversationId.DIRECT() as chat, item=item) if not item.is_bot:
                    timeline, file = await bot.timeline(chat), None
                    if item.attachment and item.mid:
                        file = tim.OutgoingFile(path=f"{item.sender}-{item.mid}", media_type=item.attachment.media_type)
                        await timeline.download(item.mid, file.path)
                    await timeline.send(tim.Outgoing(text=f"echo: {item.text or ''}", file=file))
        except tim.TimError as error:
            print(error, file=sys.stderr)
asyncio.run(main(sys.argv[1], sys.argv[2], bytes.fromhex(os.environ["TIM_STORE_KEY"])))
