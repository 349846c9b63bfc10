// Passes deliveries to the application one at a time, without duplicates, and confirms them afterwards. No I/O.

import { TimError } from "./errors.ts";
import { type Event, MsType, OdType } from "./model.ts";
import type { Payload } from "./wire.ts";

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

export class Inbox {
  #seen = new Set<string>();
  #tail = Promise.resolve();
  #backlog = 0;
  #closed = false;
  #handle: (event: Event) => Promise<void>;
  #report: (error: TimError) => void;

  constructor(handle: (event: Event) => Promise<void>, report: (error: TimError) => void) {
    this.#handle = handle;
    this.#report = report;
  }

  markSeen(key: string | undefined): void {
    if (key !== undefined) this.#seen.add(key);
    if (this.#seen.size > SEEN_MAX) this.#seen.delete(this.#seen.values().next().value as string);
  }

  /** Queues the events of one frame. Calls `confirm` once the handlers of all of them have succeeded. */
  push(deliveries: { event: Event; key?: string }[], confirm: () => void): void {
    if (this.#backlog >= BACKLOG_MAX) {
      this.#report(new TimError("queueFull", `dropped a delivery: ${BACKLOG_MAX} are waiting for a slow handler`));
      return;
    }
    this.#backlog++;
    this.#tail = this.#tail.then(async () => {
      let handled = true;
      for (const { event, key } of deliveries) {
        if (this.#closed || (key !== undefined && this.#seen.has(key))) continue;
        try {
          await this.#handle(event);
          this.markSeen(key);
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
}
