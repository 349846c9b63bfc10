// The durable outbox. It stores a message or a change before sending it, and sends each conversation's in order.
//
// A change is an unsent item whose `replyTo` is its target, so a rewind removes the target as it does a reply's.

import { sizeOf } from "../attachments.ts";
import { backoffMs } from "../backoff.ts";
import { outdatedMid, TimError } from "../errors.ts";
import { type Content, type Conversation, checkMessageId, isOwnMessage, newMessageId } from "../model.ts";
import { type Channel, submit } from "../submission.ts";
import { type Failure, type Item, isUnsent, type Upload } from "../timeline_state.ts";
import type { Change } from "./app_client.ts";
import type { Chat } from "./chat.ts";
import type { Context } from "./context.ts";
import type { EventLog } from "./events.ts";
import { type Media, withMedia } from "./media.ts";
import { copyFile, type OutgoingFile, type QueuedFile } from "./queued_file.ts";
import { BACKOFF_MS, closed, isTransient } from "./retry.ts";
import { StorageError } from "./storage.ts";
import { Key } from "./store.ts";
import { upload } from "./uploads.ts";

const UNSENT_MAX = 1000;
/** The key store can repeat the ciphertexts of only so many messages. */
const SENDING_MAX = 8;
const SEARCHED_PAGES_MAX = 10;
const INTERRUPTED = "the application was closed before the server confirmed it";
const TARGET_LOST = "the server may have lost the message that this change refers to";

export interface OutgoingContent extends Content, Media {
  /** It is stored with the message, and uploaded before it. At most 32 MiB. */
  file?: OutgoingFile;
}

export interface SendOptions {
  /** As `newMessageId()` returns. Repeating the call with the same ID and content makes no second message. */
  id?: string;
  /** Queues it as failed, with `failureCode` `interrupted` and optionally this `error`, until `retry`. */
  held?: boolean | string;
}

export interface UnsentRecord {
  conversation: Conversation;
  order: number;
  content: Content & Pick<Item, "from" | "timestamp"> & { id: string; upload?: Upload; change?: Change };
  /** Set if it has failed. */
  note?: string;
  failure?: Failure;
  /** The room's name, which the list shows also after this account has left. */
  topic?: string;
  /** The epoch in which its reply target holds. */
  rewindEpoch?: number;
  /** Set if a rewind has removed its reply target, so that the server would not recognise a repetition. */
  isChanged?: boolean;
}

interface Entry {
  chat: Chat;
  item: Item;
  record: UnsentRecord;
  /** Whether the server may have it from an earlier attempt. */
  isRepeated?: boolean;
  /** Set during its upload. */
  abort?: AbortController;
}

interface Host extends Context {
  readonly events: Pick<EventLog, "add">;
  changed(chat: Chat): void;
}

export class Outbox {
  #host: Host;
  /** By message ID, in queue order. */
  #entries = new Map<string, Entry>();
  /** The files that stay out of the storage, by message ID. */
  #held = new Map<string, QueuedFile>();
  #lastOrder = 0;
  /** The conversations that are sending, or waiting to retry. */
  #lanes = new Map<Chat, { timer?: ReturnType<typeof setTimeout> }>();

  constructor(host: Host) {
    this.#host = host;
  }

  get entries(): Pick<Entry, "chat" | "item" | "record">[] {
    return [...this.#entries.values()];
  }

  get isUploading(): boolean {
    return this.entries.some(({ item }) => item.state === "sending" && item.upload);
  }

  /** Call it in the records' order. */
  restore(chat: Chat, record: UnsentRecord): void {
    const { item } = this.#enqueue(chat, record, true);
    const isLate = Math.abs(Date.now() - item.timestamp) >= this.#host.settings.resendWithinMs;
    if (isLate && item.state === "sending") chat.state.fail(item, INTERRUPTED, { failureCode: "interrupted" });
  }

  /** Resolves to the entry's ID once it is in the storage. */
  async add(
    chat: Chat,
    { file, ...fields }: OutgoingContent,
    options: SendOptions & { change?: Change },
  ): Promise<string> {
    const [{ client, store, settings }, { held, change }] = [this.#host, options];
    const id = String(options.id ?? newMessageId());
    checkMessageId(id);
    if (client.state === "closed") throw closed();
    if (chat.isSystem) throw new TypeError("the system conversation is read-only");
    const queued = this.#entries.get(id);
    if (queued?.chat === chat) return id;
    if (queued) throw new RangeError(`another conversation has an unsent message with the id ${id}`);
    if (!client.account) throw new TimError("disconnected", "this device has never logged in; wait until it is online");
    if (this.#entries.size >= UNSENT_MAX) {
      throw new TimError("queueFull", `${UNSENT_MAX} messages are unsent; wait for the network, or cancel some`);
    }
    const [{ conversation, rewindEpoch, summary }, { rewinds }] = [chat, chat.state];
    const [{ text, udtype, replyTo, attachment, mentions, forwarded }, { data, extend }] = [fields, withMedia(fields)];
    const given = {
      text,
      data: data && new Uint8Array(data),
      udtype,
      extend,
      replyTo,
      attachment,
      mentions,
      addedMentions: fields.addedMentions,
      forwarded,
      burnable: fields.burnable,
    };
    const copy = file && (await copyFile(file, settings.keep === "all"));
    const upload = copy && { name: copy.name, percent: 0, size: sizeOf(copy.bytes) };
    const content = { ...given, id, from: client.account, timestamp: Date.now(), upload, change };
    const failed = held ? { note: held === true ? INTERRUPTED : held, failure: { failureCode: "interrupted" } } : {};
    const record = { conversation, rewindEpoch, topic: summary?.topic, order: ++this.#lastOrder, content, ...failed };
    if (copy && settings.keep !== "all") this.#held.set(id, copy);
    chat.storeRecord();
    await store.put([
      [this.#key(id), record],
      [Key.file(id), this.#held.has(id) ? undefined : copy],
    ]);
    const { item } = this.#enqueue(chat, record, options.id !== undefined);
    if (rewinds !== chat.state.rewinds) item.replyTo = undefined;
    this.#host.changed(chat);
    this.#pump();
    return id;
  }

  async retry(id: string): Promise<void> {
    const entry = this.#entries.get(id);
    if (entry?.item.state !== "failed") return;
    const record = { ...entry.record, order: ++this.#lastOrder, note: undefined, failure: undefined };
    await this.#host.store.put([[this.#key(id), record]]);
    if (this.#entries.get(id) !== entry) return this.#delete(id);
    this.#enqueue(entry.chat, record, true);
    this.#host.changed(entry.chat);
    this.#pump();
  }

  async cancel(id: string): Promise<void> {
    const entry = this.#entries.get(id);
    if (!entry) return;
    entry.chat.state.discard(entry.item);
    this.#host.changed(entry.chat);
    entry.abort?.abort();
    await this.#host.store.put(keysOf(id).map((key) => [key, undefined]));
  }

  /** Stores what has happened to a conversation's unsent items. */
  follow(chat: Chat): void {
    for (const [id, entry] of this.#entries) {
      const { item, record } = entry;
      if (entry.chat !== chat) continue;
      const { note, failure, replyTo } = item;
      const now = { note, rewindEpoch: chat.rewindEpoch, topic: chat.summary?.topic ?? record.topic };
      const hasLostTarget = replyTo !== record.content.replyTo;
      if (!isUnsent(item) || !chat.state.items.includes(item)) this.#delete(id);
      else if (hasLostTarget || Object.entries(now).some(([name, value]) => Reflect.get(record, name) !== value)) {
        const isChanged = hasLostTarget || record.isChanged;
        entry.record = { ...record, ...now, failure, isChanged, content: { ...record.content, replyTo } };
        this.#host.store.set(this.#key(id), entry.record);
      }
    }
  }

  /** Call it when the connection's state changes. It ends the waits before retries. */
  connectionChanged(): void {
    for (const [chat, { timer }] of this.#lanes)
      if (timer !== undefined && this.#lanes.delete(chat)) clearTimeout(timer);
    // After a new login, an upload's connection may be dead too. It resumes on a new one.
    if (this.#host.client.state !== "reconnecting") for (const { abort } of this.#entries.values()) abort?.abort();
    this.#pump();
  }

  #enqueue(chat: Chat, record: UnsentRecord, isRepeated: boolean): Entry {
    const entry = {
      chat,
      record,
      isRepeated,
      item: chat.state.queue(record.content as UnsentRecord["content"] & Item),
    };
    const { note } = record;
    if (note !== undefined) chat.state.fail(entry.item, note, record.failure ?? toFailure(new Error(note)));
    this.#lastOrder = Math.max(this.#lastOrder, record.order);
    this.#entries.delete(record.content.id);
    this.#entries.set(record.content.id, entry);
    return entry;
  }

  #key(id: string): string {
    return this.#held.has(id) ? Key.held(id) : Key.unsent(id);
  }

  #delete(id: string): void {
    this.#held.delete(id);
    this.#entries.delete(id);
    for (const key of keysOf(id)) this.#host.store.set(key, undefined);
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
        this.#host.log("debug", `sending ${item.id} is retried: ${error}`);
        const timer = setTimeout(() => this.#run(entry, failures + 1), backoffMs(BACKOFF_MS, failures));
        this.#lanes.set(chat, { timer });
        return this.#pump();
      }
      if (isQueued()) this.#fail(entry, error instanceof Error ? error : new Error(String(error)));
    }
    this.#host.changed(chat);
    this.#lanes.delete(chat);
    this.#pump();
  }

  #fail({ chat, item, record }: Entry, error: Error): void {
    const [failure, { id }] = [toFailure(error), record.content];
    chat.state.fail(item, error.message, failure);
    this.#host.log("warn", `sending ${id} failed: ${failure.failureCode}`);
    this.#host.events.add({
      type: "sendFailed",
      conversation: chat.conversation,
      id,
      failureCode: failure.failureCode,
    });
  }

  async #upload(entry: Entry, onProgress: (sent: number, total: number) => void) {
    const [{ conversation }, { id }] = [entry.chat, entry.record.content];
    const held = this.#held.get(id);
    const isWanted = () => this.#entries.has(id) && !(held && this.#host.client.state === "closed");
    entry.abort = typeof AbortController === "function" ? new AbortController() : undefined;
    const signal = entry.abort?.signal;
    try {
      const attachment = await upload(this.#host, { conversation, id, held }, { onProgress, signal, isWanted });
      if (held) held.reservation = undefined;
      return attachment;
    } catch (cause) {
      throw signal?.aborted ? new TimError("disconnected", "the upload was interrupted", { cause }) : cause;
    } finally {
      entry.abort = undefined;
    }
  }

  async #send(entry: Entry, isQueued: () => boolean): Promise<void> {
    const [{ client, store }, { chat, item, isRepeated }, login] = [this.#host, entry, this.#host.login()];
    const [{ conversation }, { id }] = [chat, entry.record.content];
    const { isChanged } = entry.record;
    entry.isRepeated = true;
    const channel: Channel = {
      upload: (_, onProgress) => this.#upload(entry, onProgress),
      uploading: ({ attachment }) => {
        item.version++;
        this.#host.changed(chat);
        // Another upload would have another ID, and so make another message.
        return (
          attachment &&
          isQueued() &&
          store.put([
            [this.#key(id), entry.record],
            [Key.grant(id), undefined],
          ])
        );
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
    const [{ client }, { id = "", replyTo: mid, text, data, extend, addedMentions }] = [this.#host, item];
    if (mid === undefined) throw new Error(TARGET_LOST);
    if (chat.rewindEpoch !== client.rewindEpoch) throw outdatedMid();
    await client.change(chat.conversation, change, mid, id, { text, data, extend, addedMentions });
    chat.state.discard(item);
  }

  async #findInHistory({ chat, item }: Entry): Promise<boolean> {
    for (let [pages, before] = [0, undefined as number | undefined]; pages < SEARCHED_PAGES_MAX; pages++) {
      const { messages, more } = await this.#host.client.historyPage(chat.conversation, { before, limit: 100 });
      const found = messages.find((message) => message.id === item.id && isOwnMessage(message, item.from));
      if (found) chat.state.add(found, item);
      if (found || !more) return found !== undefined;
      before = messages.at(-1)?.mid;
    }
    return false;
  }
}

const keysOf = (id: string) => [Key.unsent, Key.held, Key.file, Key.grant].map((key) => key(id));

/** It reads the message, because a record of 0.4.0 has nothing else. */
function toFailure(error: Error): Failure {
  const local = error.message === TARGET_LOST ? "targetLost" : error instanceof StorageError ? "fileLost" : "other";
  const [timCode] = /^TIM-[A-Z]\d{3}/.exec(error.message) ?? [];
  if (!(error instanceof TimError)) return { failureCode: timCode ?? local };
  const { kind, code, status, reason, account, retryAfterMs } = error;
  const wait = retryAfterMs && { retryAt: Date.now() + retryAfterMs };
  return { failureCode: timCode ?? reason ?? local, cause: { kind, code, status, reason, account }, ...wait };
}
