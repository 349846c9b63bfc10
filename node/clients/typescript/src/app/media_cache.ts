// Keeps the downloaded files of stored messages. A file is deleted in the same write as its message.

import { type DownloadOptions, rangeOf } from "../attachments.ts";
import type { Bytes } from "../platform.ts";
import type { Chat } from "./chat.ts";
import type { Context } from "./context.ts";
import { Key, type Store } from "./store.ts";

const FILES_MAX = 1000;
/** A file is one record, which is encoded on the application's thread. */
const FILE_BYTES_MAX = 16 << 20;

/** By the key of the message. The least recently used comes first. */
export type CacheRecord = [message: string, file: { id: string; size: number }][];

/** Empties the cache if its files could otherwise outlive their messages. */
export async function readCache(store: Store, hasLostMessages: boolean): Promise<CacheRecord> {
  const records = await store.read<CacheRecord>(Key.cache);
  if (!hasLostMessages && records.every(([, record]) => record)) return records[0]?.[1] ?? [];
  for (const [key] of [...records, ...(await store.readEncoded(Key.media()))]) store.set(key, undefined);
  return [];
}

export class MediaCache {
  #context: Context;
  #files: Map<string, CacheRecord[number][1]>;
  #isSaveDue = false;

  constructor(context: Context, saved: CacheRecord) {
    this.#context = context;
    this.#files = new Map(saved);
    context.store.watch(Key.messages(), (key, encoded) => {
      const file = this.#files.get(key);
      if (file && !encoded?.includes(JSON.stringify(file.id))) this.#delete(key);
    });
    this.#evict();
  }

  async download(chat: Chat, mid: number, options: DownloadOptions = {}): Promise<Bytes> {
    const [{ client, store, settings }, key] = [this.#context, Key.messages(chat.id) + mid];
    const cached = this.#files.has(key) && (await store.get<Bytes>(Key.media(key)));
    const known = this.#files.get(key);
    if (cached && known) {
      // The record has all files, so the new order waits for its next write.
      this.#use(key, known);
      return cached.slice(...rangeOf(options, cached.length));
    }
    const { rewinds } = chat.state;
    const bytes = await client.ifOnline(() => client.download(chat.conversation, mid, options));
    if (bytes.length > Math.min(settings.mediaCacheBytes, FILE_BYTES_MAX)) return bytes;
    const keep = async () => {
      const { id = "", size } = chat.state.find(mid)?.attachment ?? {};
      if (size !== bytes.length || rewinds !== chat.state.rewinds) return;
      this.#use(key, { id, size });
      this.#evict();
      this.#save();
      // Unlike `set`, a failure of this does not hold up later deliveries.
      await store.put([[Key.media(key), bytes]]);
      if (!this.#files.has(key)) this.#delete(key);
    };
    await chat.update(keep).catch(() => this.#delete(key));
    return bytes;
  }

  #use(key: string, file: CacheRecord[number][1]): void {
    this.#files.delete(key);
    this.#files.set(key, file);
  }

  #evict(): void {
    let total = [...this.#files.values()].reduce((sum, { size }) => sum + size, 0);
    for (const [key, { size }] of this.#files) {
      if (total <= this.#context.settings.mediaCacheBytes && this.#files.size <= FILES_MAX) return;
      total -= size;
      this.#delete(key);
    }
  }

  #delete(key: string): void {
    this.#files.delete(key);
    this.#context.store.set(Key.media(key), undefined);
    // Clearing a history deletes many files at once. A listed file that is gone is only downloaded again.
    if (!this.#isSaveDue) void Promise.resolve().then(() => this.#save());
    this.#isSaveDue = true;
  }

  #save(): void {
    this.#isSaveDue = false;
    this.#context.store.set(Key.cache, [...this.#files]);
  }
}
