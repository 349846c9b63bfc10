// Joins the pieces of the streamed messages that this client receives.

import { conversationId, type Event, type GrowingMessage } from "./model.ts";
import { fromUtf8, toUtf8 } from "./platform.ts";

/** The server sends an empty piece every 10 s while a writer pauses. */
const SILENCE_MS = 30_000;
/** Further streams are seen only once they are stored. */
const STREAMS_MAX = 256;
/** A longer text continues as after a gap. */
const TEXT_BYTES_MAX = 256 << 10;
const STORED_MAX = 1000;

type Name = Pick<GrowingMessage, "conversation" | "from" | "id">;

/** The latest unbroken run of pieces. `start` and `end` are offsets in UTF-8 bytes. */
interface Run {
  name: Name;
  text: string;
  start: number;
  end: number;
  timer?: ReturnType<typeof setTimeout>;
}

const keyOf = ({ conversation, from, id }: Name) => JSON.stringify([conversationId(conversation), from, id]);

export class GrowingMessages {
  #runs = new Map<string, Run>();
  /** The latest stored messages, because a piece can arrive after its message. */
  #stored = new Set<string>();
  #emit: (event: Event) => void;

  constructor(emit: (event: Event) => void) {
    this.#emit = emit;
  }

  piece(name: Name, offset: number, text: string): void {
    const key = keyOf(name);
    let run = this.#runs.get(key);
    if (!run && (!text || this.#stored.has(key) || this.#runs.size >= STREAMS_MAX)) return;
    run ??= { name, text: "", start: offset, end: offset };
    this.#runs.set(key, run);
    clearTimeout(run.timer);
    run.timer = setTimeout(() => this.discard(name), SILENCE_MS);
    if (!text) return;

    const bytes = toUtf8(text);
    const end = offset + bytes.length;
    if (offset < run.start || offset > run.end || end - run.start > TEXT_BYTES_MAX) {
      Object.assign(run, { text: "", start: offset, end: offset });
    }
    if (end <= run.end) return;
    run.text += fromUtf8(bytes.subarray(run.end - offset));
    run.end = end;
    this.#emit(["growing", { ...name, text: run.text, hasGap: run.start > 0 }]);
  }

  stored(name: Name): void {
    const key = keyOf(name);
    this.#remove(key);
    this.#stored.add(key);
    if (this.#stored.size > STORED_MAX) this.#stored.delete(this.#stored.values().next().value as string);
  }

  discard(name: Name): void {
    if (this.#remove(keyOf(name))) this.#emit(["discarded", name]);
  }

  /** After the next login, the server sends the open streams again from their start. */
  discardAll(): void {
    for (const { name } of this.#runs.values()) this.discard(name);
  }

  #remove(key: string): boolean {
    clearTimeout(this.#runs.get(key)?.timer);
    return this.#runs.delete(key);
  }
}
