// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
import { TimError } from "./errors.js";
const ARGUMENTS_MAX = 4096;
const BASE64 = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
export function requireFetch(given) {
if (given)
return given;
if (typeof fetch === "function")
return fetch;
throw new TimError("unsupported", "this runtime has no fetch; pass a function as the option fetch");
}
export const clock = () => (typeof performance === "undefined" ? Date : performance).now();
function toBinary(bytes) {
let binary = "";
for (let start = 0; start < bytes.length; start += ARGUMENTS_MAX) {
binary += String.fromCharCode(...bytes.subarray(start, start + ARGUMENTS_MAX));
}
return binary;
}
function fromBinary(binary) {
const bytes = new Uint8Array(binary.length);
for (let index = 0; index < bytes.length; index++)
bytes[index] = binary.charCodeAt(index);
return bytes;
}
export function toUtf8(text) {
if (typeof TextEncoder === "function")
return new TextEncoder().encode(text);
return fromBinary(unescape(encodeURIComponent(text.replace(/[\ud800-\udfff]/gu, "\ufffd"))));
}
export function fromUtf8(bytes) {
if (typeof TextDecoder === "function")
return new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes);
return decodeURIComponent(escape(toBinary(bytes)));
}
export function toBase64(bytes) {
if (typeof btoa === "function")
return btoa(toBinary(bytes));
let text = "";
for (let start = 0; start < bytes.length; start += 3) {
const bits = ((bytes[start] ?? 0) << 16) | ((bytes[start + 1] ?? 0) << 8) | (bytes[start + 2] ?? 0);
for (let i = 0; i < 4; i++)
text += start + i <= bytes.length ? BASE64[(bits >> (18 - 6 * i)) & 63] : "=";
}
return text;
}
export function fromBase64(text) {
if (typeof atob === "function")
return fromBinary(atob(text));
const digit = (index) => BASE64.indexOf(text.charAt(index));
return new Uint8Array((text.replace(/=+$/, "").length * 3) >> 2).map((_, index) => {
const first = Math.floor((index * 4) / 3);
return ((digit(first) << 6) | digit(first + 1)) >> (4 - 2 * (index % 3));
});
}
const hasUrl = () => typeof URL === "function" && new URL("a", "http://h/b/c").href === "http://h/b/a";
export function normalizeUrl(url) {
if (hasUrl())
return new URL(url).href;
const [, origin, rest = ""] = /^(\w+:\/\/[^/?#\s]+)\/?(\S*)$/.exec(url) ?? [];
if (!origin)
throw new TypeError(`invalid URL: ${url}`);
return `${origin.toLowerCase()}/${rest}`;
}
export function resolveUrl(path, base) {
if (hasUrl())
return new URL(path, base).href;
return normalizeUrl(base).replace(/[^/?]*(\?.*)?$/, "") + path.replace(/^\.\//, "");
}
export const abortReason = (signal) => signal?.reason ?? Object.assign(new Error("the operation was aborted"), { name: "AbortError" });
export function cancellable(outer, stallMs, work) {
if (outer?.aborted)
return Promise.reject(abortReason(outer));
const controller = typeof AbortController === "function" ? new AbortController() : undefined;
let timer;
let abort = () => { };
return new Promise((resolve, reject) => {
const cancel = (reason) => {
reject(reason);
controller?.abort(reason);
};
const stall = () => cancel(new TimError("timeout", `the transfer stalled for ${stallMs} ms`));
abort = () => cancel(abortReason(outer));
outer?.addEventListener("abort", abort);
timer = setTimeout(stall, stallMs);
work(controller?.signal, () => {
clearTimeout(timer);
timer &&= setTimeout(stall, stallMs);
}).then(resolve, reject);
}).finally(() => {
clearTimeout(timer);
timer = undefined;
outer?.removeEventListener("abort", abort);
});
}
