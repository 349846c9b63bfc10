// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
import { Connection } from "./connection.js";
import { isOutage, outdatedMid, rejection, TimError } from "./errors.js";
import { fromTarget, toNotification } from "./extension.js";
import { GrowingMessages } from "./growing_messages.js";
import { Inbox, identity } from "./inbox.js";
import { namesMid, toEvent, toPresence, toStream } from "./model.js";
import { Outbox } from "./outbox.js";
import { clock } from "./platform.js";
import { Command, confirmation, encode } from "./wire.js";
const SYNC_RETRY_MS = 2000;
const REPAIR_BACKOFF_MS = { first: 500, max: 15_000 };
const RESPONSES = new Set([Command.Ack, Command.History, Command.Nodes, Command.Extension]);
export class Session {
#handlers = new Map();
#connection;
#outbox;
#inbox = new Inbox((event) => this.#dispatch(event), (error) => this.notify(["error", error]));
#growing = new GrowingMessages((event) => this.#inbox.push([{ event }], () => { }));
timeoutMs;
outboxSize;
#timer;
#syncTimer;
#connected;
#latest;
#announced;
#repairs = [];
constructor(options, savedEpoch) {
const { timeoutMs = 60_000, outboxSize = 1000 } = options;
if (!(timeoutMs > 0 && timeoutMs < 2 ** 31 && outboxSize >= 1)) {
throw new RangeError("timeoutMs must be positive and below 2^31, and outboxSize at least 1");
}
this.timeoutMs = timeoutMs;
this.outboxSize = outboxSize;
this.#latest = this.#announced = { epoch: savedEpoch, rewinds: 0 };
this.#outbox = new Outbox(outboxSize, timeoutMs);
this.#connection = new Connection(options, {
state: (change) => this.#stateChanged(change),
frame: (frame) => this.#receive(frame),
oversized: (size, error) => this.#outbox.rejectOversized(size, error),
});
}
get account() {
return this.#connection.account;
}
get url() {
return this.#connection.url;
}
get server() {
return this.#connection.server;
}
get rewindEpoch() {
return this.#announced.epoch ?? 0;
}
get state() {
return this.#connection.state;
}
on(name, handler) {
const handlers = this.#handlers.get(name) ?? new Set();
this.#handlers.set(name, handlers.add(handler));
return () => void handlers.delete(handler);
}
connect() {
if (this.state === "closed")
return Promise.reject(closed());
if (this.state === "online")
return Promise.resolve();
this.#connected ??= new Promise((resolve, reject) => {
let cause;
const timer = setTimeout(() => {
const text = `no login within ${this.timeoutMs} ms; ${cause?.message ?? "check the URL"}`;
this.#connection.close(new TimError("timeout", text, { code: cause?.code, cause }));
}, this.timeoutMs);
const off = this.on("state", ({ state, error }) => {
cause = error;
if (state !== "online" && state !== "closed")
return;
off();
clearTimeout(timer);
if (state === "online")
resolve();
else
reject(error ?? closed());
});
if (!this.state)
this.#connection.start();
});
return this.#connected;
}
close() {
this.#connection.close();
}
reconnectNow() {
this.#connection.skipBackoff();
}
start(account) {
this.#connection.account = account;
this.#connection.start();
}
watchMids() {
const { rewinds } = this.#announced;
return () => rewinds === this.#latest.rewinds;
}
repairAfterRewinds(repair) {
this.#repairs.push({ run: repair });
}
updatePassword(password) {
this.#connection.updatePassword(password);
}
updateCredential(credential) {
this.#connection.updateCredential(credential);
}
call(request) {
if (this.state === "closed")
return Promise.reject(closed());
const hasMid = request.hasMid || namesMid(request.payload);
if (hasMid && this.#announced !== this.#latest)
return Promise.reject(outdatedMid());
return new Promise((resolve, reject) => {
this.#outbox.add({ ...request, hasMid }, clock(), (result) => result instanceof TimError ? reject(result) : resolve(result));
this.#pump();
});
}
post(command, payload) {
if (this.state === "online")
this.#connection.send(encode(command, payload));
return this.state === "online";
}
#pump() {
const now = clock();
if (this.#outbox.expire(now))
this.#connection.reconnect(new TimError("timeout", "a request timed out"));
if (this.state === "online")
for (const frame of this.#outbox.flush(now))
this.#connection.send(frame);
clearTimeout(this.#timer);
const wakeAt = this.#outbox.wakeAt(now);
if (wakeAt < Infinity)
this.#timer = setTimeout(() => this.#pump(), wakeAt - now);
}
#stateChanged(change) {
clearTimeout(this.#syncTimer);
if (change.state === "online") {
this.#learnEpoch(this.#connection.rewindEpoch);
this.post(Command.Offline);
}
else
this.#growing.discardAll();
if (change.state === "reconnecting")
this.#outbox.disconnected();
if (change.state === "closed") {
this.#outbox.close(change.error ?? closed());
this.#inbox.close();
for (const { timer } of this.#repairs)
clearTimeout(timer);
}
this.#pump();
this.notify(["state", change]);
}
#receive(frame) {
const { command, payload, syncId } = frame;
const { generation } = this.#connection;
const confirm = () => syncId && generation === this.#connection.generation && this.#connection.send(confirmation(syncId));
if (command === Command.Message || command === Command.Offline) {
const messages = command === Command.Message ? [payload] : (payload.messageList ?? []);
const deliveries = messages.map((message) => {
const [key, { timestamp }] = [identity(message), message];
if (message.fromTid?.node === this.account && this.#outbox.echo(message))
this.#inbox.markSeen(key, timestamp);
const event = toEvent(message, this.account);
if (event[0] === "message")
this.#growing.stored(event[1]);
return { key, timestamp, event };
});
this.#inbox.push(deliveries, confirm);
}
else if (command === Command.Presence || command === Command.OfflineEnd) {
this.#inbox.push([{ event: command === Command.Presence ? toPresence(payload) : ["synced", undefined] }], confirm);
}
else if (command === Command.Stream) {
this.#inbox.push([{ event: toStream(payload) }], confirm);
}
else if (command === Command.Extension && "event" in payload) {
const event = toNotification(payload);
if (event?.[0] === "rewind")
this.#learnEpoch(event[1].epoch);
else if (event)
this.#inbox.push([{ event }], confirm);
else
this.#receiveStreamed(payload);
}
else if (command === Command.Ack && payload.timType === Command.Offline && rejection(payload).temporary) {
this.#syncTimer = setTimeout(() => this.post(Command.Offline), SYNC_RETRY_MS);
}
else if (RESPONSES.has(command)) {
const error = this.#outbox.respond(frame, clock());
if (error)
this.notify(["error", error]);
}
this.#pump();
}
#receiveStreamed({ event }) {
if (!event)
return;
const name = { conversation: fromTarget(event), from: event.account ?? "", id: String(event.messageId) };
if (event.kind === "piece")
this.#growing.piece(name, event.offset ?? 0, event.text ?? "");
if (event.kind === "discarded")
this.#growing.discard(name);
}
#learnEpoch(epoch) {
if (this.#latest.epoch === undefined)
this.#latest.epoch = epoch;
if (this.#latest.epoch === epoch)
return;
const mayDrop = this.#announced !== this.#latest;
this.#latest = { epoch, rewinds: this.#latest.rewinds + 1 };
this.#outbox.rewound();
this.#inbox.push([{ event: ["rewind", { epoch }] }], () => { }, { mayDrop });
}
#announceRewind() {
this.#announced = this.#latest;
this.rewound();
for (const repair of this.#repairs)
void this.#repair(repair);
return ["rewind", { epoch: this.rewindEpoch }];
}
async #repair(repair, failures = 0, isReported = false) {
if (repair.isRunning)
return;
const started = this.#announced;
clearTimeout(repair.timer);
repair.isRunning = true;
const error = await repair.run().catch((cause) => {
return cause instanceof TimError ? cause : new TimError("encryption", String(cause), { cause });
});
repair.isRunning = false;
if (this.state === "closed")
return;
if (started !== this.#announced)
return this.#repair(repair);
if (!error)
return;
const backoff = Math.min(REPAIR_BACKOFF_MS.first * 2 ** failures, REPAIR_BACKOFF_MS.max) * (1 - Math.random() / 2);
repair.timer = setTimeout(() => this.#repair(repair, failures + 1, isReported || !isOutage(error)), backoff);
if (!isReported && !isOutage(error))
this.notify(["error", error]);
}
async #dispatch(delivered) {
const event = delivered[0] === "rewind" ? this.#announceRewind() : await this.complete(delivered);
if (!event)
return;
const [name, value] = event;
for (const handler of [...(this.#handlers.get(name) ?? [])])
await handler(value);
}
notify([name, value]) {
const handlers = [...(this.#handlers.get(name) ?? [])];
if (name === "error" && handlers.length === 0)
console.error(value);
for (const handler of handlers)
(async () => handler(value))().catch(console.error);
}
}
const closed = () => new TimError("closed", "the client is closed; create a new one");
