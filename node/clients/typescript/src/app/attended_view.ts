// The view of an attended room. It is an ordinary one, with an outbox and drafts of its own that stay in memory.

import { Code, TimError } from "../errors.ts";
import type { AttendedRoom } from "../extension.ts";
import type { Event } from "../model.ts";
import { Attendance } from "./attendance.ts";
import { Authors } from "./authors.ts";
import { Chat, type ChatHost } from "./chat.ts";
import type { Context } from "./context.ts";
import { Deferred } from "./deferred.ts";
import { Drafts } from "./drafts.ts";
import { MediaCache } from "./media_cache.ts";
import { Outbox } from "./outbox.ts";
import { Store } from "./store.ts";
import type { AttendedSnapshot, AttendedTimeline, TimelineSnapshot } from "./timeline.ts";
import { type TimelineHost, TimelineView } from "./timeline_view.ts";
import { Watch } from "./watch.ts";
import { WatchedReactions } from "./watched_reactions.ts";

/** Returns the parts of a view that write to no storage, and wait for the attendance as for a login. */
function partsInMemory(context: Context, attendance: Attendance, changed: () => void): ChatHost & TimelineHost {
  const store = new Store({ read: async () => [], write: async () => {} }, context.failed);
  const settings = { ...context.settings, keep: "drafts" as const, mediaCacheBytes: 0 };
  const host = { ...context, store, settings, changed, login: () => attendance.login };
  // The outbox waits only for an attendance that can still come. After the end, the server's refusal fails its messages.
  const login = () => (attendance.isWanted && !attendance.ended ? attendance.login : context.login());
  return {
    ...host,
    outbox: new Outbox({ ...host, login, events: { add: () => {} } }),
    deferred: new Deferred(host),
    drafts: new Drafts(store),
    media: new MediaCache(host, []),
    watch: new Watch(host),
    typingChanged: () => {},
    inTurn: (work) => void work(),
  };
}

export class AttendedView extends TimelineView<AttendedSnapshot> implements AttendedTimeline {
  readonly attendance: Attendance;
  #context: Context;
  #parts: TimelineHost;
  #chat: Chat;
  #authors: Authors;
  #reactions: WatchedReactions;
  /** Set from an admission until its newest page has arrived. */
  #awaitsPage = false;

  constructor(context: Context, name: string) {
    const attendance = new Attendance(context, name, {
      admitted: (room) => this.#admitted(room),
      ended: () => this.connectionChanged(),
      changed: () => this.changed(),
    });
    const parts = partsInMemory(context, attendance, () => this.#chatChanged());
    const chat = new Chat(parts, { conversation: { room: "" }, rewindEpoch: context.client.rewindEpoch }, false);
    super(parts, chat);
    this.attendance = attendance;
    this.#context = context;
    this.#parts = parts;
    this.#chat = chat;
    this.#authors = new Authors(parts, chat, () => this.changed());
    this.#reactions = new WatchedReactions(parts, chat);
  }

  override async send(...parameters: Parameters<TimelineView["send"]>): Promise<string> {
    this.#refuseGuest();
    return super.send(...parameters);
  }

  override async react(mid: number, text: string): Promise<string> {
    this.#refuseGuest();
    return super.react(mid, text);
  }

  override async revoke(mid: number): Promise<string> {
    this.#refuseGuest();
    return super.revoke(mid);
  }

  override async markRead(): Promise<void> {}

  override sendTyping(): void {
    if (!this.#isWatcher) super.sendTyping();
  }

  override refresh(): void {
    this.attendance.reopen();
  }

  /** Takes a change of the room, whether a delivery or this client's own. */
  apply([name, value]: Event): Promise<void> {
    return this.#chat.update((state) => {
      if (name === "message") state.add(value);
      else if (name === "edited") state.edit(value);
      else if (name === "revoked") state.erase(value.mid);
      else if (name === "reaction" && this.#isWatcher) this.#reactions.apply(value);
      else if (name === "reaction") state.react(value, value.account === this.#context.client.account);
    });
  }

  override connectionChanged(): void {
    super.connectionChanged();
    this.#parts.outbox.connectionChanged();
  }

  override changed(): void {
    this.#replaceOldMessages();
    if (this.#isWatcher) this.#reactions.follow();
    super.changed();
    const { attendance } = this;
    const isWanted = this.#chat.shown > 0 || this.#parts.outbox.entries.some(({ item }) => item.state === "sending");
    if (isWanted !== attendance.isWanted) {
      attendance.want(isWanted);
      if (!isWanted) void this.#chat.update((state) => state.reset());
    }
    if (attendance.room) void this.#authors.fetch(attendance.room);
  }

  protected override subscribersChanged(): void {
    super.subscribersChanged();
    this.changed();
  }

  protected override async fetchReceipts(): Promise<void> {}

  protected override compute(previous?: TimelineSnapshot): AttendedSnapshot {
    const { room, ended, error, login, isWanted } = this.attendance;
    const timeline = super.compute(previous);
    const isAwaited = isWanted && !login && !ended && !error && this.#context.login() > 0;
    const mayWrite = room?.member || (room?.audience === "writers" && !ended && this.#context.client.account);
    return {
      ...timeline,
      isLoading: timeline.isLoading || isAwaited,
      // A request that was on its way at the end has failed too.
      error: login ? timeline.error : error,
      room,
      viewers: room?.viewers ?? 0,
      ended,
      isReadOnly: !mayWrite,
      authors: this.#authors.all,
    };
  }

  get #isWatcher(): boolean {
    return !this.attendance.room?.member;
  }

  #admitted({ room }: AttendedRoom): void {
    const chat = this.#chat;
    chat.conversation.room = room;
    chat.state.stale();
    this.#awaitsPage = true;
    void chat.follow(undefined, this.#context.client.rewindEpoch);
    // Such a window has left the newest messages, or is leaving them.
    if (chat.shown === Infinity) this.showNewest();
    this.verify();
  }

  /** Verifying them would take many pages, while a node reads the newest one once for all its watchers. */
  #replaceOldMessages(): void {
    const chat = this.#chat;
    const [, unverified = 0] = chat.state.gaps.at(-1) ?? [];
    if (!this.#awaitsPage || unverified === Infinity) return;
    this.#awaitsPage = false;
    // Only now has this node shown the page's authors.
    this.#authors.outdate();
    if (!chat.messages.some(({ mid }) => mid <= unverified)) return;
    chat.state.unload(unverified);
    this.showNewest();
  }

  #chatChanged(): void {
    this.#parts.outbox.follow(this.#chat);
    this.#parts.drafts.follow(this.#chat);
    this.changed();
  }

  #refuseGuest(): void {
    if (!this.attendance.room || this.#context.client.account) return;
    throw new TimError("rejected", "TIM-P245 a guest can only watch: log in with an account", { code: Code.Forbidden });
  }
}
