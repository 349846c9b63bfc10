// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
import { Code, TimError } from "./errors.js";
import { MailboxConnection } from "./mailbox_connection.js";
const CONNECTIONS_MAX = 64;
const DELETION_MS_MAX = 15_000;
const BATCH_SIZE = 16;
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
info(url) {
const connection = this.to(url);
return url === this.#listener.url() ? connection.info() : connection.briefly(connection.info());
}
put(url, key, request) {
return url === this.#listener.url() ? this.to(url).call(request) : this.to(url).put(key, request);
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
export async function deleteMailboxes(keys, WebSocket, home) {
const urls = await keys.run("privateClusters");
const connections = new MailboxConnections(WebSocket, { url: () => home, pushed() { }, interrupted() { } });
const timer = setTimeout(() => connections.close(), DELETION_MS_MAX);
const failed = new Set();
const deleteAt = async (url) => {
const connection = connections.to(url);
const requests = await keys.run("privateDeletions", { url, text: await connection.connect() });
while (requests.length > 0) {
const batch = requests.splice(0, BATCH_SIZE).map((request) => connection.call(JSON.parse(request)));
for (const { error } of await Promise.all(batch)) {
if (error && error.code !== Code.NotFound && error.code !== Code.Dissolved)
failed.add(url);
}
}
};
await Promise.all(urls.map((url) => deleteAt(url).catch(() => failed.add(url))));
clearTimeout(timer);
connections.close();
if (failed.size > 0)
throw new Error(`no confirmation from ${[...failed].join(", ")}`);
}
