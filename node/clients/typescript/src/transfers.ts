// Transfers the content of attachments over HTTP.

import {
  type DownloadOptions,
  mayResume,
  type Resumption,
  rangeOf,
  sizeOf,
  type UploadOptions,
} from "./attachments.ts";
import { TimError } from "./errors.ts";
import type { HttpOptions } from "./http.ts";
import {
  abortReason,
  type Bytes,
  cancellable,
  type Fetch,
  fromUtf8,
  type HttpResponse,
  requireFetch,
} from "./platform.ts";

/** Attempts in a row without progress. Their pauses add up to a minute, which outlasts a node's restart. */
const ATTEMPTS_MAX = 10;
const BACKOFF_MAX_MS = 16_000;
/** A refused request shrinks to nginx's default limit, and then by halves. */
const SHRUNK_BYTES_MAX = 1 << 20;
const SHRUNK_BYTES_MIN = 64 << 10;
/** The size of a request that cannot report its progress, which must not look like a stall. */
const UNSTREAMED_BYTES_MAX = 1 << 20;
const TUS = { "Tus-Resumable": "1.0.0" };

/**
 * Uploads the content. With `currentUrl`, its URL on the node that the client is connected to, it uses tus 1.0 and resumes
 * after failures, with smaller requests if a proxy refuses large ones. If it gives up, it releases the reserved quota.
 */
export async function put(
  url: string,
  file: Blob | Bytes,
  options: UploadOptions & HttpOptions & Resumption,
  stallMs: number,
  currentUrl?: () => string,
): Promise<void> {
  const [fetch, size] = [requireFetch(options.fetch), sizeOf(file)];
  const streamed = options.fetch ? undefined : streamingSend();
  const send = streamed ?? sendWhole(fetch);
  let [target, offset, furthest, failures] = [url, 0, 0, 0];
  let requestBytes = streamed || !currentUrl ? Number.POSITIVE_INFINITY : UNSTREAMED_BYTES_MAX;
  let [isOffsetStale, isUnanswered] = [options.isResumed, false];
  const shrink = () => {
    requestBytes = Math.max(Math.min(requestBytes / 2, SHRUNK_BYTES_MAX), SHRUNK_BYTES_MIN);
  };
  const advance = (to: number) => {
    if (to > furthest) [furthest, failures] = [to, 0];
    offset = to;
  };
  const attempt = async (signal: AbortSignal | undefined, progressed: () => void) => {
    if (isOffsetStale) {
      const found = await queryOffset(fetch, target, signal);
      // A proxy's 413 looks like a network error if it has no CORS headers, or if the proxy closes the connection at once.
      if (isUnanswered && found === offset) shrink();
      advance(found);
    }
    const onSent = (sent: number) => {
      progressed();
      options.onProgress?.(offset + sent, size);
    };
    const headers = { ...TUS, "Upload-Offset": `${offset}`, "Content-Type": "application/offset+octet-stream" };
    const head = currentUrl ? { method: "PATCH", headers } : { method: "PUT", headers: {} };
    const end = Math.min(offset + requestBytes, size);
    isOffsetStale = isUnanswered = true;
    const { status, text } = await send(target, head, file.slice(offset, end), signal, onSent);
    isUnanswered = false;
    if (status === 413 && currentUrl && requestBytes > SHRUNK_BYTES_MIN) return shrink();
    if (status < 200 || status > 299) throw httpError(status, text);
    isOffsetStale = false;
    advance(end);
  };
  for (;;) {
    try {
      await transfer(options.signal, stallMs, attempt);
      if (!isOffsetStale && offset === size) return;
    } catch (error) {
      // Another URL may belong to another data centre, which does not know the upload.
      const isFinal = target === url && !mayResume(error);
      if (!currentUrl || options.signal?.aborted || isFinal || ++failures === ATTEMPTS_MAX) {
        if (!isFinal && options.isWanted?.()) throw error;
        // If this fails too, the reservation expires.
        transfer(undefined, stallMs, (signal) => fetch(url, { method: "DELETE", redirect: "error", signal })).catch(
          () => {},
        );
        throw error;
      }
      await backOff(failures, options.signal);
      target = target === url ? currentUrl() : url;
    }
  }
}

async function queryOffset(fetch: Fetch, url: string, signal?: AbortSignal): Promise<number> {
  const response = await fetch(url, { method: "HEAD", headers: TUS, signal, redirect: "error" });
  if (response.status > 299) throw httpError(response.status, "");
  const offset = response.headers.get("Upload-Offset") ?? "";
  if (!/^\d+$/.test(offset)) throw new Error("the response has no Upload-Offset");
  return Number(offset);
}

/** Ends early if the signal aborts. */
const backOff = (failures: number, signal?: AbortSignal) =>
  new Promise<void>((resolve) => {
    const end = () => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", end);
      resolve();
    };
    const timer = setTimeout(end, Math.min(125 << failures, BACKOFF_MAX_MS));
    signal?.addEventListener("abort", end);
  });

/** Downloads a range of a file of `size` bytes. Once a response has begun, it resumes after failures. */
export async function get(
  url: string,
  size: number,
  options: DownloadOptions & HttpOptions,
  stallMs: number,
): Promise<Uint8Array<ArrayBuffer>> {
  const [start, end] = rangeOf(options, size);
  const [fetch, bytes] = [requireFetch(options.fetch), new Uint8Array(end - start)];
  const requestBytes = options.fetch || typeof ReadableStream === "undefined" ? UNSTREAMED_BYTES_MAX : size;
  let [received, failures, hasBegun] = [0, 0, false];
  const attempt = async (signal: AbortSignal | undefined, progressed: () => void) => {
    const [from, to] = [start + received, Math.min(start + received + requestBytes, end)];
    const headers = to - from < size ? { range: `bytes=${from}-${to - 1}` } : undefined;
    const response = await fetch(url, { headers, signal, redirect: "error" });
    if (response.status > 299) throw httpError(response.status, await textOf(response));
    hasBegun = true;
    const reader = response.body?.getReader?.();
    const whole = reader ? [] : [new Uint8Array(await response.arrayBuffer())];
    // The position in `bytes`. It starts at the beginning of the file if a proxy has ignored the range.
    let position = response.status === 206 ? received : -start;
    while (position < bytes.length) {
      const chunk = reader ? (await reader.read()).value : whole.pop();
      if (!chunk) return;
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
    } catch (error) {
      failures = received > before ? 0 : failures + 1;
      if (!hasBegun || options.signal?.aborted || !mayResume(error) || failures === ATTEMPTS_MAX) throw error;
      if (failures > 0) await backOff(failures, options.signal);
      continue;
    }
    if (received === before) throw new TimError("disconnected", "the transfer failed: the response ended early");
    failures = 0;
  }
  return bytes;
}

/** Runs a transfer until the application aborts it or it makes no progress for `stallMs`. */
const transfer: typeof cancellable = (outer, stallMs, run) =>
  cancellable(outer, stallMs, run).catch((cause) => {
    if (outer?.aborted) throw abortReason(outer);
    throw cause instanceof TimError ? cause : new TimError("disconnected", `the transfer failed: ${cause}`, { cause });
  });

type Send = (
  url: string,
  head: { method: string; headers: Record<string, string> },
  body: Blob | Bytes,
  signal: AbortSignal | undefined,
  onSent: (sent: number) => void,
) => Promise<{ status: number; text: string }>;

/** Browsers report upload progress only through XMLHttpRequest. */
const sendWithXhr: Send = (url, { method, headers }, body, signal, onSent) =>
  new Promise((resolve, reject) => {
    const request = new XMLHttpRequest();
    request.upload.onprogress = ({ loaded }) => onSent(loaded);
    request.onload = () => resolve({ status: request.status, text: request.responseText });
    request.onerror = request.onabort = () => reject(new Error("network error"));
    signal?.addEventListener("abort", () => request.abort());
    request.open(method, url);
    for (const [name, value] of Object.entries(headers)) request.setRequestHeader(name, value);
    request.send(body);
  });

const sendWithFetch: Send = async (url, head, body, signal, onSent) => {
  let sent = 0;
  const counter = new TransformStream<Uint8Array, Uint8Array>({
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

/** Returns nothing if this runtime cannot report an upload's progress. */
function streamingSend(): Send | undefined {
  if (typeof XMLHttpRequest === "function") return sendWithXhr;
  return typeof TransformStream === "function" && typeof Blob === "function" ? sendWithFetch : undefined;
}

const sendWhole =
  (fetch: Fetch): Send =>
  async (url, head, body, signal, onSent) => {
    const response = await fetch(url, { ...head, body, signal, redirect: "error" });
    onSent(sizeOf(body));
    return { status: response.status, text: await textOf(response) };
  };

/** A proxy's error page can be in any encoding. */
const textOf = (response: HttpResponse) =>
  response
    .arrayBuffer()
    .then((body) => fromUtf8(new Uint8Array(body)))
    .catch(() => "");

function httpError(status: number, body: string): TimError {
  let text = `the transfer failed with HTTP ${status}`;
  if (status === 413) text += ": raise the proxy's limit on request bodies";
  try {
    const { code, message } = JSON.parse(body);
    if (code && message) text = `${code} ${message}`;
  } catch {
    // A proxy's error page is not JSON.
  }
  return new TimError("rejected", text, { status });
}
