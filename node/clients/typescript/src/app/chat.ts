// One conversation on this device: its timeline's state, kept in step with the storage and the server's list.

import type { Client } from "../client.ts";
import { TimError } from "../errors.ts";
import type { ConversationSummary } from "../extension.ts";
import { type Conversation, conversationId } from "../model.ts";
import { type Item, isPending, type Page, type StoredMessage, TimelineState } from "../timeline_state.ts";
import { StorageError } from "./storage.ts";
import { Key, type Store } from "./store.ts";

export const PAGE_MESSAGES = 50;

/** What the conversation's stored messages are valid for. */
export interface ChatRecord {
  conversation: Conversation;
  rewindEpoch: number;
  /** The last one that the list has shown. */
  revision?: string;
  /** Its entry in the list, if it has one. */
  summary?: ConversationSummary;
}

export interface ChatHost {
  readonly store: Store;
  readonly client: Client;
  /** The number of messages that each conversation keeps. */
  readonly messagesMax: number;
  changed(chat: Chat): void;
  failed(error: StorageError): void;
  /** Runs `work` after that of other conversations. */
  inTurn(work: () => Promise<void>): void;
}

export const chatId = (conversation: Conversation) => encodeURIComponent(conversationId(conversation));

export function toStoredMessage(item: Item): StoredMessage {
  const { key, state, position, version, note, upload, reactions, ...fields } = item;
  const { conversation, excluded, ...message } = fields as StoredMessage & { conversation?: Conversation };
  const shown = [...reactions].filter(([, { text }]) => text !== "");
  return { ...message, reactions: shown.map(([account, reaction]) => ({ account, timestampNs: "", ...reaction })) };
}

export class Chat {
  readonly id: string;
  readonly state = new TimelineState();
  /** The number of messages that a view shows, which stay loaded beyond `messagesMax`. */
  shown = 0;
  #host: ChatHost;
  #record: ChatRecord;
  /** What the list says now. `#record` follows once the messages that it invalidates are deleted. */
  #wanted: ChatRecord;
  #isRecordStored: boolean;
  #loading?: Promise<void>;
  /** The item and version of each stored `mid`. Undefined while the messages are not loaded. */
  #stored?: Map<number, { item: Item; version: number }>;
  #users = 0;
  #isReloading = false;
  #lastFetch: Promise<unknown> = Promise.resolve();

  constructor(host: ChatHost, record: ChatRecord, isStored: boolean) {
    this.id = chatId(record.conversation);
    this.#host = host;
    this.#record = this.#wanted = record;
    this.#isRecordStored = isStored;
    this.state.clearUpTo(floorOf(record));
  }

  get conversation(): Conversation {
    return this.#record.conversation;
  }

  get summary(): ConversationSummary | undefined {
    return this.#wanted.summary;
  }

  /** The epoch in which its `mid`s hold. */
  get rewindEpoch(): number {
    return this.#record.rewindEpoch;
  }

  get isLoaded(): boolean {
    return this.#stored !== undefined;
  }

  get mayHaveMessages(): boolean {
    return this.#isRecordStored || this.#users > 0 || this.isLoaded;
  }

  get messages(): Item[] {
    return this.state.items.filter((item) => !isPending(item));
  }

  /** Loads the stored messages, lets `change` work on the state, and then stores the difference. */
  async update<Result>(change: (state: TimelineState) => Result | Promise<Result>): Promise<Result> {
    this.#users++;
    try {
      this.#loading ??= this.#load();
      await this.#loading;
      const result = change(this.state);
      // What it has changed so far must be written with the other records of this tick.
      if (result instanceof Promise) this.#commit();
      return result instanceof Promise ? await result : result;
    } finally {
      this.#users--;
      if (this.isLoaded) this.#commit();
      else this.#loading = undefined;
    }
  }

  /** Merges a history page, after those that were requested earlier. */
  fetch(range: { before?: number; limit: number }, place?: (page: Page) => void): Promise<void> {
    const request = async () => {
      const page = await this.#host.client.historyPage(this.conversation, range);
      // Otherwise a view would request the same page without end.
      if (page.more && page.messages.length === 0) throw new TimError("disconnected", "the server sent an empty page");
      return { ...page, ...range };
    };
    const fetched = this.#lastFetch.then(() => this.update((state) => state.load(request(), place)));
    this.#lastFetch = fetched.catch(() => {});
    return fetched;
  }

  /** Frees the memory of the stored messages, unless they are in use. */
  unload(): void {
    if (this.#users > 0 || this.shown > 0) return;
    this.#loading = this.#stored = undefined;
    this.state.reset();
  }

  /** Takes its entry in the list, and deletes the messages that the entry or a rewind invalidates. */
  async follow(summary: ConversationSummary | undefined, rewindEpoch: number): Promise<void> {
    // A predicted preview has no revision, and neither has one from an older node.
    const revision = summary?.preview && (summary.revision ?? this.#wanted.revision);
    const next = {
      conversation: this.conversation,
      rewindEpoch,
      revision,
      summary: summary && this.#decrypted(summary),
    };
    const isSame = next.summary === this.#wanted.summary && rewindEpoch === this.#wanted.rewindEpoch;
    if (isSame && this.#wanted === this.#record) return;
    this.#wanted = next;
    const deletes = isOutdated(this.#record, next) || floorOf(next) > floorOf(this.#record);
    if (this.mayHaveMessages && isReloadable(this.#record, next)) this.#reloadSoon();
    else if (this.mayHaveMessages && deletes) await this.update(() => this.#adopt());
    else this.#adopt();
  }

  /** Puts a message that has been decrypted or edited into the preview. `listed` is the client's entry. */
  showPreview(listed: ConversationSummary): void {
    const summary = this.#decrypted(listed);
    if (!listed.encrypted || summary === this.summary || this.#wanted !== this.#record) return;
    this.#record = this.#wanted = { ...this.#record, summary };
    this.#host.store.set(Key.chat(this.id), this.#record);
  }

  /** Call it before storing anything that has a `mid`. */
  storeRecord(): void {
    if (!this.#isRecordStored) this.#host.store.set(Key.chat(this.id), this.#record);
    this.#isRecordStored = true;
  }

  #reloadSoon(): void {
    if (!this.#isReloading) this.#host.inTurn(() => this.#reload());
    this.#isReloading = true;
  }

  /** Replaces the messages with the newest page, so that a view does not go blank. If that fails, it deletes them. */
  async #reload(): Promise<void> {
    const { revision, summary } = this.#wanted;
    let isReplaced = false;
    const replace = ({ messages, more }: Page) => {
      if (more) this.state.unload((messages.at(-1)?.mid ?? 1) - 1);
      this.#record = { ...this.#record, revision, summary };
      isReplaced = true;
    };
    try {
      const hasMessages = await this.update(() => this.messages.length > 0);
      if (hasMessages) await this.fetch({ limit: PAGE_MESSAGES }, replace).catch(() => {});
    } finally {
      this.#isReloading = false;
    }
    if (isReplaced && isReloadable(this.#record, this.#wanted)) this.#reloadSoon();
    else await this.update(() => this.#adopt());
  }

  #adopt(): void {
    const [before, now] = [this.#record, this.#wanted];
    if (before.rewindEpoch !== now.rewindEpoch) this.state.rewound();
    else if (isOutdated(before, now)) this.state.reset();
    this.state.clearUpTo(floorOf(now));
    this.#record = now;
    this.#isRecordStored = false;
    this.storeRecord();
    // In the same write, so that a crash cannot leave old messages under a new record.
    if (this.isLoaded) this.#commit();
    else this.#host.changed(this);
  }

  /** The server's preview of an encrypted message is a placeholder. */
  #decrypted(summary: ConversationSummary): ConversationSummary {
    const { preview } = summary;
    if (!preview || !summary.encrypted) return summary;
    const { preview: earlier } = this.#wanted.summary ?? {};
    const message = this.isLoaded ? this.state.find(preview.mid) : earlier;
    if (!message?.encrypted || message.mid !== preview.mid || message.id !== preview.id) return summary;
    const { text, attachment, encrypted } = message;
    const next = { ...summary, preview: { ...preview, text, attachment, encrypted } };
    return JSON.stringify(next) === JSON.stringify(this.summary) ? (this.summary ?? next) : next;
  }

  async #load(): Promise<void> {
    const { store } = this.#host;
    const records = await store.read<StoredMessage>(Key.messages(this.id));
    const messages = records.flatMap(([, message]) => message ?? []).sort((one, other) => one.mid - other.mid);
    this.state.restore(messages);
    for (const [key, message] of records) if (!message || message.mid <= this.state.floor) store.set(key, undefined);
    this.#stored = new Map(this.messages.map((item) => [item.mid, { item, version: item.version }]));
    if (messages.length === records.length) return;
    this.#host.failed(new StorageError("damaged", "some stored messages were damaged; they are fetched again"));
  }

  #commit(): void {
    const [{ store, messagesMax }, prefix, stored] = [this.#host, Key.messages(this.id), this.#stored ?? new Map()];
    const excess = this.messages.at(-1 - Math.max(messagesMax, this.shown));
    if (excess) this.state.unload(excess.mid);
    const current = new Map(this.messages.filter(({ state }) => state === "sent").map((item) => [item.mid, item]));
    for (const mid of stored.keys()) {
      if (!current.has(mid) && stored.delete(mid)) store.set(prefix + mid, undefined);
    }
    for (const [mid, item] of current) {
      if (stored.get(mid)?.item === item && stored.get(mid)?.version === item.version) continue;
      this.storeRecord();
      store.set(prefix + mid, toStoredMessage(item));
      stored.set(mid, { item, version: item.version });
    }
    this.#host.changed(this);
  }
}

const floorOf = ({ summary }: ChatRecord) => Math.max(summary?.clearedMid ?? 0, summary?.expiredMid ?? 0);

const isReloadable = (before: ChatRecord, now: ChatRecord) =>
  before.rewindEpoch === now.rewindEpoch && now.summary !== undefined && isOutdated(before, now);

/** Whether any stored message may be gone from the server's history. */
function isOutdated(before: ChatRecord, now: ChatRecord): boolean {
  if (before.rewindEpoch !== now.rewindEpoch) return true;
  if (!now.summary) return before.summary !== undefined;
  // Without a preview, it has no readable message.
  if (!now.summary.preview) return !before.summary || before.summary.preview !== undefined;
  return now.revision !== before.revision;
}
