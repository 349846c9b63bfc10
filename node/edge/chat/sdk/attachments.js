// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
import { TimError } from "./errors.js";
import { abortReason, cancellable, fromUtf8, requireFetch, toUtf8, } from "./platform.js";
const NAME_BYTES_MAX = 255;
const ATTEMPTS_MAX = 10;
const BACKOFF_MAX_MS = 16_000;
const SHRUNK_BYTES_MAX = 1 << 20;
const SHRUNK_BYTES_MIN = 64 << 10;
const UNSTREAMED_BYTES_MAX = 1 << 20;
const TUS = { "Tus-Resumable": "1.0.0" };
export function shortenName(name) {
const [extension = ""] = /\.[^.]{1,16}$/u.exec(name) ?? [];
const stem = name.slice(0, name.length - extension.length);
let [length, bytes] = [0, toUtf8(extension).length];
for (const character of stem) {
bytes += toUtf8(character).length;
if (bytes > NAME_BYTES_MAX)
break;
length += character.length;
}
return stem.slice(0, length) + extension;
}
export const sizeOf = (file) => ("size" in file ? file.size : file.length);
export async function put(url, file, options, stallMs, currentUrl) {
const [fetch, size] = [requireFetch(options.fetch), sizeOf(file)];
const streamed = options.fetch ? undefined : streamingSend();
const send = streamed ?? sendWhole(fetch);
let [target, offset, furthest, failures] = [url, 0, 0, 0];
let requestBytes = streamed || !currentUrl ? Number.POSITIVE_INFINITY : UNSTREAMED_BYTES_MAX;
let [isOffsetStale, isUnanswered] = [false, false];
const shrink = () => {
requestBytes = Math.max(Math.min(requestBytes / 2, SHRUNK_BYTES_MAX), SHRUNK_BYTES_MIN);
};
const advance = (to) => {
if (to > furthest)
[furthest, failures] = [to, 0];
offset = to;
};
const attempt = async (signal, progressed) => {
if (isOffsetStale) {
const found = await queryOffset(fetch, target, signal);
if (isUnanswered && found === offset)
shrink();
advance(found);
}
const onSent = (sent) => {
progressed();
options.onProgress?.(offset + sent, size);
};
const headers = { ...TUS, "Upload-Offset": `${offset}`, "Content-Type": "application/offset+octet-stream" };
const head = currentUrl ? { method: "PATCH", headers } : { method: "PUT", headers: {} };
const end = Math.min(offset + requestBytes, size);
isOffsetStale = isUnanswered = true;
const { status, text } = await send(target, head, file.slice(offset, end), signal, onSent);
isUnanswered = false;
if (status === 413 && currentUrl && requestBytes > SHRUNK_BYTES_MIN)
return shrink();
if (status < 200 || status > 299)
throw httpError(status, text);
isOffsetStale = false;
advance(end);
};
for (;;) {
try {
await transfer(options.signal, stallMs, attempt);
if (!isOffsetStale && offset === size)
return;
}
catch (error) {
const isFinal = target === url && !mayResume(error);
if (!currentUrl || options.signal?.aborted || isFinal || ++failures === ATTEMPTS_MAX) {
transfer(undefined, stallMs, (signal) => fetch(url, { method: "DELETE", redirect: "error", signal })).catch(() => { });
throw error;
}
await backOff(failures, options.signal);
target = target === url ? currentUrl() : url;
}
}
}
function mayResume(error) {
const status = error?.status ?? 500;
return status >= 500 || [408, 409, 429].includes(status);
}
async function queryOffset(fetch, url, signal) {
const response = await fetch(url, { method: "HEAD", headers: TUS, signal, redirect: "error" });
if (response.status > 299)
throw httpError(response.status, "");
const offset = response.headers.get("Upload-Offset") ?? "";
if (!/^\d+$/.test(offset))
throw new Error("the response has no Upload-Offset");
return Number(offset);
}
const backOff = (failures, signal) => new Promise((resolve) => {
const end = () => {
clearTimeout(timer);
signal?.removeEventListener("abort", end);
resolve();
};
const timer = setTimeout(end, Math.min(125 << failures, BACKOFF_MAX_MS));
signal?.addEventListener("abort", end);
});
export function rangeOf({ start = 0, end }, size) {
end ??= size;
if (!(Number.isSafeInteger(start) && Number.isSafeInteger(end) && start >= 0 && end >= 0)) {
throw new RangeError(`start and end must be byte offsets; got ${start} and ${end}`);
}
return [start, Math.max(Math.min(end, size), start)];
}
export async function get(url, size, options, stallMs) {
const [start, end] = rangeOf(options, size);
const [fetch, bytes] = [requireFetch(options.fetch), new Uint8Array(end - start)];
const requestBytes = options.fetch || typeof ReadableStream === "undefined" ? UNSTREAMED_BYTES_MAX : size;
let [received, failures, hasBegun] = [0, 0, false];
const attempt = async (signal, progressed) => {
const [from, to] = [start + received, Math.min(start + received + requestBytes, end)];
const headers = to - from < size ? { range: `bytes=${from}-${to - 1}` } : undefined;
const response = await fetch(url, { headers, signal, redirect: "error" });
if (response.status > 299)
throw httpError(response.status, await textOf(response));
hasBegun = true;
const reader = response.body?.getReader?.();
const whole = reader ? [] : [new Uint8Array(await response.arrayBuffer())];
let position = response.status === 206 ? received : -start;
while (position < bytes.length) {
const chunk = reader ? (await reader.read()).value : whole.pop();
if (!chunk)
return;
progressed();
bytes.set(chunk.subarray(Math.max(-position, 0), bytes.length - position), Math.max(position, 0));
position += chunk.length;
received = Math.max(received, position);
}
await reader?.cancel();
};
while (received < bytes.length) {
const before = received;
try {
await transfer(options.signal, stallMs, attempt);
}
catch (error) {
failures = received > before ? 0 : failures + 1;
if (!hasBegun || options.signal?.aborted || !mayResume(error) || failures === ATTEMPTS_MAX)
throw error;
if (failures > 0)
await backOff(failures, options.signal);
continue;
}
if (received === before)
throw new TimError("disconnected", "the transfer failed: the response ended early");
failures = 0;
}
return bytes;
}
const transfer = (outer, stallMs, run) => cancellable(outer, stallMs, run).catch((cause) => {
if (outer?.aborted)
throw abortReason(outer);
throw cause instanceof TimError ? cause : new TimError("disconnected", `the transfer failed: ${cause}`, { cause });
});
const sendWithXhr = (url, { method, headers }, body, signal, onSent) => new Promise((resolve, reject) => {
const request = new XMLHttpRequest();
request.upload.onprogress = ({ loaded }) => onSent(loaded);
request.onload = () => resolve({ status: request.status, text: request.responseText });
request.onerror = request.onabort = () => reject(new Error("network error"));
signal?.addEventListener("abort", () => request.abort());
request.open(method, url);
for (const [name, value] of Object.entries(headers))
request.setRequestHeader(name, value);
request.send(body);
});
const sendWithFetch = async (url, head, body, signal, onSent) => {
let sent = 0;
const counter = new TransformStream({
transform(chunk, output) {
output.enqueue(chunk);
sent += chunk.length;
onSent(sent);
},
});
const init = { ...head, body: new Blob([body]).stream().pipeThrough(counter), duplex: "half", signal };
const response = await fetch(url, { ...init, redirect: "error" });
return { status: response.status, text: await response.text() };
};
function streamingSend() {
if (typeof XMLHttpRequest === "function")
return sendWithXhr;
return typeof TransformStream === "function" && typeof Blob === "function" ? sendWithFetch : undefined;
}
const sendWhole = (fetch) => async (url, head, body, signal, onSent) => {
const response = await fetch(url, { ...head, body, signal, redirect: "error" });
onSent(sizeOf(body));
return { status: response.status, text: await textOf(response) };
};
const textOf = (response) => response
.arrayBuffer()
.then((body) => fromUtf8(new Uint8Array(body)))
.catch(() => "");
function httpError(status, body) {
let text = `the transfer failed with HTTP ${status}`;
if (status === 413)
text += ": raise the proxy's limit on request bodies";
try {
const { code, message } = JSON.parse(body);
if (code && message)
text = `${code} ${message}`;
}
catch {
}
return new TimError("rejected", text, { status });
}
