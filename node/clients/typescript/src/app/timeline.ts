// The view of one conversation: its newest messages, which it verifies against the server's history while subscribed.

import { backoffMs } from "../backoff.ts";
import { Code, isOutage, TimError } from "../errors.ts";
import type { HistoryMessage } from "../extension.ts";
import { asContent, type Content, type Conversation } from "../model.ts";
import { type Item, isPending, type Range } from "../timeline_state.ts";
import type { AppClient, Change } from "./app_client.ts";
import { type Chat, PAGE_MESSAGES, toStoredMessage } from "./chat.ts";
import type { Deferred } from "./deferred.ts";
import { Computed, type Observable, reuse } from "./observable.ts";
import type { Outbox, OutgoingContent } from "./outbox.ts";
import { withQueuedChanges } from "./queued_changes.ts";
import { BACKOFF_MS } from "./retry.ts";
import { Key, type Store } from "./store.ts";

const TYPING_MS = 5000;
/** Larger rooms send no `read` events, and their receipts take several pages. */
const SMALL_ROOM_MEMBERS_MAX = 100;

export interface TimelineItem extends Partial<Omit<HistoryMessage, "conversation" | "excluded">> {
  /** For React. It stays the same when an unsent message is stored. */
  key: string;
  /** `growing` is a streamed message that is not stored yet. */
  state: "sending" | "failed" | "sent" | "erased" | "growing";
  id: string;
  /** 0 until it is stored. */
  mid: number;
  from: string;
  timestamp: number;
  reactions: HistoryMessage["reactions"];
  /** Why it has failed. */
  error?: string;
  /** The file of an unsent message. */
  upload?: { name: string; percent: number };
  /** Set if this is no message, but an unsent change of the message `replyTo`. A timeline lists it once it has failed. */
  change?: Change;
}

export interface TimelineSnapshot {
  /** Oldest first. */
  items: readonly TimelineItem[];
  /** Whether `loadOlder` may find more. */
  hasOlder: boolean;
  /** Whether the server has confirmed the items since the latest login. Until then, they are from the storage. */
  isCurrent: boolean;
  /** Why the items could not be loaded. */
  error?: Error;
  draft: string;
  /** The accounts that are typing. */
  typing: readonly string[];
  /** The newest `mid` that each member has read. Above 100 members, it is as of the first subscription or `refresh`. */
  receipts: Readonly<Record<string, number>>;
}

export interface Timeline extends Observable<TimelineSnapshot> {
  readonly conversation: Conversation;
  /** Resolves to the message's ID once it is in the storage. From then on, its item shows the progress. */
  send(content: string | OutgoingContent): Promise<string>;
  /** Like the next two, it is queued as a message is, and the item shows its effect at once. */
  edit(mid: number, content: string | Pick<Content, "text" | "data" | "extend">): Promise<string>;
  /** An empty text removes this account's reaction. */
  react(mid: number, text: string): Promise<string>;
  revoke(mid: number): Promise<string>;
  /** Queues a failed item again. */
  retry(id: string): Promise<void>;
  /** Deletes an unsent item. One that has reached the server still appears. */
  cancel(id: string): Promise<void>;
  /** Shows 50 more messages: those in the storage at once, and the others when online. */
  loadOlder(): void;
  /** Fetches the items and receipts again, for example after this device has received its encryption keys. */
  refresh(): void;
  /** Marks the newest item as read. The server learns of it once there is a connection, also after a restart. */
  markRead(): Promise<void>;
  setDraft(text: string): void;
}

export interface TimelineHost {
  readonly store: Store;
  readonly client: AppClient;
  readonly outbox: Outbox;
  readonly deferred: Deferred;
  readonly messagesMax: number;
  readonly receiptsOnDemand: boolean;
  /** The number of logins so far, or 0 while offline. */
  login(): number;
}

const converted = new WeakMap<Item, { version: number; item: TimelineItem }>();

/** Returns the same object until the item changes. */
export function toTimelineItem(source: Item): TimelineItem {
  const { key, state, version, note: error, upload } = source;
  const known = converted.get(source);
  if (known?.version === version) return known.item;
  const fields = { key, state, error, upload: upload && { name: upload.name, percent: upload.percent } };
  const item = { ...toStoredMessage(source), ...fields } as TimelineItem;
  converted.set(source, { version, item });
  return item;
}

export class TimelineView implements Timeline {
  #host: TimelineHost;
  #chat: Chat;
  #snapshot = new Computed<TimelineSnapshot>(
    (previous) => this.#compute(previous),
    () => this.#subscribersChanged(),
  );
  readonly getSnapshot = this.#snapshot.getSnapshot;
  readonly subscribe = this.#snapshot.subscribe;
  #draft?: string;
  #typing = new Map<string, ReturnType<typeof setTimeout>>();
  #receipts: Record<string, number> = {};
  #hasReceipts = false;
  /** Whether the next fetch of receipts covers a room of any size. */
  #wantsAllReceipts: boolean;
  /** The newest message that the window has grown for. */
  #newest = Infinity;
  #rewinds: number;
  #error?: Error;
  /** Whether the account could read the conversation when that was last checked. */
  #isMember = false;
  #isFetching = false;
  #failures = 0;
  #retry?: ReturnType<typeof setTimeout>;

  constructor(host: TimelineHost, chat: Chat) {
    this.#host = host;
    this.#chat = chat;
    this.#rewinds = chat.state.rewinds;
    this.#wantsAllReceipts = !host.receiptsOnDemand;
  }

  get conversation(): Conversation {
    return this.#chat.conversation;
  }

  send(content: string | OutgoingContent): Promise<string> {
    return this.#host.outbox.add(this.#chat, typeof content === "string" ? { text: content } : content);
  }

  edit(mid: number, content: string | Content): Promise<string> {
    const { text, data, extend } = asContent(content);
    return this.#change("edit", mid, { text, data, extend });
  }

  react(mid: number, text: string): Promise<string> {
    return this.#change("reaction", mid, { text });
  }

  revoke(mid: number): Promise<string> {
    return this.#change("revocation", mid, {});
  }

  retry(id: string): Promise<void> {
    return this.#host.outbox.retry(id);
  }

  cancel(id: string): Promise<void> {
    return this.#host.outbox.cancel(id);
  }

  loadOlder(): void {
    if (this.#chat.shown === 0) return;
    this.#chat.shown = Math.min(this.#chat.shown, this.#chat.messages.length) + PAGE_MESSAGES;
    this.#error = undefined;
    this.changed();
  }

  refresh(): void {
    this.#wantsAllReceipts = true;
    this.verify();
  }

  /** Compares the items with the server's history again. */
  verify(): void {
    this.#chat.state.stale();
    this.#hasReceipts = false;
    this.connectionChanged();
  }

  async markRead(): Promise<void> {
    const mid = this.#chat.messages.filter(({ state }) => state === "sent").at(-1)?.mid;
    const { readMid = 0, unread = 0 } = this.#chat.summary ?? {};
    if (mid && (mid > readMid || unread > 0)) await this.#host.deferred.markRead(this.#chat, mid);
  }

  setDraft(text: string): void {
    this.#draft = text;
    this.#host.store.set(Key.draft(this.#chat.id), text || undefined);
    this.#snapshot.changed();
  }

  setTyping(account: string, isTyping: boolean): void {
    clearTimeout(this.#typing.get(account));
    if (isTyping)
      this.#typing.set(
        account,
        setTimeout(() => this.setTyping(account, false), TYPING_MS),
      );
    else this.#typing.delete(account);
    this.#snapshot.changed();
  }

  setReceipt(account: string, mid: number): void {
    if (mid > (this.#receipts[account] ?? 0)) this.#receipts = { ...this.#receipts, [account]: mid };
    this.#snapshot.changed();
  }

  connectionChanged(): void {
    for (const account of this.#typing.keys()) this.setTyping(account, false);
    clearTimeout(this.#retry);
    this.#error = undefined;
    this.changed();
  }

  /** Call it after each change of the conversation. */
  changed(): void {
    const chat = this.#chat;
    if (this.#rewinds !== chat.state.rewinds) {
      [this.#rewinds, this.#receipts, this.#hasReceipts, this.#error] = [chat.state.rewinds, {}, false, undefined];
      this.#wantsAllReceipts ||= !this.#host.receiptsOnDemand;
    }
    const isMember = chat.summary?.invited === false;
    if (isMember && !this.#isMember) this.#error = undefined;
    this.#isMember = isMember;
    if (chat.shown > 0 && chat.isLoaded) {
      // New messages do not push out those that the user may be reading.
      const { messages } = chat;
      const added = messages.filter(({ mid }) => mid > this.#newest).length;
      chat.shown = Math.max(chat.shown, Math.min(chat.shown + added, messages.length, this.#host.messagesMax));
      this.#newest = messages.at(-1)?.mid ?? Infinity;
    }
    this.#snapshot.changed();
    void this.#fetch();
  }

  async #change(change: Change, mid: number, content: Content): Promise<string> {
    if (!(Number.isSafeInteger(mid) && mid > 0)) throw new RangeError(`mid must be that of a sent item; got ${mid}`);
    return this.#host.outbox.add(this.#chat, { ...content, replyTo: mid }, change);
  }

  #subscribersChanged(): void {
    const { hasSubscribers } = this.#snapshot;
    if (hasSubscribers === this.#chat.shown > 0) return;
    [this.#chat.shown, this.#newest, this.#error] = [hasSubscribers ? PAGE_MESSAGES : 0, Infinity, undefined];
    this.#wantsAllReceipts ||= !this.#host.receiptsOnDemand;
    if (hasSubscribers) this.#open().catch((error) => this.#failed(error));
    else this.#snapshot.changed();
  }

  async #open(): Promise<void> {
    if (this.#draft === undefined) {
      const [[, draft = ""] = []] = await this.#host.store.read<string>(Key.draft(this.#chat.id));
      this.#draft ??= draft;
    }
    await this.#chat.update(() => {});
  }

  /** The lowest `mid` that the view shows. */
  #start(): number {
    const { shown, messages } = this.#chat;
    return messages.at(-(shown || PAGE_MESSAGES))?.mid ?? 0;
  }

  /** The newest gap among the shown messages. */
  #gap(): Range | undefined {
    const gap = this.#chat.state.gaps.at(-1);
    return gap && gap[1] >= this.#start() ? gap : undefined;
  }

  async #fetch(): Promise<void> {
    const chat = this.#chat;
    if (this.#isFetching || this.#error || chat.shown === 0 || !chat.isLoaded || !this.#host.login()) return;
    if (!this.#hasReceipts) void this.#fetchReceipts();
    const [, high] = this.#gap() ?? [];
    if (high === undefined) return;
    this.#isFetching = true;
    try {
      await chat.fetch({ before: high < Infinity ? high + 1 : undefined, limit: PAGE_MESSAGES });
      this.#failures = 0;
    } catch (error) {
      this.#failed(error as Error);
    }
    this.#isFetching = false;
    this.changed();
  }

  /** The timeline works without them, and the next login fetches them again. */
  async #fetchReceipts(): Promise<void> {
    const [{ client }, { rewinds }, wantsAll] = [this.#host, this.#chat.state, this.#wantsAllReceipts];
    if (!wantsAll && (this.#chat.summary?.members ?? 0) > SMALL_ROOM_MEMBERS_MAX) return;
    [this.#hasReceipts, this.#wantsAllReceipts] = [true, false];
    const show = (account: string, mid: number) =>
      rewinds === this.#chat.state.rewinds && this.setReceipt(account, mid);
    try {
      if (wantsAll) {
        for (const [account, mid] of await client.receipts(this.conversation)) show(account, mid);
      } else {
        const page = await client.firstReceipts(this.conversation, SMALL_ROOM_MEMBERS_MAX);
        for (const { account, mid } of page.receipts ?? []) show(account, mid);
      }
    } catch {
      this.#wantsAllReceipts ||= wantsAll;
    }
  }

  #failed(error: Error): void {
    this.#error = error;
    this.#snapshot.changed();
    // This account is no member of the room.
    if (error instanceof TimError && error.code === Code.Forbidden) {
      this.#chat.update((state) => state.reset()).catch(() => {});
    }
    const isFinal =
      error instanceof TimError && !isOutage(error) && error.reason !== "rewind" && error.kind !== "queueFull";
    if (isFinal || this.#host.client.state === "closed") return;
    clearTimeout(this.#retry);
    this.#retry = setTimeout(
      () => {
        this.#error = undefined;
        if (this.#chat.shown > 0) this.#open().catch((next) => this.#failed(next));
      },
      backoffMs(BACKOFF_MS, this.#failures++),
    );
  }

  #compute(previous?: TimelineSnapshot): TimelineSnapshot {
    const [{ state, messages }, start] = [this.#chat, this.#start()];
    const items = state.items.filter((item) => isPending(item) || item.mid >= start).map(toTimelineItem);
    const lowest = Math.min(messages[0]?.mid ?? Infinity, state.gaps[0]?.[0] ?? Infinity);
    return {
      items: reuse(previous?.items, withQueuedChanges(items)),
      hasOlder: lowest < (start || (messages[0]?.mid ?? Infinity)),
      isCurrent: this.#host.login() > 0 && !this.#gap(),
      error: this.#error,
      draft: this.#draft ?? "",
      typing: reuse(previous?.typing, [...this.#typing.keys()]),
      receipts: this.#receipts,
    };
  }
}
