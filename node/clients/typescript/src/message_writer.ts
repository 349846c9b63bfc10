// Writes a streamed message.

import type { TimError } from "./errors.ts";
import type { Content } from "./model.ts";
import { toUtf8 } from "./platform.ts";

/** In UTF-16 code units: the most that one request carries, and that `write` buffers without waiting. */
const PIECE_MAX = 8192;
/** In UTF-8 bytes: the most that is collected for an encrypted message. */
const COLLECTED_BYTES_MAX = 256 << 10;

/** The stored message has these fields. Its pieces have only text. */
export type StreamOptions = Pick<Content, "replyTo" | "mentions" | "extend">;

/** Offsets are in UTF-8 bytes. */
export interface Sink {
  append(offset: number, text: string): Promise<unknown>;
  /** Returns the `mid`. */
  finish(offset: number): Promise<number>;
  /** Returns the `mid` if it has stored the text so far. */
  abort?(): Promise<number | undefined>;
  /** Resolves if a reader stops the message. */
  stopped?: Promise<TimError>;
}

/** Collects the text, and sends it as one message at the end. */
export function collect(send: (text: string) => Promise<number>): Sink {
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
  /** The `id` of the message. */
  readonly id: string;
  /** Resolves, with the error of later calls, as soon as a reader has stopped the message. Otherwise it stays pending. */
  readonly stopped: Promise<TimError>;
  #sink: Sink;
  #buffer = "";
  #offset = 0;
  #isSending = false;
  /** Stays rejected after a failure. */
  #sent = Promise.resolve();
  #failure?: unknown;
  #finished?: Promise<{ id: string; mid: number }>;
  #aborted?: Promise<{ id: string; mid?: number }>;

  constructor(id: string, sink: Sink) {
    this.id = id;
    this.#sink = sink;
    this.stopped = sink.stopped ?? new Promise(() => {});
    void this.stopped.then((error) => {
      this.#failure ??= error;
    });
  }

  /**
   * Adds text. It waits only if much is buffered, so a failure is reported by a later `write` or by `finish`.
   * An empty text resets the server's idle timeout.
   */
  async write(text: string): Promise<void> {
    if (typeof text !== "string") throw new TypeError("a piece must be a string; decode bytes with a TextDecoder");
    if (this.#finished || this.#aborted) throw new TypeError("the message is finished; start another one");
    if (this.#failure) throw this.#failure;
    this.#buffer += text;
    if (!this.#isSending) {
      this.#sent = this.#send(false);
      this.#sent.catch((error) => {
        this.#failure = error;
      });
    }
    if (this.#buffer.length > PIECE_MAX) await this.#sent;
  }

  /** Resolves once the message is stored. */
  finish(): Promise<{ id: string; mid: number }> {
    this.#finished ??= this.#sent.then(async () => {
      if (this.#aborted) throw new TypeError("the message is aborted; start another one");
      if (this.#failure) throw this.#failure;
      if (this.#buffer) await this.#send(true);
      if (this.#offset === 0) throw new RangeError("the message has no text; write some before finish");
      return { id: this.id, mid: await this.#sink.finish(this.#offset) };
    });
    return this.#finished;
  }

  /** Stores the text so far as incomplete. There is no `mid` if it has no text, is encrypted or has ended already. */
  abort(): Promise<{ id: string; mid?: number }> {
    const end = async () => ({ id: this.id, mid: await this.#sink.abort?.() });
    this.#aborted ??= this.#sent.then(end, end);
    return this.#aborted;
  }

  /** One request at a time. The text that is written meanwhile becomes one piece. */
  async #send(isLast: boolean): Promise<void> {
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

  /** Leaves the first half of a surrogate pair for the next piece. */
  #nextPiece(): string {
    return this.#buffer.slice(0, PIECE_MAX).replace(/[\ud800-\udbff]$/, "");
  }
}
