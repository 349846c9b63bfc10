// A chat that works offline. docs/clients/first-app.md explains it.

import { type ClientOptions, Code, type Conversation, conversationId, register } from "@timcluster/client";
import { indexedDbStorage, Messenger, type Observable, type TimelineItem, tabTurn } from "@timcluster/client/app";
import { useEffect, useState, useSyncExternalStore } from "react";
import { createRoot } from "react-dom/client";

// In production, make this a constant: a link could otherwise send a password to another server.
const url = new URLSearchParams(location.search).get("server") ?? "ws://127.0.0.1:5080/tim";
const root = createRoot(document.getElementById("root") as HTMLElement);

function useSnapshot<Snapshot>({ subscribe, getSnapshot }: Observable<Snapshot>): Snapshot {
  return useSyncExternalStore(subscribe, getSnapshot);
}

const open = (name: string, credentials: ClientOptions["credentials"]) =>
  Messenger.open({ url, credentials, storage: indexedDbStorage(name) });

/** Logs in with the password once, and keeps a device credential instead of it. */
async function logIn(name: string, password: string): Promise<void> {
  await register(url, { name, password }).catch((error) => {
    if (error.code !== Code.Exists) throw error;
  });
  const messenger = await open(name, { name, password });
  try {
    await messenger.client.connect();
    await messenger.account.updateProfile({ nickName: name });
    const { credential } = await messenger.account.createDeviceCredential();
    localStorage.setItem("login", JSON.stringify({ name, credential }));
  } finally {
    await messenger.close();
  }
  await start();
}

async function start(): Promise<void> {
  const login = JSON.parse(localStorage.getItem("login") ?? "null");
  if (!login) return root.render(<Login />);
  const { name, credential } = login;
  root.render(<App name={name} messenger={await open(name, { credential })} />);
}

async function logOut(messenger: Messenger): Promise<void> {
  if (messenger.unsent.getSnapshot().length > 0 && !confirm("Delete your unsent messages?")) return;
  localStorage.removeItem("login");
  const { deviceRemoved } = await messenger.logout({ discardUnsent: true });
  root.render(
    <Login note={deviceRemoved ? "" : "Your messages are deleted here, but the server may still list this device."} />,
  );
}

/** Returns the last failure, and a function that records one. */
function useFailure(): [string, (action: Promise<unknown>) => Promise<void>] {
  const [failure, setFailure] = useState("");
  return [
    failure,
    (action) =>
      action.then(
        () => setFailure(""),
        ({ message }) => setFailure(message),
      ),
  ];
}

function Login({ note }: { note?: string }) {
  const [failure, attempt] = useFailure();
  return (
    <form action={(form) => attempt(logIn(String(form.get("name")), String(form.get("password"))))}>
      <input name="name" aria-label="Name" placeholder="Name" required />
      <input name="password" aria-label="Password" placeholder="Password" type="password" required />
      <button type="submit">Log in or register</button>
      <p role="alert">{failure || note}</p>
    </form>
  );
}

function App({ name, messenger }: { name: string; messenger: Messenger }) {
  const { state, ended, error } = useSnapshot(messenger.status);
  const conversations = useSnapshot(messenger.conversations);
  const [shown, show] = useState<Conversation>();
  const [failure, attempt] = useFailure();

  useEffect(() => {
    const effect = new AbortController();
    addEventListener("online", () => messenger.resume(), { signal: effect.signal });
    if (ended === "otherTab") tabTurn(name, effect.signal).then(start).catch(console.debug);
    return () => effect.abort();
  }, [name, messenger, ended]);

  async function addFriend(friend: string) {
    const account = await messenger.contacts.findAccount(friend);
    if (!account) throw new Error(`${friend} is not registered`);
    await messenger.contacts.addFriend(account);
  }

  return (
    <main>
      <nav>
        <p role="status">{ended === "otherTab" ? "open in another tab" : state}</p>
        {ended === "loginRequired" && <Login note="Log in again. Your unsent messages are kept." />}
        <button type="button" onClick={() => attempt(logOut(messenger))}>
          Log out
        </button>
        <form action={(form) => attempt(addFriend(String(form.get("name"))))}>
          <input name="name" aria-label="Add a friend" placeholder="Add a friend" required />
        </form>
        <ul>
          {conversations.map(({ key, conversation, topic, unread, contact }) => (
            <li key={key}>
              <button type="button" onClick={() => show(conversation)}>
                {topic ?? <Name messenger={messenger} account={conversation.account ?? ""} />}
                {unread > 0 && ` (${unread})`}
              </button>
              {contact === "incoming" && (
                <button type="button" onClick={() => attempt(messenger.contacts.addFriend(conversation.account ?? ""))}>
                  Accept
                </button>
              )}
            </li>
          ))}
        </ul>
        <p role="alert">{failure || error?.message}</p>
        {error && (
          <button type="button" onClick={() => messenger.dismissError()}>
            Dismiss
          </button>
        )}
      </nav>
      {shown && !ended && <Chat key={conversationId(shown)} messenger={messenger} conversation={shown} />}
    </main>
  );
}

function Name({ messenger, account }: { messenger: Messenger; account: string }) {
  return useSnapshot(messenger.profile(account)).value?.nickName ?? account;
}

function Chat({ messenger, conversation }: { messenger: Messenger; conversation: Conversation }) {
  const timeline = messenger.timeline(conversation);
  const { items, hasOlder, draft, typing, isCurrent, error } = useSnapshot(timeline);
  const [failure, attempt] = useFailure();

  useEffect(() => {
    if (isCurrent && items.length > 0) timeline.markRead().catch(console.debug);
  }, [timeline, items, isCurrent]);

  async function send() {
    // This resolves once the message is on the device's disk. After a failure, the draft stays.
    await timeline.send(draft);
    if (timeline.getSnapshot().draft === draft) timeline.setDraft("");
  }

  function actions({ state, id, mid }: TimelineItem) {
    const button = (label: string, action: () => Promise<unknown>) => (
      <button type="button" onClick={() => attempt(action())}>
        {label}
      </button>
    );
    if (state === "sent") return button("Like", () => timeline.react(mid, "👍"));
    if (state !== "failed") return null;
    return (
      <>
        {button("Retry", () => timeline.retry(id))} {button("Delete", () => timeline.cancel(id))}
      </>
    );
  }

  return (
    <section>
      {hasOlder && (
        <button type="button" onClick={() => timeline.loadOlder()}>
          Older messages
        </button>
      )}
      <ul>
        {items.map((item) => (
          <li key={item.key} className={item.state}>
            <b>{item.from === messenger.client.account ? "You" : "They"}:</b> {item.text ?? item.attachment?.name}
            {item.reactions.map(({ text }) => ` ${text}`)} {item.state !== "sent" && <i>{item.error ?? item.state}</i>}
            {actions(item)}
          </li>
        ))}
      </ul>
      <p>{typing.length > 0 && "typing…"}</p>
      <form
        onSubmit={(event) => {
          event.preventDefault();
          void attempt(send());
        }}
      >
        <input
          aria-label="Message"
          placeholder="Message"
          required
          value={draft}
          onChange={({ target }) => {
            timeline.setDraft(target.value);
            timeline.sendTyping();
          }}
        />
      </form>
      <p role="alert">{failure || error?.message}</p>
    </section>
  );
}

navigator.serviceWorker?.register("worker.js").catch(console.warn);
start().catch(({ message }) => root.render(<p role="alert">{message}</p>));
