// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
import { TimError } from "./errors.js";
import { clock } from "./platform.js";
import { Command, decode, encode } from "./wire.js";
const BRIEF_WAIT_MS = 500;
const PUTS_MAX = 512;
const CONNECT_TIMEOUT_MS = 5000;
const REQUEST_TIMEOUT_MS = 10_000;
const PING_INTERVAL_MS = 15_000;
const UNANSWERED_PINGS_MAX = 2;
const BACKOFF_MS_MAX = 30_000;
const IDLE_MS = 300_000;
const FRAME_BYTES_MAX = 1 << 20;
const OPEN = 1;
export class Late extends TimError {
settled;
constructor(url, settled) {
super("disconnected", `${url} has not responded yet; retry`, { reason: "mailboxesUnreachable" });
this.settled = settled;
}
}
export class MailboxConnection {
usedAt = clock();
hasSubscriptions = false;
#url;
#WebSocket;
#listener;
#socket;
#info;
#isUp = false;
#isClosed = false;
#failures = 0;
#unansweredPings = 0;
#lastId = 0;
#pending = new Map();
#puts = new Map();
#late = 0;
#timer;
constructor(url, WebSocket, listener) {
this.#url = url;
this.#WebSocket = WebSocket;
this.#listener = listener;
this.#info = this.#open();
}
async info() {
this.usedAt = clock();
if (!this.#isUp && this.#failures > 0)
throw this.#unreachable("it is reconnecting");
return this.#info;
}
connect() {
this.usedAt = clock();
if (!this.#socket && !this.#isClosed)
this.#info = this.#open();
return this.#info;
}
async call(request) {
if (!this.#isUp)
throw this.#unreachable("it is reconnecting");
this.hasSubscriptions ||= request.op === "fetch";
const [id, response] = this.#expect(REQUEST_TIMEOUT_MS);
this.#send(Command.Extension, { ...request, id });
return response;
}
async put(key, request) {
const sent = this.#puts.get(key) ?? this.call(request);
if (this.#puts.size >= PUTS_MAX)
this.#puts.clear();
this.#puts.set(key, sent);
const response = await this.briefly(sent);
this.#puts.delete(key);
return response;
}
briefly(response) {
return new Promise((resolve, reject) => {
let isLate = false;
const stopWaiting = () => {
isLate = true;
this.#late++;
reject(new Late(this.#url, settled));
};
const timer = setTimeout(stopWaiting, this.#late > 0 ? 0 : BRIEF_WAIT_MS);
const settled = response.then(resolve, reject).then(() => {
clearTimeout(timer);
if (!isLate)
return;
this.#late--;
this.#listener.interrupted();
});
});
}
close() {
this.#isClosed = true;
this.#abandon(new TimError("closed", "the connection is closed"));
}
#open() {
clearTimeout(this.#timer);
const [id, response] = this.#expect(CONNECT_TIMEOUT_MS);
const info = response.then((fields) => JSON.stringify(fields));
info.catch(() => { });
try {
const socket = new this.#WebSocket(this.#url);
const isCurrent = () => this.#socket === socket;
this.#socket = socket;
socket.binaryType = "arraybuffer";
socket.addEventListener("open", () => isCurrent() && this.#send(Command.Extension, { id, op: "mailboxInfo" }));
socket.addEventListener("message", ({ data }) => isCurrent() && this.#receive(data));
socket.addEventListener("close", ({ code }) => isCurrent() && this.#fail(`it closed with code ${code}`));
socket.addEventListener("error", () => isCurrent() && this.#fail("the connection failed"));
}
catch (cause) {
this.#fail(String(cause));
}
return info;
}
#expect(timeoutMs) {
const id = ++this.#lastId;
const response = new Promise((resolve, reject) => {
const timer = setTimeout(() => this.#fail(`no response within ${timeoutMs} ms`), timeoutMs);
this.#pending.set(id, (result) => {
clearTimeout(timer);
this.#pending.delete(id);
if (result instanceof TimError)
reject(result);
else
resolve(result);
});
});
return [id, response];
}
#send(command, payload) {
if ((this.#socket?.readyState ?? OPEN) === OPEN)
this.#socket?.send(encode(command, payload));
}
#receive(data) {
this.#unansweredPings = 0;
const response = parse(data);
if (!response)
this.#fail("it sent a malformed or oversized frame");
else if (!this.#isUp)
this.#greeted(response);
else if (response.event)
this.#listener.pushed(String(response.mailbox?.id));
else
this.#pending.get(Number(response.id))?.(response);
}
#greeted(response) {
const { mailboxInfo, error } = response;
if (typeof mailboxInfo?.nonce !== "string") {
this.#fail(`it offers no mailboxes${error?.info ? ` (${error.info})` : ""}`);
return;
}
this.#isUp = true;
this.#puts.clear();
this.#pending.get(this.#lastId)?.(response);
this.#keepAlive();
if (this.#failures > 0)
this.#listener.interrupted();
}
#keepAlive() {
this.#timer = setTimeout(() => {
if (this.#closeIfIdle())
return;
if (this.#unansweredPings++ >= UNANSWERED_PINGS_MAX)
return this.#fail("it stopped responding to pings");
this.#failures = 0;
this.#send(Command.Ping);
this.#keepAlive();
}, PING_INTERVAL_MS);
}
#fail(cause) {
const { hasSubscriptions } = this;
this.#abandon(this.#unreachable(cause));
const backoffMs = Math.min(BACKOFF_MS_MAX, 100 * 2 ** this.#failures++) * (1 - Math.random() / 2);
this.#timer = setTimeout(() => {
if (!this.#closeIfIdle())
this.#info = this.#open();
}, backoffMs);
if (!hasSubscriptions)
return;
this.usedAt = clock();
this.#listener.interrupted();
}
#closeIfIdle() {
if (this.hasSubscriptions || clock() - this.usedAt < IDLE_MS)
return false;
this.close();
this.#listener.idle();
return true;
}
#abandon(error) {
const socket = this.#socket;
this.#socket = undefined;
this.#isUp = this.hasSubscriptions = false;
this.#unansweredPings = 0;
clearTimeout(this.#timer);
for (const settle of this.#pending.values())
settle(error);
if (socket?.terminate)
socket.terminate();
else
socket?.close();
}
#unreachable(cause) {
const text = `cannot use the mailboxes at ${this.#url}: ${cause}; check the connection and retry`;
return new TimError("disconnected", text, { reason: "mailboxesUnreachable" });
}
}
function parse(data) {
try {
return data.byteLength <= FRAME_BYTES_MAX ? decode(new Uint8Array(data)).payload : undefined;
}
catch {
return undefined;
}
}
