// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
import { Accuracy, afterMessage, ConversationList } from "./conversation_list.js";
import { Code, TimError } from "./errors.js";
import { OdType } from "./model.js";
import { clock } from "./platform.js";
const DELAY_MS = {
[Accuracy.Exact]: 60_000,
[Accuracy.Approximate]: 5000,
[Accuracy.Unknown]: 300,
};
const BACKOFF_MS = { first: 5000, max: 60_000 };
const PAGES_MAX = 1000;
export class Synchronizer {
list;
#host;
#isAutomatic = false;
#isRunning = false;
#published;
#timer;
#dueAt = Infinity;
#failures = 0;
#rewinds = 0;
#backoffUntil = 0;
#tail = Promise.resolve();
#queued;
constructor(host, saved) {
this.#host = host;
this.list = new ConversationList(saved);
this.#published = this.list.items;
}
setAccount(account) {
this.list.setAccount(account);
this.#publish();
}
start() {
this.#isAutomatic = true;
this.#syncInBackground();
}
stop() {
this.#isAutomatic = false;
this.#cancelTimer();
}
sync() {
if (!this.#queued) {
this.#queued = this.#tail.then(() => this.#run());
this.#tail = this.#queued.catch(() => { });
}
return this.#queued;
}
rewound() {
this.#rewinds++;
this.#failures = this.#backoffUntil = 0;
this.list.rewound();
this.#publish();
if (this.#isAutomatic)
this.#syncInBackground();
}
invalidate(conversation) {
if (conversation)
this.predict(conversation, { isStale: true });
this.#schedule(DELAY_MS[Accuracy.Unknown]);
}
predict(conversation, changes) {
if (!this.#isAutomatic)
return;
const accuracy = this.list.predict(conversation, changes);
if (!this.#isRunning)
this.#schedule(DELAY_MS[accuracy]);
this.#publish();
}
message(message, me) {
if (message.odType === OdType.Message)
this.predict(message.conversation, afterMessage(message, me));
}
edited(conversation, mid) {
if (this.#isRunning || mid >= (this.list.get(conversation)?.preview?.mid ?? Infinity))
this.invalidate();
}
read(conversation, account, mid, me) {
if (account === me)
this.predict(conversation, { readMid: mid });
else if (account === conversation.account)
this.predict(conversation, { peerReadMid: mid });
}
async #run() {
this.#queued = undefined;
this.#cancelTimer();
this.#isRunning = true;
this.list.beginSync();
try {
for (let [page, more] = [0, true]; more && page < PAGES_MAX; page++) {
const rewinds = this.#rewinds;
const response = await this.#fetch();
if (rewinds !== this.#rewinds)
continue;
more = response.more ?? false;
this.list.apply(response);
if (!more)
this.list.completeSync();
this.#publish();
}
this.#failures = this.#backoffUntil = 0;
this.#schedule(DELAY_MS[this.list.accuracy]);
}
catch (error) {
const backoff = Math.min(BACKOFF_MS.first * 2 ** this.#failures++, BACKOFF_MS.max);
if (error instanceof TimError && error.kind === "unsupported")
this.stop();
this.#backoffUntil = clock() + backoff;
this.#cancelTimer();
this.#schedule(backoff);
throw error;
}
finally {
this.#isRunning = false;
}
}
async #fetch() {
const { token } = this.list;
try {
return await this.#host.fetch(token);
}
catch (error) {
if (!(token && error instanceof TimError && error.kind === "rejected" && error.code === Code.Invalid))
throw error;
const response = await this.#host.fetch(undefined);
this.list.clear();
return response;
}
}
#syncInBackground() {
if (this.#queued)
return;
this.sync().catch((error) => {
if (this.#failures === 1 && error.kind !== "closed" && error.kind !== "loggedOut")
this.#host.failed(error);
});
}
#schedule(delay) {
const now = clock();
const dueAt = Math.max(now + delay, this.#backoffUntil);
if (!this.#isAutomatic || dueAt >= this.#dueAt)
return;
this.#cancelTimer();
this.#dueAt = dueAt;
this.#timer = setTimeout(() => this.#syncInBackground(), dueAt - now);
}
#cancelTimer() {
clearTimeout(this.#timer);
this.#dueAt = Infinity;
}
#publish() {
if (this.list.items === this.#published)
return;
this.#published = this.list.items;
this.#host.changed(this.#published);
}
}
