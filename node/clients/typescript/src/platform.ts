// The browser globals that React Native and mini-programs lack, each with a fallback. No other module may assume them.

import { TimError } from "./errors.ts";
import { decodeBase64, encodeBase64, encodeUtf8, joinUrl, parseUrl } from "./fallbacks.ts";

export type Bytes = Uint8Array<ArrayBuffer>;

/** The part of the standard `fetch` that the client uses. It should not follow redirects. */
export type Fetch = (
  url: string,
  init: {
    method?: string;
    headers?: Record<string, string>;
    /** A `Blob` only if the application uploads one, or with encryption. */
    body?: Bytes | Blob;
    signal?: AbortSignal;
    redirect: "error";
  },
) => Promise<HttpResponse>;

export interface HttpResponse {
  status: number;
  headers: { get(name: string): string | null | undefined };
  arrayBuffer(): Promise<ArrayBuffer>;
  body?: ReadableStream<Uint8Array> | null;
}

const ARGUMENTS_MAX = 4096;

/** Returns the application's function, or else the global one. */
export function requireFetch(given?: Fetch): Fetch {
  if (given) return given;
  if (typeof fetch === "function") return fetch;
  throw new TimError("unsupported", "this runtime has no fetch; pass a function as the option fetch");
}

/** Milliseconds on a clock that is monotonic, if the runtime has one. */
export const clock = () => (typeof performance === "undefined" ? Date : performance).now();

function toBinary(bytes: Uint8Array): string {
  let binary = "";
  for (let start = 0; start < bytes.length; start += ARGUMENTS_MAX) {
    binary += String.fromCharCode(...bytes.subarray(start, start + ARGUMENTS_MAX));
  }
  return binary;
}

function fromBinary(binary: string): Bytes {
  const bytes = new Uint8Array(binary.length);
  for (let index = 0; index < bytes.length; index++) bytes[index] = binary.charCodeAt(index);
  return bytes;
}

export function toUtf8(text: string): Bytes {
  if (typeof TextEncoder === "function") return new TextEncoder().encode(text);
  return fromBinary(encodeUtf8(text));
}

/** Keeps a byte order mark. The fallback throws if the bytes are not UTF-8. */
export function fromUtf8(bytes: Uint8Array): string {
  if (typeof TextDecoder === "function") return new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes);
  return decodeURIComponent(escape(toBinary(bytes)));
}

export function toBase64(bytes: Uint8Array): string {
  return typeof btoa === "function" ? btoa(toBinary(bytes)) : encodeBase64(bytes);
}

export function fromBase64(text: string): Bytes {
  return typeof atob === "function" ? fromBinary(atob(text)) : decodeBase64(text);
}

/** React Native has a `URL` class, but it only joins its arguments. */
const hasUrl = () => typeof URL === "function" && new URL("a", "http://h/b/c").href === "http://h/b/a";

/** Throws if the URL is not absolute. */
export function normalizeUrl(url: string): string {
  return hasUrl() ? new URL(url).href : parseUrl(url);
}

/** Resolves a path that is relative to the directory of `base`. */
export function resolveUrl(path: string, base: string): string {
  return hasUrl() ? new URL(path, base).href : joinUrl(path, base);
}

/** React Native's signals have no `throwIfAborted` and no `reason`. */
export const abortReason = (signal?: AbortSignal): unknown =>
  signal?.reason ?? Object.assign(new Error("the operation was aborted"), { name: "AbortError" });

/**
 * Runs `work` until `outer` aborts, or until it has not called `progressed` for `stallMs`. In a runtime without
 * `AbortController`, it gets no signal and is abandoned instead.
 */
export function cancellable<Result>(
  outer: AbortSignal | undefined,
  stallMs: number,
  work: (signal: AbortSignal | undefined, progressed: () => void) => Promise<Result>,
): Promise<Result> {
  if (outer?.aborted) return Promise.reject(abortReason(outer));
  const controller = typeof AbortController === "function" ? new AbortController() : undefined;
  let timer: ReturnType<typeof setTimeout> | undefined;
  let abort = () => {};
  return new Promise<Result>((resolve, reject) => {
    const cancel = (reason: unknown) => {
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
