// The view of one conversation: a window of its messages, which it verifies against the server's history while subscribed.

import type { DownloadOptions } from "../attachments.ts";
import { backoffMs } from "../backoff.ts";
import { Code, isOutage, outdatedMid, TimError } from "../errors.ts";
import type { Preferences, ReactionPage } from "../extension.ts";
import type { ForwardOptions } from "../forward.ts";
import type { StreamOptions } from "../message_writer.ts";
import type { Content, Conversation, Message } from "../model.ts";
import type { Change } from "./app_client.ts";
import type { Chat } from "./chat.ts";
import type { Context } from "./context.ts";
import type { Deferred } from "./deferred.ts";
import type { Drafts, DraftTargets } from "./drafts.ts";
import { type TimelineItem, toTimelineItem } from "./items.ts";
import type { MediaCache } from "./media_cache.ts";
import { Computed, reuse } from "./observable.ts";
import type { Outbox, OutgoingContent, SendOptions } from "./outbox.ts";
import { withQueuedChanges } from "./queued_changes.ts";
import { References } from "./references.ts";
import { BACKOFF_MS } from "./retry.ts";
import { readSystemMessages } from "./system.ts";
import type { Timeline, TimelineSnapshot } from "./timeline.ts";
import type { Watch } from "./watch.ts";
import { Window } from "./window.ts";

const TYPING_MS = 5000;
/** The reactions of this period share one request for their message's counts. */
const RECOUNT_MS = 2000;
/** Larger rooms send no `read` events, and their receipts take several pages. */
const SMALL_ROOM_MEMBERS_MAX = 100;

export interface TimelineHost extends Context {
  readonly outbox: Outbox;
  readonly deferred: Deferred;
  readonly drafts: Drafts;
  readonly media: MediaCache;
  readonly watch: Watch;
  typingChanged(view: TimelineView): void;
}

function checkMid(mid: number, min = 1): void {
  if (!(Number.isSafeInteger(mid) && mid >= min)) throw new RangeError(`mid must be that of a sent item; got ${mid}`);
}

/** `Shown` is what `compute` returns, which a subclass may extend. */
export class TimelineView<Shown extends TimelineSnapshot = TimelineSnapshot> implements Timeline {
  #host: TimelineHost;
  #chat: Chat;
  #snapshot = new Computed<TimelineSnapshot>(
    (previous) => this.compute(previous),
    () => this.subscribersChanged(),
  );
  readonly getSnapshot = this.#snapshot.getSnapshot as () => Shown;
  readonly subscribe = this.#snapshot.subscribe;
  #window: Window;
  #references: References;
  #typing = new Map<string, ReturnType<typeof setTimeout>>();
  #receipts: Record<string, number> = {};
  #hasReceipts = false;
  /** Whether the next fetch of receipts covers a room of any size. */
  #wantsAllReceipts: boolean;
  #rewinds: number;
  #error?: Error;
  /** Whether the account could read the conversation when that was last checked. */
  #isMember = false;
  #isFetching = false;
  #failures = 0;
  #retry?: ReturnType<typeof setTimeout>;
  #recount?: ReturnType<typeof setTimeout>;

  constructor(host: TimelineHost, chat: Chat) {
    this.#host = host;
    this.#chat = chat;
    this.#window = new Window(host, chat);
    this.#references = new References(host, chat, () => this.#snapshot.changed());
    this.#rewinds = chat.state.rewinds;
    this.#wantsAllReceipts = !host.settings.receiptsOnDemand;
  }

  get conversation(): Conversation {
    return this.#chat.conversation;
  }

  get typing(): string[] {
    return [...this.#typing.keys()];
  }

  send(content: string | OutgoingContent, { id, held }: SendOptions = {}): Promise<string> {
    return this.#host.outbox.add(this.#chat, typeof content === "string" ? { text: content } : content, { id, held });
  }

  async edit(mid: number, content: string | Content): Promise<string> {
    checkMid(mid);
    if (this.#current(mid)?.backend) throw new TypeError("a message of the backend cannot be edited");
    const isText = typeof content === "string";
    // Without a wait, the edit keeps its place among the caller's other changes.
    const { data, extend, addedMentions } = isText ? (this.#current(mid) ?? (await this.#original(mid))) : content;
    return this.#change("edit", mid, { text: isText ? content : content.text, data, extend, addedMentions });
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
    this.#window.showOlder();
    this.#error = undefined;
    this.changed();
  }

  async showAround(mid: number): Promise<void> {
    checkMid(mid, 0);
    await this.#move(mid);
  }

  async loadNewer(): Promise<void> {
    if (this.#window.hasNewer && !this.#window.isMoving) await this.#move();
  }

  showNewest(count?: number): void {
    if (count !== undefined && !(Number.isInteger(count) && count > 0))
      throw new RangeError("count must be at least 1");
    this.#window.showNewest(count);
    this.#error = undefined;
    this.changed();
  }

  lookUp(mid: number): TimelineItem | null | undefined {
    return this.#references.lookUp(mid);
  }

  loadPins(): Promise<void> {
    return this.#references.loadPins();
  }

  pinsChanged(): void {
    this.#references.pinsChanged();
    this.changed();
  }

  sendTyping(): void {
    this.#host.client.sendTyping(this.conversation);
  }

  download(mid: number, options?: DownloadOptions): Promise<Uint8Array<ArrayBuffer>> {
    return this.#host.media.download(this.#chat, mid, options);
  }

  async pin(mid: number, pinned = true): Promise<void> {
    await this.#client.ifOnline(() => this.#client.pinMessage(this.conversation, mid, pinned));
    await this.loadPins();
  }

  forward(mid: number, to: Conversation, options?: ForwardOptions): Promise<Message> {
    return this.#client.ifOnline(() => this.#client.forward(this.conversation, mid, to, options));
  }

  reactionPage(mid: number, token?: string): Promise<ReactionPage> {
    return this.#client.ifOnline(() => this.#client.reactionPage(this.conversation, mid, token));
  }

  burn(mid: number): Promise<void> {
    return this.#client.andSync(() => this.#client.burn(this.conversation, mid));
  }

  hide(): Promise<void> {
    return this.#client.andSync(() => this.#client.hide(this.conversation));
  }

  clearHistory(): Promise<void> {
    return this.#client.andSync(() => this.#client.clearHistory(this.conversation));
  }

  setPreferences(preferences: Preferences): Promise<void> {
    return this.#client.ifOnline(() => this.#client.setPreferences(this.conversation, preferences));
  }

  markUnread(): Promise<void> {
    return this.#client.ifOnline(async () => {
      // A read position that arrived later would clear the mark.
      await this.#host.deferred.readSent(this.#chat);
      await this.#client.setPreferences(this.conversation, { markedUnread: true });
    });
  }

  streamMessage(pieces: AsyncIterable<string> | Iterable<string>, options?: StreamOptions) {
    return this.#client.ifOnline(() => this.#client.streamMessage(this.conversation, pieces, options));
  }

  stopStream({ from, id }: Pick<TimelineItem, "from" | "id">): Promise<void> {
    return this.#client.ifOnline(() => this.#client.stopStream({ conversation: this.conversation, from, id }));
  }

  refresh(): void {
    this.#wantsAllReceipts = true;
    this.verify();
  }

  /** Compares the items with the server's history again. */
  verify(): void {
    this.#chat.state.stale();
    this.#hasReceipts = false;
    this.#references.pinsChanged();
    this.connectionChanged();
  }

  async markRead(upTo?: number): Promise<void> {
    const chat = this.#chat;
    // As an event handler, it gets the event.
    const given = typeof upTo === "number" ? upTo : undefined;
    checkMid(given ?? 0, 0);
    if (chat.isSystem) {
      await chat.update(() => readSystemMessages(chat, given ?? Infinity));
      return this.#host.store.flush();
    }
    const mid = given ?? this.#endOfItems;
    const { readMid = 0, unread = 0, markedUnread } = chat.summary ?? {};
    if (markedUnread || (mid && (mid > readMid || unread > 0))) await this.#host.deferred.markRead(chat, mid);
  }

  setDraft(text: string, targets?: DraftTargets): void {
    this.#host.drafts.set(this.#chat, text, targets);
    this.#snapshot.changed();
    this.#snapshot.notify();
  }

  setTyping(account: string, isTyping: boolean): void {
    if (!isTyping && !this.#typing.has(account)) return;
    this.#host.typingChanged(this);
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

  /** Fetches the receipts again, because the server has withheld the room's `read` events. */
  missedReceipts(): void {
    if ((this.#chat.summary?.members ?? 0) > SMALL_ROOM_MEMBERS_MAX) return;
    this.#hasReceipts = false;
    const { watch } = this.#host;
    // The app may show another room by then.
    void watch.settled.then(() => {
      if (watch.room === this.conversation.room) void this.#fetch();
    });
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
      this.#wantsAllReceipts ||= !this.#host.settings.receiptsOnDemand;
      this.#references.clear();
      if (this.#window.hasNewer || this.#window.isMoving) this.#window.showNewest();
    }
    const isMember = chat.summary?.invited === false;
    // The server refuses both history and receipts until this account has joined.
    if (isMember && !this.#isMember && this.#error) [this.#error, this.#hasReceipts] = [undefined, false];
    this.#isMember = isMember;
    if (chat.shown > 0) {
      if (chat.isLoaded) this.#window.follow();
      chat.shown = this.#window.needed;
      this.#references.fetch();
      if (chat.state.outdatedCounts.size > 0) this.#recount ??= setTimeout(() => this.#fetchCounts(), RECOUNT_MS);
    }
    this.#snapshot.changed();
    void this.#fetch();
  }

  /** The read position that covers the items. That of an edit also covers all earlier messages, so it needs the newest. */
  get #endOfItems(): number {
    const mids = this.#window.items.filter(({ state }) => state === "sent").map(({ mid }) => mid);
    const unseen = (!this.#window.hasNewer && this.#chat.summary?.unseenMentions) || [];
    return Math.max(mids.at(-1) ?? 0, ...unseen.map(({ mid, readMid }) => (mids.includes(mid) ? readMid : 0)));
  }

  get #client() {
    return this.#host.client;
  }

  async #change(change: Change, mid: number, content: Content): Promise<string> {
    checkMid(mid);
    return this.#host.outbox.add(this.#chat, { ...content, replyTo: mid }, { change });
  }

  /** Returns a loaded message, with its queued edits. */
  #current(mid: number): TimelineItem | undefined {
    const { state } = this.#chat;
    const items = [state.lookUp(mid) ?? [], state.items.filter((item) => item.mid === 0)].flat();
    return withQueuedChanges(items.map(toTimelineItem)).find((item) => item.mid === mid);
  }

  async #original(mid: number): Promise<Content> {
    const { rewinds } = this.#chat.state;
    const stored = await this.#chat.update(() => this.#current(mid));
    const message = stored ?? (this.#host.login() && (await this.#client.fetchMessage(this.conversation, mid)));
    if (rewinds !== this.#chat.state.rewinds) throw outdatedMid();
    return message || {};
  }

  async #move(mid?: number): Promise<void> {
    const moved = this.#window.move(mid);
    this.#error = undefined;
    this.changed();
    await moved.finally(() => this.changed());
  }

  protected subscribersChanged(): void {
    const { hasSubscribers } = this.#snapshot;
    if (hasSubscribers === this.#chat.shown > 0) return;
    [this.#chat.shown, this.#error] = [hasSubscribers ? this.#window.needed : 0, undefined];
    this.#wantsAllReceipts ||= !this.#host.settings.receiptsOnDemand;
    if (hasSubscribers) this.#open().catch((error) => this.#failed(error));
    else {
      this.#window.showNewest();
      this.#references.clear();
      this.#snapshot.changed();
    }
  }

  #open(): Promise<void> {
    return this.#chat.update(() => {});
  }

  async #fetch(): Promise<void> {
    const chat = this.#chat;
    if (this.#isFetching || this.#error || chat.shown === 0 || !chat.isLoaded || !this.#host.login()) return;
    if (!this.#hasReceipts && !chat.isSystem) void this.fetchReceipts();
    const high = this.#window.isMoving ? undefined : this.#window.unverified;
    if (high === undefined) return;
    this.#isFetching = true;
    try {
      await chat.fetch({ before: high < Infinity ? high + 1 : undefined, limit: this.#host.settings.pageMessages });
      this.#failures = 0;
    } catch (error) {
      this.#failed(error as Error);
    }
    this.#isFetching = false;
    this.changed();
  }

  /** Fetches the message whose counts have been outdated the longest. If that fails, the timeline is verified again. */
  async #fetchCounts(): Promise<void> {
    const { state } = this.#chat;
    const [mid = 0] = state.outdatedCounts;
    state.outdatedCounts.delete(mid);
    // The next login verifies all items.
    if (state.find(mid) && this.#host.login()) {
      await this.#chat.fetch({ before: mid + 1, limit: 1 }).catch(() => state.stale(mid - 1));
    }
    this.#recount = undefined;
    this.changed();
  }

  /** The timeline works without them, and the next login fetches them again. */
  protected async fetchReceipts(): Promise<void> {
    const [{ client }, { rewinds }, wantsAll] = [this.#host, this.#chat.state, this.#wantsAllReceipts];
    if (!wantsAll && (this.#chat.summary?.members ?? 0) > SMALL_ROOM_MEMBERS_MAX) return;
    [this.#hasReceipts, this.#wantsAllReceipts] = [true, false];
    const show = (account: string, mid: number) =>
      rewinds === this.#chat.state.rewinds && this.setReceipt(account, mid);
    try {
      // A position that moved between the response and the `watch` would be lost.
      if (this.conversation.room) await this.#host.watch.settled;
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

  protected compute(previous?: TimelineSnapshot): TimelineSnapshot {
    const [chat, window, isOnline] = [this.#chat, this.#window, this.#host.login() > 0];
    const [draft, isVerified] = [this.#host.drafts.get(chat), window.unverified === undefined && !window.isMoving];
    return {
      items: reuse(previous?.items, withQueuedChanges(window.items.map(toTimelineItem))),
      hasOlder: window.hasOlder,
      hasNewer: window.hasNewer,
      isLoading: window.isMoving || (!this.#error && (!chat.isLoaded || (isOnline && !isVerified))),
      isCurrent: isOnline && isVerified && chat.isLoaded,
      error: this.#error,
      draft: draft?.text ?? "",
      draftReplyTo: draft?.replyTo,
      draftEdit: draft?.edit,
      pins: reuse(previous?.pins, this.#references.pins),
      quotes: reuse(previous?.quotes, this.#references.quotes),
      rewinds: chat.state.rewinds,
      typing: reuse(previous?.typing, this.typing),
      receipts: this.#receipts,
    };
  }
}
