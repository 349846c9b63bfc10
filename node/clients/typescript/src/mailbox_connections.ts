// The connections without a login: one per cluster. Their URLs come from contacts, and are not trusted.

import type { DeviceKeys } from "./device_keys.ts";
import { Code, TimError } from "./errors.ts";
import { MailboxConnection, type SocketClass } from "./mailbox_connection.ts";

const CONNECTIONS_MAX = 64;
const DELETION_MS_MAX = 15_000;
/** Deletions in flight per cluster. */
const BATCH_SIZE = 16;

interface Listener {
  /** The URL that the client is logged in at. */
  url(): string;
  pushed(mailbox: string): void;
  interrupted(url: string): void;
}

export class MailboxConnections {
  #all = new Map<string, MailboxConnection>();
  #isClosed = false;
  #WebSocket: SocketClass;
  #listener: Listener;

  constructor(WebSocket: SocketClass, listener: Listener) {
    this.#WebSocket = WebSocket;
    this.#listener = listener;
  }

  /** Opens the connection if there is none. */
  to(url: string): MailboxConnection {
    if (this.#isClosed) throw new TimError("closed", "the client is closed; create a new one");
    const known = this.#all.get(url);
    if (known) return known;
    if (!url.startsWith("wss:") && this.#listener.url().startsWith("wss:")) {
      const text = `the contact's cluster ${url} has no TLS, and this client uses it; ask for an invitation with wss://`;
      throw new TimError("encryption", text, { reason: "insecureUrl" });
    }
    if (this.#all.size >= CONNECTIONS_MAX) this.#evict();
    const connection = new MailboxConnection(url, this.#WebSocket, {
      pushed: (mailbox) => this.#listener.pushed(mailbox),
      interrupted: () => this.#listener.interrupted(url),
      idle: () => this.#all.delete(url),
    });
    this.#all.set(url, connection);
    return connection;
  }

  /** Like the connection's `info`, but waits only briefly for another cluster. */
  info(url: string): Promise<string> {
    const connection = this.to(url);
    return url === this.#listener.url() ? connection.info() : connection.briefly(connection.info());
  }

  /** Like the connection's `call`, but waits only briefly for another cluster. */
  put(url: string, key: string, request: { op: string }): Promise<object> {
    return url === this.#listener.url() ? this.to(url).call(request) : this.to(url).put(key, request);
  }

  skipBackoff(): void {
    for (const connection of this.#all.values()) void connection.connect();
  }

  close(): void {
    this.#isClosed = true;
    for (const connection of this.#all.values()) connection.close();
    this.#all.clear();
  }

  /** Closes the least recently used connection without subscriptions. */
  #evict(): void {
    const unsubscribed = [...this.#all].filter(([, { hasSubscriptions }]) => !hasSubscriptions);
    const [oldest] = unsubscribed.sort(([, one], [, other]) => one.usedAt - other.usedAt);
    if (!oldest) {
      throw new TimError("queueFull", `this account has mailboxes on ${CONNECTIONS_MAX} clusters; move some contacts`);
    }
    oldest[1].close();
    this.#all.delete(oldest[0]);
  }
}

/** Deletes the account's mailboxes on all clusters at once. It needs no login. `home` is the URL of the last one. */
export async function deleteMailboxes(keys: Pick<DeviceKeys, "run">, WebSocket: SocketClass, home: string) {
  const urls = await keys.run<string[]>("privateClusters");
  const connections = new MailboxConnections(WebSocket, { url: () => home, pushed() {}, interrupted() {} });
  const timer = setTimeout(() => connections.close(), DELETION_MS_MAX);
  const failed = new Set<string>();
  const deleteAt = async (url: string) => {
    const connection = connections.to(url);
    const requests = await keys.run<string[]>("privateDeletions", { url, text: await connection.connect() });
    while (requests.length > 0) {
      const batch = requests.splice(0, BATCH_SIZE).map((request) => connection.call(JSON.parse(request)));
      for (const { error } of await Promise.all(batch)) {
        if (error && error.code !== Code.NotFound && error.code !== Code.Dissolved) failed.add(url);
      }
    }
  };
  await Promise.all(urls.map((url) => deleteAt(url).catch(() => failed.add(url))));
  clearTimeout(timer);
  connections.close();
  if (failed.size > 0) throw new Error(`no confirmation from ${[...failed].join(", ")}`);
}
