// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
import { toUtf8 } from "./platform.js";
const PIECE_MAX = 8192;
const COLLECTED_BYTES_MAX = 256 << 10;
export function collect(send) {
let collected = "";
return {
async append(offset, text) {
if (offset > COLLECTED_BYTES_MAX) {
throw new RangeError(`the text exceeds ${COLLECTED_BYTES_MAX} bytes; send it as several messages`);
}
collected += text;
},
finish: () => send(collected),
};
}
export class MessageWriter {
id;
#sink;
#buffer = "";
#offset = 0;
#isSending = false;
#sent = Promise.resolve();
#failure;
#finished;
constructor(id, sink) {
this.id = id;
this.#sink = sink;
}
async write(text) {
if (typeof text !== "string")
throw new TypeError("a piece must be a string; decode bytes with a TextDecoder");
if (this.#finished)
throw new TypeError("the message is finished; start another one");
if (this.#failure)
throw this.#failure;
this.#buffer += text;
if (!this.#isSending) {
this.#sent = this.#send(false);
this.#sent.catch((error) => {
this.#failure = error;
});
}
if (this.#buffer.length > PIECE_MAX)
await this.#sent;
}
finish() {
this.#finished ??= this.#sent.then(async () => {
if (this.#buffer)
await this.#send(true);
if (this.#offset === 0)
throw new RangeError("the message has no text; write some before finish");
return { id: this.id, mid: await this.#sink.finish(this.#offset) };
});
return this.#finished;
}
async #send(isLast) {
this.#isSending = true;
let piece = isLast ? this.#buffer : this.#nextPiece();
do {
this.#buffer = this.#buffer.slice(piece.length);
await this.#sink.append(this.#offset, piece);
this.#offset += toUtf8(piece).length;
piece = this.#nextPiece();
} while (piece);
this.#isSending = false;
}
#nextPiece() {
return this.#buffer.slice(0, PIECE_MAX).replace(/[\ud800-\udbff]$/, "");
}
}
