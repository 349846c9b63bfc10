// The connections without a login: one per cluster. Their URLs come from contacts, and are not trusted.

import { TimError } from "./errors.ts";
import { MailboxConnection, type SocketClass } from "./mailbox_connection.ts";

const CONNECTIONS_MAX = 64;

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
