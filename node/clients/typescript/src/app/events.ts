// Events that stay in the storage until the application has acknowledged them.

import { type Conversation, conversationId, type Notice } from "../model.ts";
import type { Context } from "./context.ts";
import type { TimelineItem } from "./items.ts";
import { Computed, until } from "./observable.ts";
import { BACKOFF_MS, closed, isTransient } from "./retry.ts";
import { Key, type Store } from "./store.ts";

const WAITING_MAX = 10_000;
/** A redelivery is recognised among this many acknowledged events. */
const ACKNOWLEDGED_MAX = 1000;

type Plain =
  | { type: "notice"; notice: Notice }
  | { type: "sendFailed"; conversation: Conversation; id: string; failureCode: string }
  | { type: "rewind" | "overflow" };

/** `overflow` stands for events that were dropped or damaged. Later versions may add types. */
export type AppEvent = { position: number } & (
  | Plain
  | { type: "message"; conversation: Conversation; message: TimelineItem }
);

/** It has no content, so that erasing the message leaves no copy. */
export interface Reference {
  type: "message";
  conversation: Conversation;
  mid: number;
  id: string;
}

export type EventRecord = Plain | Reference;

export interface SavedEvents {
  acknowledged: number;
  /** By position, in order. */
  records: Map<number, EventRecord>;
}

export async function readEvents(store: Store): Promise<SavedEvents> {
  const records = (await store.read<EventRecord>(Key.event()))
    .map(([key, record]): [number, EventRecord] => [
      Number(key.slice(Key.event().length)),
      record ?? { type: "overflow" },
    ])
    .sort(([one], [other]) => one - other);
  return { acknowledged: (await store.get<number>(Key.acknowledged)) ?? 0, records: new Map(records) };
}

const nameOf = (record?: EventRecord) =>
  record?.type === "message" ? `${conversationId(record.conversation)} ${record.mid} ${record.id}` : "";

export class EventLog {
  #context: Context;
  #find: (reference: Reference) => Promise<TimelineItem | undefined>;
  #records: Map<number, EventRecord>;
  #names: Set<string>;
  #acknowledged: number;
  #returned: number;
  #last: number;
  #changes = new Computed(() => ({}));
  #tail: Promise<unknown> = Promise.resolve();

  constructor(context: Context, saved: SavedEvents, find: (reference: Reference) => Promise<TimelineItem | undefined>) {
    this.#context = context;
    this.#find = find;
    this.#records = saved.records;
    this.#names = new Set([...saved.records.values()].map(nameOf));
    this.#acknowledged = this.#returned = saved.acknowledged;
    this.#last = Math.max([...saved.records.keys()].at(-1) ?? 0, saved.acknowledged);
    context.client.on("state", () => this.#changes.changed());
  }

  /** It is written with the other changes of this tick. */
  add(record: EventRecord): void {
    const name = nameOf(record);
    if (!this.#context.settings.durableEvents || (name && this.#names.has(name))) return;
    this.#names.add(name);
    this.#records.set(++this.#last, record);
    this.#context.store.set(Key.event(this.#last), record);
    this.#trim();
    this.#changes.changed();
  }

  /** Concurrent calls get consecutive events. */
  next(): Promise<AppEvent> {
    const event = this.#tail.then(() => this.#next());
    this.#tail = event.catch(() => {});
    return event;
  }

  async acknowledge(position: number): Promise<void> {
    if (!(Number.isInteger(position) && position <= this.#last)) {
      throw new RangeError(`position must be that of an event; got ${position}`);
    }
    this.#acknowledged = Math.max(this.#acknowledged, position);
    this.#context.store.set(Key.acknowledged, this.#acknowledged);
    this.#trim();
    await this.#context.store.flush();
  }

  async #next(): Promise<AppEvent> {
    const { client, store, settings } = this.#context;
    if (!settings.durableEvents) throw new TypeError("nextEvent needs the option durableEvents");
    const done = () => Math.max(this.#returned, this.#acknowledged);
    for (;;) {
      await until(this.#changes, () => client.state === "closed" || done() < this.#last);
      if (client.state === "closed") throw closed();
      await store.flush();
      let position = done() + 1;
      const record = this.#records.get(position);
      while (!record && position < this.#last && !this.#records.has(position + 1)) position++;
      try {
        const message = record?.type === "message" ? await this.#find(record) : undefined;
        this.#returned = position;
        if (record?.type !== "message") return { position, type: "overflow", ...record };
        if (message) return { position, type: "message", conversation: record.conversation, message };
      } catch (error) {
        if (!isTransient(error)) throw error;
        await new Promise((resolve) => setTimeout(resolve, BACKOFF_MS.first));
      }
    }
  }

  #trim(): void {
    for (const [position, record] of this.#records) {
      if (position > Math.max(this.#last - WAITING_MAX, this.#acknowledged - ACKNOWLEDGED_MAX)) return;
      this.#records.delete(position);
      this.#names.delete(nameOf(record));
      this.#context.store.set(Key.event(position), undefined);
    }
  }
}
