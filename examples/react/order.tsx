// The chat of one order, for the users of examples/backend. docs/how-to/add-chat.md explains it.

import { findRoom } from "@timcluster/client";
import { indexedDbStorage, Messenger, type Timeline } from "@timcluster/client/app";
import { type FormEvent, useSyncExternalStore } from "react";
import { createRoot } from "react-dom/client";

const url = "ws://127.0.0.1:5080/tim";
const query = new URLSearchParams(location.search);
const user = query.get("user") ?? "alice";
const order = query.get("order") ?? "order-1001";
const root = createRoot(document.getElementById("root") as HTMLElement);

async function start(): Promise<void> {
  const token = async () => (await fetch(`/chat-token?user=${encodeURIComponent(user)}`)).text();
  const messenger = await Messenger.open({ url, credentials: { token }, storage: indexedDbStorage(user) });
  await messenger.client.connect();
  const room = await findRoom(messenger.client, order);
  if (!room) throw new Error(`${user} is not a member of ${order}`);
  root.render(<Chat messenger={messenger} timeline={messenger.timeline({ room })} />);
}

function Chat({ messenger, timeline }: { messenger: Messenger; timeline: Timeline }) {
  const { items, draft } = useSyncExternalStore(timeline.subscribe, timeline.getSnapshot);

  async function send(event: FormEvent) {
    event.preventDefault();
    await timeline.send(draft);
    if (timeline.getSnapshot().draft === draft) timeline.setDraft("");
  }

  return (
    <form onSubmit={send}>
      {items.map(({ key, from, text }) => (
        <p key={key}>
          <Name messenger={messenger} account={from} />: {text}
        </p>
      ))}
      <input aria-label="Message" required value={draft} onChange={({ target }) => timeline.setDraft(target.value)} />
    </form>
  );
}

function Name({ messenger, account }: { messenger: Messenger; account: string }) {
  const { subscribe, getSnapshot } = messenger.profile(account);
  return <b>{useSyncExternalStore(subscribe, getSnapshot).value?.nickName}</b>;
}

start().catch(({ message }) => root.render(<p role="alert">{message}</p>));
