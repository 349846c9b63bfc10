// Transfers the content of attachments over HTTP.

import { TimError } from "./errors.ts";

const NAME_BYTES_MAX = 255;

export interface UploadOptions {
  /** Default: the name of a `File`, or else `file`. A name of more than 255 bytes is shortened before its extension. */
  name?: string;
  /** Default: the type of a `Blob`, or else `application/octet-stream`. */
  mediaType?: string;
  /** Reports the bytes handed to the network. */
  onProgress?: (sent: number, total: number) => void;
  signal?: AbortSignal;
}

export interface DownloadOptions {
  /** The offset of the first byte. Default: 0. */
  start?: number;
  /** The offset after the last byte. Default, and at most: the size. */
  end?: number;
  signal?: AbortSignal;
}

/** Cuts a file name to the server's limit, between two characters. It keeps an extension of up to 16 characters. */
export function shortenName(name: string): string {
  const [extension = ""] = /\.[^.]{1,16}$/u.exec(name) ?? [];
  const [stem, encoder] = [name.slice(0, name.length - extension.length), new TextEncoder()];
  const { read } = encoder.encodeInto(stem, new Uint8Array(NAME_BYTES_MAX - encoder.encode(extension).length));
  return stem.slice(0, read) + extension;
}

/** Uploads the content. After a failure, it releases the reserved quota. */
export async function put(url: string, blob: Blob, options: UploadOptions, stallMs: number): Promise<void> {
  try {
    await transfer(options.signal, stallMs, async (signal, progressed) => {
      const onSent = (sent: number) => {
        progressed();
        options.onProgress?.(sent, blob.size);
      };
      const send = typeof XMLHttpRequest === "undefined" ? putWithFetch : putWithXhr;
      const { status, text } = await send(url, blob, signal, onSent);
      if (status < 200 || status > 299) throw httpError(status, text);
    });
  } catch (error) {
    // If this fails too, the reservation expires.
    fetch(url, { method: "DELETE", redirect: "error", signal: AbortSignal.timeout(stallMs) }).catch(() => {});
    throw error;
  }
}

/** Returns the offsets of a range within a file of `size` bytes. */
export function rangeOf({ start = 0, end }: DownloadOptions, size: number): [start: number, end: number] {
  end ??= size;
  if (!(Number.isSafeInteger(start) && Number.isSafeInteger(end) && start >= 0 && end >= 0)) {
    throw new RangeError(`start and end must be byte offsets; got ${start} and ${end}`);
  }
  return [start, Math.max(Math.min(end, size), start)];
}

/** Downloads a range of a file of `size` bytes. */
export async function get(
  url: string,
  size: number,
  options: DownloadOptions,
  stallMs: number,
): Promise<Uint8Array<ArrayBuffer>> {
  const [start, end] = rangeOf(options, size);
  const bytes = new Uint8Array(end - start);
  if (bytes.length === 0) return bytes;
  const headers = bytes.length < size ? { range: `bytes=${start}-${start + bytes.length - 1}` } : undefined;
  return transfer(options.signal, stallMs, async (signal, progressed) => {
    const response = await fetch(url, { headers, signal, redirect: "error" });
    if (!response.ok) throw httpError(response.status, await response.text());
    const reader = response.body?.getReader();
    // The position in `bytes`. It starts below 0 if a proxy has ignored the range.
    let position = response.status === 206 ? 0 : -start;
    while (position < bytes.length) {
      const chunk = (await reader?.read())?.value;
      if (!chunk) throw new Error("the response ended early");
      progressed();
      bytes.set(chunk.subarray(Math.max(-position, 0), bytes.length - position), Math.max(position, 0));
      position += chunk.length;
    }
    await reader?.cancel();
    return bytes;
  });
}

/** Runs a transfer until the application aborts it or it makes no progress for `stallMs`. */
async function transfer<Result>(
  outer: AbortSignal | undefined,
  stallMs: number,
  run: (signal: AbortSignal, progressed: () => void) => Promise<Result>,
): Promise<Result> {
  outer?.throwIfAborted();
  const controller = new AbortController();
  const abort = () => controller.abort(outer?.reason);
  const stall = () => controller.abort(new TimError("timeout", `the transfer stalled for ${stallMs} ms`));
  let timer: ReturnType<typeof setTimeout> | undefined = setTimeout(stall, stallMs);
  outer?.addEventListener("abort", abort);
  try {
    return await run(controller.signal, () => {
      clearTimeout(timer);
      timer &&= setTimeout(stall, stallMs);
    });
  } catch (cause) {
    controller.signal.throwIfAborted();
    throw cause instanceof TimError ? cause : new TimError("disconnected", `the transfer failed: ${cause}`, { cause });
  } finally {
    clearTimeout(timer);
    timer = undefined;
    outer?.removeEventListener("abort", abort);
  }
}

type Put = (
  url: string,
  blob: Blob,
  signal: AbortSignal,
  onSent: (sent: number) => void,
) => Promise<{ status: number; text: string }>;

/** Browsers report upload progress only through XMLHttpRequest. */
const putWithXhr: Put = (url, blob, signal, onSent) =>
  new Promise((resolve, reject) => {
    const request = new XMLHttpRequest();
    request.upload.onprogress = ({ loaded }) => onSent(loaded);
    request.onload = () => resolve({ status: request.status, text: request.responseText });
    request.onerror = request.onabort = () => reject(new Error("network error"));
    signal.addEventListener("abort", () => request.abort());
    request.open("PUT", url);
    request.send(blob);
  });

const putWithFetch: Put = async (url, blob, signal, onSent) => {
  let sent = 0;
  const counter = new TransformStream<Uint8Array, Uint8Array>({
    transform(chunk, output) {
      output.enqueue(chunk);
      sent += chunk.length;
      onSent(sent);
    },
  });
  const init = { method: "PUT", body: blob.stream().pipeThrough(counter), duplex: "half", signal };
  const response = await fetch(url, { ...init, redirect: "error" });
  return { status: response.status, text: await response.text() };
};

function httpError(status: number, body: string): TimError {
  let text = `the transfer failed with HTTP ${status}`;
  try {
    const { code, message } = JSON.parse(body);
    if (code && message) text = `${code} ${message}`;
  } catch {
    // A proxy's error page is not JSON.
  }
  return new TimError("rejected", text, { status });
}
