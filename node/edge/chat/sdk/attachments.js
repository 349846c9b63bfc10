// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
import { TimError } from "./errors.js";
const NAME_BYTES_MAX = 255;
const ATTEMPTS_MAX = 10;
const BACKOFF_MAX_MS = 16_000;
const TUS = { "Tus-Resumable": "1.0.0" };
export function shortenName(name) {
const [extension = ""] = /\.[^.]{1,16}$/u.exec(name) ?? [];
const [stem, encoder] = [name.slice(0, name.length - extension.length), new TextEncoder()];
const { read } = encoder.encodeInto(stem, new Uint8Array(NAME_BYTES_MAX - encoder.encode(extension).length));
return stem.slice(0, read) + extension;
}
export async function put(url, blob, options, stallMs, currentUrl) {
let [target, offset, failures, isRetry] = [url, 0, 0, false];
const attempt = async (signal, progressed) => {
if (isRetry) {
const found = await queryOffset(target, signal);
if (found > offset)
failures = 0;
offset = found;
}
const onSent = (sent) => {
progressed();
options.onProgress?.(offset + sent, blob.size);
};
const headers = { ...TUS, "Upload-Offset": `${offset}`, "Content-Type": "application/offset+octet-stream" };
const head = currentUrl ? { method: "PATCH", headers } : { method: "PUT", headers: {} };
const send = typeof XMLHttpRequest === "undefined" ? sendWithFetch : sendWithXhr;
const { status, text } = await send(target, head, blob.slice(offset), signal, onSent);
if (status < 200 || status > 299)
throw httpError(status, text);
};
for (;; isRetry = true) {
try {
return await transfer(options.signal, stallMs, attempt);
}
catch (error) {
const status = error?.status ?? 500;
const isFinal = target === url && status < 500 && ![408, 409, 429].includes(status);
if (!currentUrl || options.signal?.aborted || isFinal || ++failures === ATTEMPTS_MAX) {
fetch(url, { method: "DELETE", redirect: "error", signal: AbortSignal.timeout(stallMs) }).catch(() => { });
throw error;
}
await pause(Math.min(125 << failures, BACKOFF_MAX_MS), options.signal);
target = target === url ? currentUrl() : url;
}
}
}
async function queryOffset(url, signal) {
const response = await fetch(url, { method: "HEAD", headers: TUS, signal, redirect: "error" });
if (!response.ok)
throw httpError(response.status, "");
const offset = response.headers.get("Upload-Offset") ?? "";
if (!/^\d+$/.test(offset))
throw new Error("the response has no Upload-Offset");
return Number(offset);
}
const pause = (ms, signal) => new Promise((resolve) => {
const end = () => {
clearTimeout(timer);
signal?.removeEventListener("abort", end);
resolve();
};
const timer = setTimeout(end, ms);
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
const bytes = new Uint8Array(end - start);
if (bytes.length === 0)
return bytes;
const headers = bytes.length < size ? { range: `bytes=${start}-${start + bytes.length - 1}` } : undefined;
return transfer(options.signal, stallMs, async (signal, progressed) => {
const response = await fetch(url, { headers, signal, redirect: "error" });
if (!response.ok)
throw httpError(response.status, await response.text());
const reader = response.body?.getReader();
let position = response.status === 206 ? 0 : -start;
while (position < bytes.length) {
const chunk = (await reader?.read())?.value;
if (!chunk)
throw new Error("the response ended early");
progressed();
bytes.set(chunk.subarray(Math.max(-position, 0), bytes.length - position), Math.max(position, 0));
position += chunk.length;
}
await reader?.cancel();
return bytes;
});
}
async function transfer(outer, stallMs, run) {
outer?.throwIfAborted();
const controller = new AbortController();
const abort = () => controller.abort(outer?.reason);
const stall = () => controller.abort(new TimError("timeout", `the transfer stalled for ${stallMs} ms`));
let timer = setTimeout(stall, stallMs);
outer?.addEventListener("abort", abort);
try {
return await run(controller.signal, () => {
clearTimeout(timer);
timer &&= setTimeout(stall, stallMs);
});
}
catch (cause) {
controller.signal.throwIfAborted();
throw cause instanceof TimError ? cause : new TimError("disconnected", `the transfer failed: ${cause}`, { cause });
}
finally {
clearTimeout(timer);
timer = undefined;
outer?.removeEventListener("abort", abort);
}
}
const sendWithXhr = (url, { method, headers }, blob, signal, onSent) => new Promise((resolve, reject) => {
const request = new XMLHttpRequest();
request.upload.onprogress = ({ loaded }) => onSent(loaded);
request.onload = () => resolve({ status: request.status, text: request.responseText });
request.onerror = request.onabort = () => reject(new Error("network error"));
signal.addEventListener("abort", () => request.abort());
request.open(method, url);
for (const [name, value] of Object.entries(headers))
request.setRequestHeader(name, value);
request.send(blob);
});
const sendWithFetch = async (url, head, blob, signal, onSent) => {
let sent = 0;
const counter = new TransformStream({
transform(chunk, output) {
output.enqueue(chunk);
sent += chunk.length;
onSent(sent);
},
});
const init = { ...head, body: blob.stream().pipeThrough(counter), duplex: "half", signal };
const response = await fetch(url, { ...init, redirect: "error" });
return { status: response.status, text: await response.text() };
};
function httpError(status, body) {
let text = `the transfer failed with HTTP ${status}`;
try {
const { code, message } = JSON.parse(body);
if (code && message)
text = `${code} ${message}`;
}
catch {
}
return new TimError("rejected", text, { status });
}
