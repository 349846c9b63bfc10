// Reads and writes JSON records in an `AppStorage`: one write at a time, with a checksum, and kept until it succeeds.

import { type Conversation, conversationId } from "../model.ts";
import { fromBase64, toBase64 } from "../platform.ts";
import { type AppStorage, memoryStorage, type StorageChange, StorageError } from "./storage.ts";

export const chatId = (conversation: Conversation) => encodeURIComponent(conversationId(conversation));

/** Returns the conversation of a key whose second part is a `chatId`. */
export function conversationOf(key: string): Conversation {
  const [, kind, id = ""] = /^(\w+):(.*)/s.exec(decodeURIComponent(key.split("/")[1] ?? "")) ?? [];
  return kind === "room" ? { room: id } : { account: id };
}

/** Without an ID, the result is the prefix of all. */
const directory = (name: string) => (id?: string) => (id === undefined ? `${name}/` : `${name}/${id}/`);
const byId = (name: string) => (id: string) => `${name}/${encodeURIComponent(id)}/`;

/** The layout of the storage. `chat` is a `chatId`. */
export const Key = {
  device: "device",
  list: "list",
  token: directory("token"),
  push: "push",
  read: (chat = "") => `read/${chat}`,
  chat: (chat = "") => `chat/${chat}`,
  messages: directory("message"),
  draft: directory("draft"),
  targets: directory("targets"),
  unsent: (id = "") => `outbox/${id}`,
  /** An unsent message whose file is in memory only. No start reads it. */
  held: directory("held"),
  file: directory("file"),
  grant: directory("grant"),
  event: (position: number | "" = "") => `event/${position}`,
  acknowledged: "acknowledged",
  cache: "cache",
  media: directory("media"),
  profile: byId("profile"),
  room: byId("room"),
  members: byId("members"),
} as const;

/** Returns a storage that passes on the device's record, drafts and the outbox, and keeps the rest in `history`. */
export function draftsOnly(storage: AppStorage, history = memoryStorage()): AppStorage {
  const isKept = (key: string) =>
    [Key.device, Key.draft(), Key.targets(), Key.unsent()].some((it) => key.startsWith(it));
  // Queued files stay in the outbox's memory.
  const isOfFile = (key: string) => [Key.held(), Key.file(), Key.grant()].some((it) => key.startsWith(it));
  // A deletion also reaches what an earlier run has stored with `keep: "all"`.
  const stored = new Set<string>();
  return {
    async read(prefix) {
      const entries = !prefix || isKept(prefix) ? await storage.read(prefix) : [];
      for (const [key] of entries) stored.add(key);
      return [...entries, ...(await history.read(prefix))];
    },
    async write(changes) {
      const kept = changes.filter(([key, value]) => isKept(key) || (value === undefined && stored.has(key)));
      if (kept.length > 0) await storage.write(kept);
      const rest = changes.filter(([key]) => !isKept(key) && !isOfFile(key));
      if (rest.length > 0) await history.write(rest);
    },
  };
}

/** Marks bytes in JSON. No other array in a record starts with a number. */
const BYTES = 64;

/** FNV-1a, in 8 hexadecimal digits. */
function checksum(text: string): string {
  let hash = 0x811c9dc5;
  for (let index = 0; index < text.length; index++) hash = Math.imul(hash ^ text.charCodeAt(index), 0x01000193);
  return (hash >>> 0).toString(16).padStart(8, "0");
}

function encode(record: unknown): string | undefined {
  if (record === undefined) return undefined;
  const json = JSON.stringify(record, function (this: Record<string, unknown>, name, value) {
    // `value` is the result of `toJSON`, which a Node.js `Buffer` has.
    const original = this[name];
    return original instanceof Uint8Array ? [BYTES, toBase64(original)] : value;
  });
  return checksum(json) + json;
}

export function decode(text: unknown): unknown {
  if (typeof text !== "string" || checksum(text.slice(8)) !== text.slice(0, 8)) return undefined;
  // A reviver makes parsing several times slower.
  if (!text.includes(`[${BYTES},"`)) return JSON.parse(text.slice(8));
  return JSON.parse(text.slice(8), (_, value) =>
    Array.isArray(value) && value[0] === BYTES ? fromBase64(value[1]) : value,
  );
}

function toStorageError(cause: unknown): StorageError {
  if (cause instanceof StorageError) return cause;
  if (/quota|full|ENOSPC|no space/i.test(`${(cause as Error | undefined)?.name} ${cause}`)) {
    return new StorageError("full", "the device's storage is full; free some space", { cause });
  }
  const text = `the device's storage failed: ${cause}; retry, or delete it, which loses the unsent messages`;
  return new StorageError("unavailable", text, { cause });
}

export class Store {
  #storage: AppStorage;
  #report: (error: StorageError) => void;
  /** The changes that are not durable yet. */
  #pending = new Map<string, string | undefined>();
  #tail: Promise<unknown> = Promise.resolve();
  #watchers: [prefix: string, watcher: (key: string, encoded?: string) => void][] = [];
  #isFlushDue = false;
  #isClosed = false;

  constructor(storage: AppStorage, report: (error: StorageError) => void) {
    this.#storage = storage;
    this.#report = report;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Calls `watcher` within each `set` of a key with this prefix. */
  watch(prefix: string, watcher: (key: string, encoded?: string) => void): void {
    this.#watchers.push([prefix, watcher]);
  }

  /** Includes pending changes. A damaged record is undefined. */
  async read<Value>(prefix: string): Promise<[key: string, record: Value | undefined][]> {
    return (await this.readEncoded(prefix)).map(([key, text]) => [key, decode(text) as Value | undefined]);
  }

  /** Returns one record. No other key may start with its key. */
  async get<Value>(key: string): Promise<Value | undefined> {
    return (await this.read<Value>(key))[0]?.[1];
  }

  readEncoded(prefix: string): Promise<[key: string, encoded: string][]> {
    return this.#inTurn(async () => {
      const stored = await this.#storage.read(prefix);
      if (this.#pending.size === 0) return stored;
      const entries = new Map(stored);
      for (const [key, value] of this.#pending) {
        if (value === undefined) entries.delete(key);
        else if (key.startsWith(prefix)) entries.set(key, value);
      }
      return [...entries];
    });
  }

  /** Writes a record soon, together with the other changes of this tick. Undefined deletes it. */
  set(key: string, record: unknown): void {
    if (this.#isClosed) return;
    const encoded = encode(record);
    this.#pending.set(key, encoded);
    for (const [prefix, watcher] of this.#watchers) if (key.startsWith(prefix)) watcher(key, encoded);
    this.#flushSoon();
  }

  /** Resolves once the changes so far are durable. After a failure, the next flush repeats them. */
  flush(): Promise<void> {
    return this.#inTurn(async () => {
      if (this.#isClosed) throw closed();
      const changes = [...this.#pending];
      try {
        await this.#write(changes);
      } catch (error) {
        // A full storage must not keep erased messages.
        await this.#write(changes.filter(([, value]) => value === undefined)).catch(() => {});
        throw error;
      }
    });
  }

  /** Writes records now or never. They do not wait for pending changes that fail. */
  async put(records: [key: string, record: unknown][]): Promise<void> {
    const changes = records.map(([key, record]): StorageChange => [key, encode(record)]);
    const superseded = new Map(this.#pending);
    await this.flush().catch(() => {});
    await this.#inTurn(async () => {
      if (this.#isClosed) throw closed();
      await this.#storage.write(changes);
      for (const [key] of changes) {
        if (superseded.has(key) && superseded.get(key) === this.#pending.get(key)) this.#pending.delete(key);
      }
    });
  }

  /** Writes the pending changes if it can, and nothing afterwards. */
  async close(): Promise<void> {
    await this.flush().catch(() => {});
    this.#isClosed = true;
  }

  /** Deletes every record. */
  erase(): Promise<void> {
    this.#isClosed = true;
    this.#pending.clear();
    return this.#inTurn(async () => {
      await this.#storage.write((await this.#storage.read("")).map(([key]) => [key, undefined]));
    });
  }

  #flushSoon(): void {
    if (this.#isFlushDue) return;
    this.#isFlushDue = true;
    void this.#tail.then(() => {
      this.#isFlushDue = false;
      // `#inTurn` has reported it.
      this.flush().catch(() => {});
    });
  }

  async #write(changes: StorageChange[]): Promise<void> {
    if (changes.length > 0) await this.#storage.write(changes);
    for (const [key, value] of changes) if (this.#pending.get(key) === value) this.#pending.delete(key);
  }

  #inTurn<Result>(work: () => Promise<Result>): Promise<Result> {
    const result = this.#tail.then(work).catch((cause) => {
      const error = toStorageError(cause);
      if (!this.#isClosed) this.#report(error);
      throw error;
    });
    this.#tail = result.catch(() => {});
    return result;
  }
}

const closed = () => new StorageError("unavailable", "the messenger is closed; open a new one");
