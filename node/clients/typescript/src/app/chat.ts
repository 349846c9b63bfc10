// One conversation on this device: its timeline's state, kept in step with the storage and the server's list.

import { TimError } from "../errors.ts";
import type { ConversationSummary, WireConversation } from "../extension.ts";
import type { Conversation } from "../model.ts";
import { type Item, isPending, type Page, type StoredMessage, type TimelineState } from "../timeline_state.ts";
import { ChatState } from "./chat_state.ts";
import type { Context } from "./context.ts";
import { toStoredMessage } from "./items.ts";
import { StorageError } from "./storage.ts";
import { chatId, Key } from "./store.ts";

const RELOADED_MESSAGES = 50;

/** The conversation of administrators' messages and of requests to join a room. Only this device has it. */
export const SYSTEM = { account: "tim:system" } as const;

/** What the conversation's stored messages are valid for. */
export interface ChatRecord {
  conversation: Conversation;
  rewindEpoch: number;
  /** The last one that the list has shown. */
  revision?: string;
  /** Its entry in the list, if it has one. */
  summary?: ConversationSummary;
  /** Set until the messages that this entry invalidates are replaced. */
  isUnverified?: boolean;
  /** The server's entry, without predictions, as the stored sync token covers it. Only the storage's copy has it. */
  wire?: WireConversation;
}

export interface ChatHost extends Context {
  changed(chat: Chat): void;
  /** Runs `work` after that of other conversations. */
  inTurn(work: () => Promise<void>): void;
}

export class Chat {
  readonly id: string;
  readonly state = new ChatState();
  /** The number of messages that a view shows, which stay loaded beyond `messagesMax`. */
  shown = 0;
  #host: ChatHost;
  #record: ChatRecord;
  /** What the list says now. `#record` follows once the messages that it invalidates are deleted. */
  #wanted: ChatRecord;
  /** The record as the storage has it. `#record` can be ahead while its messages are not written yet. */
  #written?: ChatRecord;
  #wire?: WireConversation;
  #loading?: Promise<void>;
  /** The item and version of each stored `mid`. Undefined while the messages are not loaded. */
  #stored?: Map<number, { item: Item; version: number }>;
  #users = 0;
  #isReloading = false;
  #lastFetch: Promise<unknown> = Promise.resolve();

  constructor(host: ChatHost, { wire, ...record }: ChatRecord, isStored: boolean) {
    this.id = chatId(record.conversation);
    this.#host = host;
    this.#record = this.#wanted = record;
    this.#written = isStored ? record : undefined;
    this.#wire = wire;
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

  get isSystem(): boolean {
    return this.conversation.account === SYSTEM.account;
  }

  get isLoaded(): boolean {
    return this.#stored !== undefined;
  }

  get mayHaveMessages(): boolean {
    return this.#written !== undefined || this.#users > 0 || this.isLoaded;
  }

  /** Whether its messages are those that its entry in the list allows. */
  get isSettled(): boolean {
    return this.#wanted === this.#record && !this.#record.isUnverified;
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
  fetch(range: { before?: number; after?: number; limit: number }, place?: (page: Page) => void): Promise<void> {
    const request = async () => {
      const page = await this.#host.client.historyPage(this.conversation, { ...range, countReactions: true });
      // Otherwise a view would request the same page without end.
      if (page.more && page.messages.length === 0) throw new TimError("disconnected", "the server sent an empty page");
      return { ...page, ...range };
    };
    const merge = async (state: TimelineState) => {
      await state.load(request(), place);
      // The storage may have had no message to place them behind.
      if (range.before === undefined && range.after === undefined) state.placeFailed();
    };
    const fetched = this.#lastFetch.then(() => this.update(merge));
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
    // A predicted preview has no revision.
    const revision = summary?.preview && (summary.revision ?? this.#wanted.revision);
    const next = { conversation: this.conversation, rewindEpoch, revision, summary: summary && this.#shown(summary) };
    const wanted = this.#wanted;
    const isSame =
      next.summary === wanted.summary && rewindEpoch === wanted.rewindEpoch && revision === wanted.revision;
    if (isSame && (this.isSettled || this.#isReloading)) return;
    this.#wanted = next;
    const deletes = isOutdated(this.#record, next) || floorOf(next) > floorOf(this.#record);
    if (this.mayHaveMessages && isReloadable(this.#record, next)) {
      // The list's token is stored now, so no later sync repeats this entry.
      this.#record = { ...this.#record, summary: next.summary, isUnverified: true };
      this.#write();
      this.#reloadSoon();
    } else if (this.mayHaveMessages && deletes) await this.update(() => this.#adopt());
    else this.#adopt();
  }

  /** Puts a message that has been decrypted or edited into the preview. `listed` is the client's entry. */
  showPreview(listed: ConversationSummary): void {
    if (!listed.encrypted || this.#wanted !== this.#record) return;
    const summary = this.#shown(listed);
    if (summary !== this.summary) this.setSummary(summary);
  }

  setSummary(summary: ConversationSummary): void {
    this.#record = this.#wanted = { ...this.#record, summary };
    this.#write();
  }

  /** Call it in the tick that stores the sync token. */
  setWire(wire?: WireConversation): void {
    if (wire === this.#wire) return;
    this.#wire = wire;
    this.#write(this.#written);
  }

  /** Call it before storing anything that has a `mid`. */
  storeRecord(): void {
    if (!this.#written) this.#write();
  }

  #write(record = this.#record): void {
    this.#written = record;
    this.#host.store.set(Key.chat(this.id), { ...record, wire: this.#wire });
  }

  #reloadSoon(): void {
    if (!this.#isReloading) this.#host.inTurn(() => this.#reload());
    this.#isReloading = true;
  }

  /** Replaces the messages from the history, so that a view does not go blank. If the server fails, it deletes them. */
  async #reload(): Promise<void> {
    let hasFailed = false;
    try {
      const oldest = await this.update((state) => {
        state.clearUpTo(floorOf(this.#record));
        if (this.messages.length === 0) this.#adopt();
        return this.messages[0]?.mid;
      });
      if (oldest && this.#host.login()) await this.#replace(oldest);
    } catch {
      hasFailed = true;
    } finally {
      this.#isReloading = false;
    }
    // The next login repeats it.
    if (!this.#host.login() || this.#record === this.#wanted) return;
    if (!hasFailed && isReloadable(this.#record, this.#wanted)) this.#reloadSoon();
    else await this.update(() => this.#adopt());
  }

  /** A changed revision keeps one page. The first one keeps all that the server still has, because it shows no change. */
  async #replace(oldest: number): Promise<void> {
    const { revision, summary } = this.#wanted;
    const [keptFrom, { rewindEpoch }] = [this.#record.revision === undefined ? oldest : Infinity, this.#record];
    let next: { before?: number } | undefined = {};
    while (next) {
      const range: { before?: number; limit: number } = { ...next, limit: RELOADED_MESSAGES };
      next = undefined;
      await this.fetch(range, ({ messages, more }) => {
        const before = messages.at(-1)?.mid ?? 1;
        if (more && before > keptFrom && before < (range.before ?? Infinity)) next = { before };
        if (next || rewindEpoch !== this.rewindEpoch) return;
        if (more) this.state.unload(before - 1);
        this.state.dropQuoted();
        this.#record = { ...this.#record, revision, summary, isUnverified: undefined };
      });
    }
  }

  #adopt(): void {
    const [before, now] = [this.#record, this.#wanted];
    if (before.rewindEpoch !== now.rewindEpoch) this.state.rewound();
    else if (isOutdated(before, now)) this.state.reset();
    this.state.clearUpTo(floorOf(now));
    this.#record = now;
    this.#write();
    // In the same write, so that a crash cannot leave old messages under a new record.
    if (this.isLoaded) this.#commit();
    else this.#host.changed(this);
  }

  /** Returns the current summary if `listed` shows the same, so that nothing is written, as after a restart. */
  #shown(listed: ConversationSummary): ConversationSummary {
    const next = this.#decrypted(listed);
    const { summary = next } = this;
    return summary === next || JSON.stringify(summary) === JSON.stringify(next) ? summary : next;
  }

  /** The server's preview of an encrypted message is a placeholder. */
  #decrypted(summary: ConversationSummary): ConversationSummary {
    const { preview } = summary;
    if (!preview || !summary.encrypted) return summary;
    const { preview: earlier } = this.#wanted.summary ?? {};
    const message = this.isLoaded ? this.state.find(preview.mid) : earlier;
    if (!message?.encrypted || message.mid !== preview.mid || message.id !== preview.id) return summary;
    const { text, attachment, encrypted } = message;
    return { ...summary, preview: { ...preview, text, attachment, encrypted } };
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
    const [{ store, settings }, prefix, stored] = [this.#host, Key.messages(this.id), this.#stored ?? new Map()];
    const excess = this.messages.at(-1 - Math.max(settings.messagesMax, this.shown));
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
  if (before.rewindEpoch !== now.rewindEpoch || before.isUnverified) return true;
  if (!now.summary) return before.summary !== undefined;
  // Without a preview, it has no readable message.
  if (!now.summary.preview) return !before.summary || before.summary.preview !== undefined;
  return now.revision !== before.revision;
}
