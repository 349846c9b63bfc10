// The orders of a buyer, a seller or a moderator of examples/backend. docs/how-to/add-chat.md explains it.

import { findRoom } from "@timcluster/client";
import {
  type ConversationEntry,
  indexedDbStorage,
  Messenger,
  type Observable,
  type TimelineItem,
} from "@timcluster/client/app";
import { type FormEvent, useEffect, useState, useSyncExternalStore } from "react";
import { createRoot } from "react-dom/client";

const STATUSES = ["paid", "shipped", "disputed"];

const url = "ws://127.0.0.1:5080/tim";
const query = new URLSearchParams(location.search);
const user = query.get("user") ?? "alice@example.org";
const root = createRoot(document.getElementById("root") as HTMLElement);

function useSnapshot<Snapshot>({ subscribe, getSnapshot }: Observable<Snapshot>): Snapshot {
  return useSyncExternalStore(subscribe, getSnapshot);
}

async function start(): Promise<void> {
  const token = async () => (await fetch(`/chat-token?${new URLSearchParams({ user })}`)).text();
  const messenger = await Messenger.open({ url, credentials: { token }, storage: indexedDbStorage(user) });
  await messenger.client.connect();
  root.render(<Inbox messenger={messenger} linked={await linkedRoom(messenger)} />);
}

/** The shop's links have an order's name, and those in emails have a room's ID. */
async function linkedRoom(messenger: Messenger): Promise<string | null> {
  const order = query.get("order");
  if (!order) return new URLSearchParams(location.hash.slice(1)).get("room");
  const room = await findRoom(messenger.client, order);
  if (!room) throw new Error(`${user} is not a member of ${order}`);
  return room;
}

function badge(orders: ConversationEntry[]): string {
  const unread = orders.reduce((sum, order) => sum + order.unread, 0);
  return unread > 0 ? ` (${unread})` : "";
}

function Inbox({ messenger, linked }: { messenger: Messenger; linked: string | null }) {
  const orders = useSnapshot(messenger.conversations);
  const withStatus = (status: string) => orders.filter(({ extend }) => extend?.status === status);
  const [tab, setTab] = useState(STATUSES[0]);
  const [room, setRoom] = useState(linked);
  const shown = orders.find(({ conversation }) => conversation.room === room);

  return (
    <main>
      <div role="tablist">
        {STATUSES.map((status) => (
          <button key={status} type="button" role="tab" aria-selected={status === tab} onClick={() => setTab(status)}>
            {status + badge(withStatus(status))}
          </button>
        ))}
      </div>
      <ul aria-label={tab}>
        {withStatus(tab).map((order) => (
          <li key={order.key}>
            <button type="button" onClick={() => setRoom(order.conversation.room ?? null)}>
              {order.topic}
              {badge([order])}
            </button>
          </li>
        ))}
      </ul>
      {shown && <Chat key={shown.key} messenger={messenger} order={shown} />}
    </main>
  );
}

async function openDispute(order: string): Promise<void> {
  const response = await fetch(`/dispute?${new URLSearchParams({ user, order })}`, { method: "POST" });
  if (!response.ok) throw new Error(await response.text());
}

function Chat({ messenger, order }: { messenger: Messenger; order: ConversationEntry }) {
  const timeline = messenger.timeline(order.conversation);
  const { items, draft, isCurrent } = useSnapshot(timeline);
  const [failure, setFailure] = useState("");
  const showFailure = ({ message }: Error) => setFailure(message);

  useEffect(() => {
    if (isCurrent && items.length > 0) timeline.markRead().catch(console.debug);
  }, [timeline, items, isCurrent]);

  async function send(event: FormEvent) {
    event.preventDefault();
    await timeline.send(draft);
    if (timeline.getSnapshot().draft === draft) timeline.setDraft("");
  }

  return (
    <form onSubmit={(event) => send(event).catch(showFailure)}>
      <h2>{order.topic}</h2>
      {items.map((item) => (
        <div key={item.key}>
          <Message messenger={messenger} item={item} />
          {order.moderator && item.state === "sent" && !item.backend && (
            <button type="button" onClick={() => timeline.revoke(item.mid).catch(showFailure)}>
              Delete
            </button>
          )}
        </div>
      ))}
      <input aria-label="Message" required value={draft} onChange={({ target }) => timeline.setDraft(target.value)} />
      {order.extend?.status !== "disputed" && (
        <button type="button" onClick={() => openDispute(order.name ?? "").catch(showFailure)}>
          Open a dispute
        </button>
      )}
      <div role="alert">{failure}</div>
    </form>
  );
}

function Message({ messenger, item }: { messenger: Messenger; item: TimelineItem }) {
  if (item.state === "erased") return null;
  // Any member can send these keys, but only the server sets the mark.
  if (item.backend && item.extend?.card === "order") return <OrderCard fields={item.extend} />;
  return (
    <p>
      {item.backend ? <mark>Shop</mark> : <Name messenger={messenger} account={item.from} />}: {item.text}
      {item.state === "failed" && <i> {item.error}</i>}
    </p>
  );
}

function OrderCard({ fields }: { fields: Record<string, string> }) {
  return (
    <article style={{ border: "1px solid", padding: "1em" }}>
      {fields.product}: {fields.total}
    </article>
  );
}

function Name({ messenger, account }: { messenger: Messenger; account: string }) {
  return <b>{useSnapshot(messenger.profile(account)).value?.nickName}</b>;
}

start().catch(({ message }) => root.render(<p role="alert">{message}</p>));
