// A chat that works offline. docs/clients/first-app.md explains it.

import { Code, type Conversation, conversationId, register } from "@timcluster/client";
import { indexedDbStorage, Messenger, type Observable, type TimelineItem } from "@timcluster/client/app";
import { useEffect, useState, useSyncExternalStore } from "react";
import { createRoot } from "react-dom/client";

// In production, make this a constant: a link could otherwise send a password to another server.
const url = new URLSearchParams(location.search).get("server") ?? "ws://127.0.0.1:5080/tim";
const root = createRoot(document.getElementById("root") as HTMLElement);

function useSnapshot<Snapshot>({ subscribe, getSnapshot }: Observable<Snapshot>): Snapshot {
  return useSyncExternalStore(subscribe, getSnapshot);
}

/** Logs in with the password once, and keeps a device credential instead of it. */
async function logIn(name: string, password: string): Promise<void> {
  await register(url, { name, password }).catch((error) => {
    if (error.code !== Code.Exists) throw error;
  });
  const messenger = await Messenger.open({ url, credentials: { name, password }, storage: indexedDbStorage(name) });
  try {
    await messenger.client.connect();
    await messenger.client.updateProfile({ nickName: name });
    const { credential } = await messenger.client.createDeviceCredential();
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
  const messenger = await Messenger.open({ url, credentials: { credential }, storage: indexedDbStorage(name) });
  addEventListener("online", () => messenger.client.reconnectNow());
  root.render(<App messenger={messenger} />);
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

function Login() {
  const [failure, attempt] = useFailure();
  return (
    <form action={(form) => attempt(logIn(String(form.get("name")), String(form.get("password"))))}>
      <input name="name" aria-label="Name" placeholder="Name" required />
      <input name="password" aria-label="Password" placeholder="Password" type="password" required />
      <button type="submit">Log in or register</button>
      <p role="alert">{failure}</p>
    </form>
  );
}

function App({ messenger }: { messenger: Messenger }) {
  const { client } = messenger;
  const { state, cause, error } = useSnapshot(messenger.status);
  const conversations = useSnapshot(messenger.conversations);
  const [open, setOpen] = useState<Conversation>();
  const [failure, attempt] = useFailure();

  async function addFriend(name: string) {
    const account = await client.findAccount(name);
    if (!account) throw new Error(`${name} is not registered`);
    await client.addFriend(account);
  }

  async function logOut() {
    // A closed messenger has an invalid credential. Its unsent messages wait for the next login.
    if (state !== "closed") await messenger.erase();
    localStorage.removeItem("login");
    await start();
  }

  return (
    <main>
      <nav>
        <p role="status">{state === "closed" ? cause?.message : state}</p>
        <button type="button" onClick={() => attempt(logOut())}>
          Log out
        </button>
        <form action={(form) => attempt(addFriend(String(form.get("name"))))}>
          <input name="name" aria-label="Add a friend" placeholder="Add a friend" required />
        </form>
        <ul>
          {conversations.map(({ key, conversation, topic, unread, contact }) => (
            <li key={key}>
              <button type="button" onClick={() => setOpen(conversation)}>
                {topic ?? <Name messenger={messenger} account={conversation.account ?? ""} />}
                {unread > 0 && ` (${unread})`}
              </button>
              {contact === "incoming" && (
                <button type="button" onClick={() => attempt(client.addFriend(conversation.account ?? ""))}>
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
      {open && <Chat key={conversationId(open)} messenger={messenger} conversation={open} />}
    </main>
  );
}

/** The SDK does not store profiles, so this keeps the last known name. */
function Name({ messenger, account }: { messenger: Messenger; account: string }) {
  const [name, setName] = useState(localStorage.getItem(`name ${account}`) ?? account);
  useEffect(() => {
    messenger.client.profiles([account]).then((profiles) => {
      const nickName = profiles.get(account)?.nickName ?? account;
      localStorage.setItem(`name ${account}`, nickName);
      setName(nickName);
    }, console.debug);
  }, [messenger, account]);
  return name;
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
            messenger.client.sendTyping(conversation);
          }}
        />
      </form>
      <p role="alert">{failure || error?.message}</p>
    </section>
  );
}

start().catch(({ message }) => root.render(<p role="alert">{message}</p>));
