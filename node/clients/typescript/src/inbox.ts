// Passes deliveries to the application one at a time, without duplicates, and confirms them afterwards. No I/O.

import { TimError } from "./errors.ts";
import { type Event, MsType, OdType } from "./model.ts";
import type { Int64, Payload } from "./wire.ts";

const SEEN_MAX = 10_000;
const BACKLOG_MAX = 10_000;
/** The `odType`s whose `mid` names another message. */
const TARGETING = new Set<unknown>([OdType.Revoke, OdType.Burn, OdType.Edit, OdType.Reaction]);

/** Identifies a stored message as the server does: by sender, conversation, ID and content. */
export function identity(wire: Payload): string | undefined {
  if (wire.odType === OdType.Transient) return undefined;
  // Copies from two data centres can differ in `mid`, and a system message's sender depends on how it is delivered.
  const mid = wire.id === undefined || TARGETING.has(wire.odType) ? wire.mid : 0;
  const parties = wire.msType === MsType.System ? [] : [wire.fromTid?.node, wire.toTid?.node, wire.roomTid?.node];
  const content = JSON.stringify([wire.dataString, wire.dataBinary, wire.udtype, wire.extend]);
  let hash = 0x811c9dc5; // FNV-1a
  for (let i = 0; i < content.length; i++) hash = Math.imul(hash ^ content.charCodeAt(i), 0x01000193);
  return [wire.id, mid, wire.odType, wire.bnType, hash, ...parties].join();
}

interface Delivery {
  event: Event;
  /** Of a stored message: its `identity`, and when it was stored. */
  key?: string;
  timestamp?: Int64;
}

export class Inbox {
  #seen = new Map<string, { timestamp?: Int64; rewinds: number }>();
  /** The number of `rewind` events so far. */
  #rewinds = 0;
  #tail = Promise.resolve();
  #backlog = 0;
  #closed = false;
  #handle: (event: Event) => Promise<void>;
  #report: (error: TimError) => void;

  constructor(handle: (event: Event) => Promise<void>, report: (error: TimError) => void) {
    this.#handle = handle;
    this.#report = report;
  }

  get drained(): Promise<void> {
    return this.#tail;
  }

  markSeen(key: string | undefined, timestamp?: Int64): void {
    if (key !== undefined) this.#seen.set(key, { timestamp, rewinds: this.#rewinds });
    if (this.#seen.size > SEEN_MAX) this.#seen.delete(this.#seen.keys().next().value as string);
  }

  /** Queues the events of one frame. Calls `confirm` once the handlers of all of them have succeeded. */
  push(deliveries: Delivery[], confirm: () => void, { mayDrop = true } = {}): void {
    if (mayDrop && this.#backlog >= BACKLOG_MAX) {
      this.#report(new TimError("queueFull", `dropped a delivery: ${BACKLOG_MAX} are waiting for a slow handler`));
      return;
    }
    this.#backlog++;
    this.#tail = this.#tail.then(async () => {
      let handled = true;
      for (const { event, key, timestamp } of deliveries) {
        if (this.#closed || this.#isDuplicate(key, timestamp)) continue;
        if (event[0] === "rewind") this.#rewinds++;
        try {
          await this.#handle(event);
          this.markSeen(key, timestamp);
        } catch (cause) {
          handled = false;
          this.#report(new TimError("handler", `a handler of "${event[0]}" failed: ${cause}`, { cause }));
        }
      }
      this.#backlog--;
      if (handled && !this.#closed) confirm();
    });
  }

  /** Discards the backlog, unconfirmed. */
  close(): void {
    this.#closed = true;
  }

  /**
   * Across a rewind, only the timestamp tells a redelivery from a new entry with the same key: one that targets a reused
   * `mid`, or a lost message that its sender has repeated.
   */
  #isDuplicate(key?: string, timestamp?: Int64): boolean {
    const seen = key === undefined ? undefined : this.#seen.get(key);
    if (!seen) return false;
    return seen.rewinds === this.#rewinds || (timestamp !== undefined && timestamp === seen.timestamp);
  }
}
