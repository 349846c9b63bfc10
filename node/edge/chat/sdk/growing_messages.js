// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
import { conversationId } from "./model.js";
import { fromUtf8, toUtf8 } from "./platform.js";
const SILENCE_MS = 30_000;
const STREAMS_MAX = 256;
const TEXT_BYTES_MAX = 256 << 10;
const STORED_MAX = 1000;
const keyOf = ({ conversation, from, id }) => JSON.stringify([conversationId(conversation), from, id]);
export class GrowingMessages {
#runs = new Map();
#stored = new Set();
#emit;
constructor(emit) {
this.#emit = emit;
}
piece(name, offset, text) {
const key = keyOf(name);
let run = this.#runs.get(key);
if (!run && (!text || this.#stored.has(key) || this.#runs.size >= STREAMS_MAX))
return;
run ??= { name, text: "", start: offset, end: offset };
this.#runs.set(key, run);
clearTimeout(run.timer);
run.timer = setTimeout(() => this.discard(name), SILENCE_MS);
if (!text)
return;
const bytes = toUtf8(text);
const end = offset + bytes.length;
if (offset < run.start || offset > run.end || end - run.start > TEXT_BYTES_MAX) {
Object.assign(run, { text: "", start: offset, end: offset });
}
if (end <= run.end)
return;
run.text += fromUtf8(bytes.subarray(run.end - offset));
run.end = end;
this.#emit(["growing", { ...name, text: run.text, hasGap: run.start > 0 }]);
}
stored(name) {
const key = keyOf(name);
this.#remove(key);
this.#stored.add(key);
if (this.#stored.size > STORED_MAX)
this.#stored.delete(this.#stored.values().next().value);
}
discard(name) {
if (this.#remove(keyOf(name)))
this.#emit(["discarded", name]);
}
discardAll() {
for (const { name } of this.#runs.values())
this.discard(name);
}
#remove(key) {
clearTimeout(this.#runs.get(key)?.timer);
return this.#runs.delete(key);
}
}
