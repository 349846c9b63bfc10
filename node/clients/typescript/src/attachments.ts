// The options, names and ranges of attachments. No I/O.

import type { TimError } from "./errors.ts";
import { toUtf8 } from "./platform.ts";

const NAME_BYTES_MAX = 255;

export interface UploadOptions {
  /** Default: the name of a `File`, or else `file`. A name of more than 255 bytes is shortened before its extension. */
  name?: string;
  /** Default: the type of a `Blob`, or else `application/octet-stream`. */
  mediaType?: string;
  /** Reports the bytes handed to the network. The number can fall when an upload resumes. */
  onProgress?: (sent: number, total: number) => void;
  signal?: AbortSignal;
}

/** For a caller that continues an upload after `put` has given up. */
export interface Resumption {
  /** Whether the server may have a part already. */
  isResumed?: boolean;
  /** Whether a failure keeps the reservation. */
  isWanted?(): boolean;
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
  const stem = name.slice(0, name.length - extension.length);
  return truncate(stem, NAME_BYTES_MAX - toUtf8(extension).length) + extension;
}

/** Returns the whole characters that fit into `bytesMax` bytes of UTF-8. */
export function truncate(text: string, bytesMax: number): string {
  let [length, bytes] = [0, 0];
  for (const character of text) {
    bytes += toUtf8(character).length;
    if (bytes > bytesMax) break;
    length += character.length;
  }
  return text.slice(0, length);
}

export const sizeOf = (file: Blob | Uint8Array) => ("size" in file ? file.size : file.length);

export function mayResume(error: unknown): boolean {
  const status = (error as TimError | undefined)?.status ?? 500;
  return status >= 500 || [408, 409, 429].includes(status);
}

/** Returns the offsets of a range within a file of `size` bytes. */
export function rangeOf({ start = 0, end }: DownloadOptions, size: number): [start: number, end: number] {
  end ??= size;
  if (!(Number.isSafeInteger(start) && Number.isSafeInteger(end) && start >= 0 && end >= 0)) {
    throw new RangeError(`start and end must be byte offsets; got ${start} and ${end}`);
  }
  return [start, Math.max(Math.min(end, size), start)];
}
