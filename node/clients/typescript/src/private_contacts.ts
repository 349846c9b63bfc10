// `client.privateContacts()`. The protocol and the history are in tim-e2ee; this adds connections, timers and events.

import type { DeviceKeys } from "./device_keys.ts";
import { isOutage, TimError } from "./errors.ts";
import { Late, type SocketClass } from "./mailbox_connection.ts";
import { MailboxConnections } from "./mailbox_connections.ts";
import type { Event } from "./model.ts";
import type { PrivateContact, PrivateInvitation, PrivateInviter, PrivateMessage } from "./private_model.ts";
import type { Session } from "./session.ts";

/** How often the module is asked for retries that are due. It involves no I/O. */
const RETRY_INTERVAL_MS = 2000;
/** How often the contacts are exchanged with the account's other devices. */
const SYNC_INTERVAL_MS = 300_000;
/** Further pushes in one round have every contact polled. */
const PUSHES_MAX = 1000;
/** How often `accept` waits for a slow cluster, while the device runs other operations. */
const ACCEPT_WAITS_MAX = 3;

export class PrivateContacts {
  #session: Session;
  #keys: DeviceKeys;
  #notify: (event: Event) => void;
  #connections: MailboxConnections;
  #hasBlocked: (account: string) => Promise<boolean>;
  #all: readonly PrivateContact[] = [];
  #list: readonly PrivateContact[] = [];
  #pushed = new Set<string>();
  #interrupted = new Set<string>();
  /** The background tasks whose failure has been reported. */
  #failing = new Set<string>();
  #isPolling = false;
  #pollsAgain = false;
  #timers: ReturnType<typeof setInterval>[];

  /** Use `client.privateContacts()`. */
  constructor(
    session: Session,
    keys: DeviceKeys,
    WebSocket: SocketClass,
    notify: (event: Event) => void,
    hasBlocked = async (_account: string) => false,
  ) {
    this.#hasBlocked = hasBlocked;
    this.#session = session;
    this.#keys = keys;
    this.#notify = notify;
    const url = () => session.url;
    const connections = new MailboxConnections(WebSocket, {
      url,
      pushed: (mailbox) => {
        if (this.#pushed.size < PUSHES_MAX) this.#pushed.add(mailbox);
        void this.#poll();
      },
      interrupted: (at) => {
        this.#interrupted.add(at);
        void this.#poll();
      },
    });
    this.#connections = connections;
    keys.privateHost = {
      url,
      mailboxInfo: async (at) => connections.info(at),
      callMailbox: async (at, request) => JSON.stringify(await connections.to(at).call(JSON.parse(request))),
      put: async (at, key, request) => JSON.stringify(await connections.put(at, key, JSON.parse(request))),
      keysChanged: () => this.#syncInBackground(),
    };
    this.#timers = [
      setInterval(() => this.#poll(), RETRY_INTERVAL_MS),
      setInterval(() => this.#syncInBackground(), SYNC_INTERVAL_MS),
    ];
    session.on("state", ({ state }) => this.#stateChanged(state));
    // At once, because a request that waited for the next message would show the server whose mailbox that is in.
    session.on("changed", ({ conversation }) => {
      if (!conversation?.room) void this.#inBackground("events", () => this.#publish());
    });
    if (session.state === "closed") this.#stateChanged("closed");
  }

  /** Reads the saved contacts, and catches up in the background. */
  async start(): Promise<this> {
    await this.#inBackground("events", () => this.#publish());
    this.#syncInBackground();
    void this.#poll();
    return this;
  }

  /** By latest activity. Each change is a new array and a `privateContacts` event. */
  get list(): readonly PrivateContact[] {
    return this.#list;
  }

  /** Also has the contacts whose accounts are blocked. Those are not in `list` and have no events, until the block ends. */
  get all(): readonly PrivateContact[] {
    return this.#all;
  }

  /** Exchanges the contacts with the account's other devices now, instead of within 5 minutes. */
  sync(): Promise<void> {
    return this.#change("privateSync");
  }

  /** Fetches a contact's messages now, which otherwise happens in the background. */
  fetch(contact: string): Promise<void> {
    return this.#change("privatePoll", { contact });
  }

  /** `name` is the user's label for the guest. The invitation works once, within 7 days. */
  async invite(name = ""): Promise<PrivateInvitation> {
    await this.#connections.to(this.#session.url).connect();
    return this.#change("privateInvite", { name });
  }

  /** Reads an invitation without connecting anywhere. */
  inspect(invitation: string): Promise<PrivateInviter> {
    return this.#run("privateInspect", { invitation });
  }

  /** Connects to the inviter's cluster, and returns the contact's ID. Repeating it is safe. */
  async accept(invitation: string, name = ""): Promise<string> {
    const { url, expiresMs } = await this.inspect(invitation);
    // Waiting here does not hold up the device's other operations.
    if (expiresMs > Date.now()) for (const at of [url, this.#session.url]) await this.#connections.to(at).connect();
    for (let waits = 0; ; waits++) {
      try {
        return await this.#change("privateAccept", { invitation, name });
      } catch (error) {
        if (!(error instanceof Late) || waits >= ACCEPT_WAITS_MAX) throw error;
        await error.settled;
      }
    }
  }

  /** Resolves once the message is saved on this device. If it is `pending`, the client delivers it later: do not repeat it. */
  send(contact: string, text: string, replyTo?: string): Promise<PrivateMessage> {
    return this.#change("privateSend", { contact, text, replyTo });
  }

  edit(contact: string, id: string, text: string): Promise<PrivateMessage> {
    return this.#change("privateEdit", { contact, id, text });
  }

  /** Asks the contact's devices to erase a message that this account sent. */
  revoke(contact: string, id: string): Promise<PrivateMessage> {
    return this.#change("privateRevoke", { contact, id });
  }

  /** An empty text removes the reaction. */
  react(contact: string, id: string, text: string): Promise<PrivateMessage> {
    return this.#change("privateReact", { contact, id, text });
  }

  /** Returns this device's last `limit` messages before the one with the ID `before`, oldest first. */
  history(
    contact: string,
    { before, limit = 50 }: { before?: string; limit?: number } = {},
  ): Promise<PrivateMessage[]> {
    return this.#run("privateHistory", { contact, before, limit });
  }

  /** Marks all messages as read, on all of this account's devices. The contact is not notified. */
  markRead(contact: string): Promise<void> {
    return this.#change("privateRead", { contact });
  }

  rename(contact: string, name: string): Promise<void> {
    return this.#change("privateRename", { contact, name });
  }

  /** Replaces this account's mailbox for the contact with one on the cluster that the client is logged in to. */
  moveHere(contact: string): Promise<void> {
    return this.#change("privateMove", { contact });
  }

  /** Deletes the contact, its mailbox and the history, or withdraws an invitation. This is final. */
  block(contact: string): Promise<void> {
    return this.#change("privateBlock", { contact });
  }

  #stateChanged(state: Session["state"]): void {
    if (state === "online") {
      this.#connections.skipBackoff();
      this.#syncInBackground();
    } else if (state === "closed") {
      this.#connections.close();
      for (const timer of this.#timers) clearInterval(timer);
    }
  }

  async #run<Result>(operation: string, fields?: object): Promise<Result> {
    if (this.#session.state === "closed") throw new TimError("closed", "the client is closed; create a new one");
    return withoutNulls(await this.#keys.run(operation, fields)) as Result;
  }

  /** An operation that fails can also have changed something. */
  async #change<Result>(operation: string, fields?: object): Promise<Result> {
    try {
      return await this.#run(operation, fields);
    } finally {
      await this.#inBackground("events", () => this.#publish());
      void this.#poll();
    }
  }

  async #publish(): Promise<void> {
    // Their mailboxes are read as before. One that fell silent after a block would show the server whose it is.
    const blocked = new Set<string | undefined>();
    for (const { account } of await this.#run<PrivateContact[]>("privateContacts")) {
      if (account && (await this.#hasBlocked(account))) blocked.add(account);
    }
    const events = await this.#run<{ contact: string; message?: PrivateMessage }[]>("privateEvents");
    this.#all = await this.#run<PrivateContact[]>("privateContacts");
    const hidden = new Set(this.#all.filter(({ account }) => blocked.has(account)).map(({ id }) => id));
    for (const { contact, message } of events) {
      if (message && !hidden.has(contact)) this.#notify(["privateMessage", { contact, message }]);
    }
    const list = this.#all.filter(({ id }) => !hidden.has(id));
    if (JSON.stringify(list) === JSON.stringify(this.#list)) return;
    this.#list = list;
    this.#notify(["privateContacts", list]);
  }

  #syncInBackground(): void {
    void this.#inBackground("sync", async () => {
      if (this.#session.state === "online" && (await this.#keys.exist())) await this.sync();
      else await this.#publish();
    });
  }

  /** Fetches from the mailboxes and sends the queued messages, one contact at a time. */
  async #poll(): Promise<void> {
    this.#pollsAgain = true;
    if (this.#isPolling) return;
    this.#isPolling = true;
    while (this.#pollsAgain) {
      this.#pollsAgain = false;
      await this.#inBackground("poll", async () => {
        for (const contact of await this.#due()) {
          await this.#inBackground(contact, () => this.#run("privatePoll", { contact }));
          await this.#publish();
        }
      });
    }
    this.#isPolling = false;
  }

  async #due(): Promise<Set<string>> {
    const [pushed, interrupted] = [this.#pushed, this.#interrupted];
    [this.#pushed, this.#interrupted] = [new Set(), new Set()];
    for (const url of interrupted) await this.#run("privateDisconnected", { url });
    const due = await this.#run<string[]>("privateDue");
    const hasNews = (mailbox: string) => pushed.has(mailbox) || pushed.size >= PUSHES_MAX;
    return new Set([...this.#all.filter(({ mailboxes }) => mailboxes.some(hasNews)).map(({ id }) => id), ...due]);
  }

  /** Reports a task's failure once until it succeeds. An outage is no error: the work is retried. */
  async #inBackground(task: string, work: () => Promise<unknown>): Promise<void> {
    try {
      await work();
      this.#failing.delete(task);
    } catch (cause) {
      const error = cause instanceof TimError ? cause : new TimError("encryption", String(cause), { cause });
      if (isOutage(error) || error.reason === "notReady" || this.#failing.has(task) || this.#session.state === "closed")
        return;
      this.#failing.add(task);
      this.#notify(["error", error]);
    }
  }
}

/** The module writes an absent field as null. */
function withoutNulls(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(withoutNulls);
  if (typeof value !== "object" || value === null) return value ?? undefined;
  const fields = Object.entries(value).filter(([, field]) => field !== null);
  return Object.fromEntries(fields.map(([name, field]) => [name, withoutNulls(field)]));
}
