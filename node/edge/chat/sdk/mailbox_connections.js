// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
import { TimError } from "./errors.js";
import { MailboxConnection } from "./mailbox_connection.js";
const CONNECTIONS_MAX = 64;
export class MailboxConnections {
#all = new Map();
#isClosed = false;
#WebSocket;
#listener;
constructor(WebSocket, listener) {
this.#WebSocket = WebSocket;
this.#listener = listener;
}
to(url) {
if (this.#isClosed)
throw new TimError("closed", "the client is closed; create a new one");
const known = this.#all.get(url);
if (known)
return known;
if (!url.startsWith("wss:") && this.#listener.url().startsWith("wss:")) {
const text = `the contact's cluster ${url} has no TLS, and this client uses it; ask for an invitation with wss://`;
throw new TimError("encryption", text, { reason: "insecureUrl" });
}
if (this.#all.size >= CONNECTIONS_MAX)
this.#evict();
const connection = new MailboxConnection(url, this.#WebSocket, {
pushed: (mailbox) => this.#listener.pushed(mailbox),
interrupted: () => this.#listener.interrupted(url),
idle: () => this.#all.delete(url),
});
this.#all.set(url, connection);
return connection;
}
skipBackoff() {
for (const connection of this.#all.values())
void connection.connect();
}
close() {
this.#isClosed = true;
for (const connection of this.#all.values())
connection.close();
this.#all.clear();
}
#evict() {
const unsubscribed = [...this.#all].filter(([, { hasSubscriptions }]) => !hasSubscriptions);
const [oldest] = unsubscribed.sort(([, one], [, other]) => one.usedAt - other.usedAt);
if (!oldest) {
throw new TimError("queueFull", `this account has mailboxes on ${CONNECTIONS_MAX} clusters; move some contacts`);
}
oldest[1].close();
this.#all.delete(oldest[0]);
}
}
