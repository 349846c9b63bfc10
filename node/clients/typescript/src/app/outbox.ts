// The durable outbox. It stores a message or a change before sending it, and sends each conversation's in order.
//
// A change is an unsent item whose `replyTo` is its target, so a rewind removes the target as it does a reply's.

import { sizeOf, type UploadOptions } from "../attachments.ts";
import { backoffMs } from "../backoff.ts";
import { outdatedMid, TimError } from "../errors.ts";
import { type Content, type Conversation, newMessageId } from "../model.ts";
import { type Channel, submit } from "../submission.ts";
import { type Item, isUnsent, type Upload } from "../timeline_state.ts";
import type { AppClient, Change } from "./app_client.ts";
import type { Chat } from "./chat.ts";
import { BACKOFF_MS, isTransient } from "./retry.ts";
import { StorageError } from "./storage.ts";
import { Key, type Store } from "./store.ts";

const UNSENT_MAX = 1000;
const FILE_BYTES_MAX = 32 << 20;
/** The key store can repeat the ciphertexts of only so many messages. */
const SENDING_MAX = 8;
const SEARCHED_PAGES_MAX = 10;

export interface OutgoingContent extends Content {
  /** It is stored with the message, and uploaded before it. At most 32 MiB. */
  file?: Blob | ({ bytes: Uint8Array } & Pick<UploadOptions, "name" | "mediaType">);
}

export interface UnsentRecord {
  conversation: Conversation;
  order: number;
  content: Content & Pick<Item, "from" | "timestamp"> & { id: string; upload?: Upload; change?: Change };
  /** Set if it has failed. */
  note?: string;
  /** Set if a rewind has removed its reply target, so that the server would not recognise a repetition. */
  isChanged?: boolean;
}

interface Entry {
  chat: Chat;
  item: Item;
  record: UnsentRecord;
  /** Whether the server may have it from an earlier attempt. */
  isRepeated?: boolean;
  abort?: AbortController;
}

interface Host {
  readonly store: Store;
  readonly client: AppClient;
  /** The number of logins so far, or 0 while offline. */
  login(): number;
  changed(chat: Chat): void;
}

export class Outbox {
  #host: Host;
  /** By message ID, in queue order. */
  #entries = new Map<string, Entry>();
  #lastOrder = 0;
  /** The conversations that are sending, or waiting to retry. */
  #lanes = new Map<Chat, { timer?: ReturnType<typeof setTimeout> }>();

  constructor(host: Host) {
    this.#host = host;
  }

  get entries(): { chat: Chat; item: Item }[] {
    return [...this.#entries.values()];
  }

  /** Call it in the records' order. */
  restore(chat: Chat, record: UnsentRecord): void {
    const { item } = this.#enqueue(chat, record, true);
    if (record.note !== undefined) chat.state.fail(item, record.note);
  }

  /** Resolves to the entry's ID once it is in the storage. */
  async add(chat: Chat, { file, ...fields }: OutgoingContent, change?: Change): Promise<string> {
    const { client, store } = this.#host;
    if (client.state === "closed") throw new TimError("closed", "the messenger is closed; open a new one");
    if (!client.account) throw new TimError("disconnected", "this device has never logged in; wait until it is online");
    if (this.#entries.size >= UNSENT_MAX) {
      throw new TimError("queueFull", `${UNSENT_MAX} messages are unsent; wait for the network, or cancel some`);
    }
    const { rewinds } = chat.state;
    const saved = file && (await readFile(file));
    const [id, upload] = [newMessageId(), saved && { name: saved.name, percent: 0 }];
    const { text, data, udtype, extend, replyTo, attachment, mentions, forwarded } = fields;
    const given = { text, data, udtype, extend, replyTo, attachment, mentions, forwarded };
    const content = { ...given, id, from: client.account, timestamp: Date.now(), upload, change };
    const record = { conversation: chat.conversation, order: ++this.#lastOrder, content };
    chat.storeRecord();
    await store.put([[Key.unsent(id), record], ...(saved ? [[Key.file(id), saved] as [string, unknown]] : [])]);
    const { item } = this.#enqueue(chat, record, false);
    if (rewinds !== chat.state.rewinds) item.replyTo = undefined;
    this.#host.changed(chat);
    this.#pump();
    return id;
  }

  async retry(id: string): Promise<void> {
    const entry = this.#entries.get(id);
    if (entry?.item.state !== "failed") return;
    const record = { ...entry.record, order: ++this.#lastOrder, note: undefined };
    await this.#host.store.put([[Key.unsent(id), record]]);
    if (this.#entries.get(id) !== entry) return this.#delete(id);
    this.#enqueue(entry.chat, record, true);
    this.#host.changed(entry.chat);
    this.#pump();
  }

  async cancel(id: string): Promise<void> {
    const entry = this.#entries.get(id);
    if (!entry) return;
    entry.abort?.abort();
    entry.chat.state.discard(entry.item);
    this.#host.changed(entry.chat);
    await this.#host.store.put([Key.unsent(id), Key.file(id)].map((key) => [key, undefined]));
  }

  /** Stores what has happened to a conversation's unsent items. */
  follow(chat: Chat): void {
    for (const [id, entry] of this.#entries) {
      const { item, record } = entry;
      if (entry.chat !== chat) continue;
      if (!isUnsent(item) || !chat.state.items.includes(item)) this.#delete(id);
      else if (item.note !== record.note || item.replyTo !== record.content.replyTo) {
        const isChanged = record.isChanged || item.replyTo !== record.content.replyTo;
        entry.record = { ...record, note: item.note, isChanged, content: { ...record.content, replyTo: item.replyTo } };
        this.#host.store.set(Key.unsent(id), entry.record);
      }
    }
  }

  /** Call it when the connection's state changes. It ends the waits before retries. */
  connectionChanged(): void {
    for (const [chat, { timer }] of this.#lanes)
      if (timer !== undefined && this.#lanes.delete(chat)) clearTimeout(timer);
    if (this.#host.client.state === "closed") for (const { abort } of this.#entries.values()) abort?.abort();
    this.#pump();
  }

  #enqueue(chat: Chat, record: UnsentRecord, isRepeated: boolean): Entry {
    const entry = {
      chat,
      record,
      isRepeated,
      item: chat.state.queue(record.content as UnsentRecord["content"] & Item),
    };
    this.#lastOrder = Math.max(this.#lastOrder, record.order);
    this.#entries.delete(record.content.id);
    this.#entries.set(record.content.id, entry);
    return entry;
  }

  #delete(id: string): void {
    this.#entries.delete(id);
    for (const key of [Key.unsent(id), Key.file(id)]) this.#host.store.set(key, undefined);
  }

  #pump(): void {
    let sending = [...this.#lanes.values()].filter(({ timer }) => timer === undefined).length;
    for (const entry of this.#entries.values()) {
      if (!this.#host.login() || sending >= SENDING_MAX) return;
      if (entry.item.state !== "sending" || this.#lanes.has(entry.chat)) continue;
      sending++;
      void this.#run(entry, 0);
    }
  }

  async #run(entry: Entry, failures: number): Promise<void> {
    const { chat, item } = entry;
    const isQueued = () => this.#entries.get(entry.record.content.id) === entry && this.#host.client.state !== "closed";
    this.#lanes.set(chat, {});
    try {
      const { change } = entry.record.content;
      if (isQueued()) await (change ? this.#sendChange(entry, change) : this.#send(entry, isQueued));
    } catch (error) {
      if (isQueued() && isTransient(error)) {
        const timer = setTimeout(() => this.#run(entry, failures + 1), backoffMs(BACKOFF_MS, failures));
        this.#lanes.set(chat, { timer });
        return this.#pump();
      }
      if (isQueued()) chat.state.fail(item, error instanceof Error ? error.message : String(error));
    }
    this.#host.changed(chat);
    this.#lanes.delete(chat);
    this.#pump();
  }

  async #send(entry: Entry, isQueued: () => boolean): Promise<void> {
    const [{ client, store }, { chat, item, isRepeated }, login] = [this.#host, entry, this.#host.login()];
    const [{ conversation }, { id }] = [chat, entry.record.content];
    const { isChanged } = entry.record;
    entry.isRepeated = true;
    entry.abort = typeof AbortController === "function" ? new AbortController() : undefined;
    const channel: Channel = {
      upload: async (_, onProgress) => {
        const [[, file] = []] = await store.read<SavedFile>(Key.file(id));
        if (!file)
          throw new StorageError("damaged", "the stored file is damaged; cancel the message and send it again");
        return client.upload(conversation, file.bytes, { ...file, onProgress, signal: entry.abort?.signal });
      },
      uploading: ({ attachment }) => {
        item.version++;
        this.#host.changed(chat);
        // Another upload would have another ID, and so make another message.
        return attachment && isQueued() && store.put([[Key.unsent(id), entry.record]]);
      },
      send: (content, options) => {
        if (!isQueued()) throw new TimError("closed", "the message was cancelled");
        // A rewind may remove the reply target, or has done so since this attempt began.
        if (chat.rewindEpoch !== client.rewindEpoch || entry.record.isChanged !== isChanged) throw outdatedMid();
        return client.send(conversation, content, options);
      },
    };
    const echo = await chat.update(async (state) =>
      isChanged && isRepeated && (await this.#findInHistory(entry)) ? undefined : submit(state, item, channel),
    );
    if (!echo || (!isRepeated && login === this.#host.login())) return;
    // The echo of a repetition has the content even if the message has been erased since, and lacks its changes.
    chat.fetch({ before: echo.mid + 1, limit: 1 }).catch(() => {});
  }

  async #sendChange({ chat, item }: Entry, change: Change): Promise<void> {
    const [{ client }, { id = "", replyTo: mid, text, data, extend }] = [this.#host, item];
    if (mid === undefined) throw new Error("the server may have lost the message that this change refers to");
    if (chat.rewindEpoch !== client.rewindEpoch) throw outdatedMid();
    await client.change(chat.conversation, change, mid, id, { text, data, extend });
    chat.state.discard(item);
  }

  async #findInHistory({ chat, item }: Entry): Promise<boolean> {
    for (let [pages, before] = [0, undefined as number | undefined]; pages < SEARCHED_PAGES_MAX; pages++) {
      const { messages, more } = await this.#host.client.historyPage(chat.conversation, { before, limit: 100 });
      const found = messages.find(({ id, from }) => id === item.id && from === item.from);
      if (found) chat.state.add(found, item);
      if (found || !more) return found !== undefined;
      before = messages.at(-1)?.mid;
    }
    return false;
  }
}

type SavedFile = Awaited<ReturnType<typeof readFile>>;

async function readFile(file: NonNullable<OutgoingContent["file"]>) {
  const isBlob = "size" in file;
  if (sizeOf(isBlob ? file : file.bytes) > FILE_BYTES_MAX) {
    throw new RangeError(
      "the outbox holds files of up to 32 MiB; call client.upload, and send its result as attachment",
    );
  }
  if (!isBlob) return { bytes: file.bytes, name: file.name || "file", mediaType: file.mediaType };
  if (!file.arrayBuffer) throw new TimError("unsupported", "this runtime has no Blob.arrayBuffer; pass {bytes, name}");
  const [bytes, name] = [new Uint8Array(await file.arrayBuffer()), (file as Partial<File>).name || "file"];
  return { bytes, name, mediaType: file.type.replace(/\s*;.*/, "") };
}
