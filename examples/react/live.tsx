// A live class for a guest, a pupil or the teacher of examples/backend/live.py. docs/how-to/live-events.md explains it.

import {
  type AttendedTimeline,
  indexedDbStorage,
  Messenger,
  memoryStorage,
  type Observable,
  type TimelineItem,
} from "@timcluster/client/app";
import { type FormEvent, useState, useSyncExternalStore } from "react";
import { createRoot } from "react-dom/client";

const ENDINGS: Record<string, string> = {
  withdrawn: "The class is closed.",
  banned: "You are banned from this class.",
};

const url = "ws://127.0.0.1:5080/tim";
const user = new URLSearchParams(location.search).get("user") ?? "";
const root = createRoot(document.getElementById("root") as HTMLElement);

function useSnapshot<Snapshot>({ subscribe, getSnapshot }: Observable<Snapshot>): Snapshot {
  return useSyncExternalStore(subscribe, getSnapshot);
}

async function start(): Promise<void> {
  const token = async () => (await fetch(`/chat-token?${new URLSearchParams({ user })}`)).text();
  const storage = user ? indexedDbStorage(`school-${user}`) : memoryStorage();
  const messenger = await Messenger.open({ url, credentials: { token }, storage });
  await messenger.online();
  root.render(<Lesson messenger={messenger} />);
}

function Lesson({ messenger }: { messenger: Messenger }) {
  const timeline = messenger.attend("lesson-7");
  const { items, authors, viewers, room, ended, isReadOnly } = useSnapshot(timeline);
  const isModerator = useSnapshot(messenger.conversations).some(
    ({ name, moderator }) => name === room?.name && moderator,
  );
  const [failure, setFailure] = useState("");
  const showFailure = ({ message }: Error) => setFailure(message);
  const ban = (account: string) => messenger.rooms.removeMember(room?.room ?? "", account, { ban: true });
  const messages = items.filter(({ state }) => state !== "erased");

  return (
    <main>
      <h1>{room?.topic}</h1>
      <div role="status">{ended ? (ENDINGS[ended] ?? `You cannot watch (${ended}).`) : `${viewers} watching`}</div>
      {ended && (
        <button type="button" onClick={() => timeline.refresh()}>
          Join again
        </button>
      )}
      {messages.map((item) => (
        <div key={item.key}>
          <p>
            {item.backend ? <mark>School</mark> : <b>{authors[item.from]?.nickName}</b>}: {item.text}
          </p>
          {item.state === "failed" && <Failure item={item} retry={() => timeline.retry(item.id).catch(showFailure)} />}
          {isModerator && item.state === "sent" && !item.backend && item.from !== messenger.client.account && (
            <>
              <button type="button" onClick={() => timeline.revoke(item.mid).catch(showFailure)}>
                Delete
              </button>
              <button type="button" onClick={() => ban(item.from).catch(showFailure)}>
                Ban
              </button>
            </>
          )}
        </div>
      ))}
      {!isReadOnly && <Composer timeline={timeline} onFailure={showFailure} />}
      <div role="alert">{failure}</div>
    </main>
  );
}

function Failure({ item: { retryAt, error }, retry }: { item: TimelineItem; retry: () => void }) {
  return (
    <div role="note">
      {retryAt ? `Slow mode: wait until ${new Date(retryAt).toLocaleTimeString()}.` : error}{" "}
      <button type="button" onClick={retry}>
        Retry
      </button>
    </div>
  );
}

function Composer({ timeline, onFailure }: { timeline: AttendedTimeline; onFailure: (error: Error) => void }) {
  const { draft } = useSnapshot(timeline);

  async function send(event: FormEvent) {
    event.preventDefault();
    await timeline.send(draft);
    if (timeline.getSnapshot().draft === draft) timeline.setDraft("");
  }

  return (
    <form onSubmit={(event) => send(event).catch(onFailure)}>
      <input aria-label="Message" required value={draft} onChange={({ target }) => timeline.setDraft(target.value)} />
    </form>
  );
}

start().catch(({ message }) => root.render(<p role="alert">{message}</p>));
