// A conversation's timeline, with what only the page knows of it: joins and leaves, and the reading position. No DOM.

import { isLocal, isPrivate, keyOf } from "../conversations/summaries.js";
import { isOwnMessage } from "@timcluster/client";

/** @import { Chat } from "../chat.js" */
/** @import { Timeline, TimelineItem, TimelineSnapshot } from "@timcluster/client/app" */

/**
 * `queued`: its edit or deletion is not confirmed yet, or a private message is not delivered.
 * `unsaved`: a reload would lose it, or a change to it.
 * @typedef {TimelineItem & {queued?: boolean, unsaved?: boolean}} Item
 */
/** @typedef {{key: string, state: "joined" | "left", from: string, after: number}} Marker It follows the `mid` `after`. */
/**
 * The part of a timeline that a private contact has too.
 * @typedef {Pick<Timeline, "conversation" | "getSnapshot" | "subscribe" | "setDraft" | "sendTyping" | "send" | "retry"
 *   | "cancel" | "edit" | "react" | "revoke" | "markRead" | "lookUp" | "loadOlder" | "loadNewer" | "showAround"
 *   | "showNewest">} Source
 */

/** The only `odType` that the page shows. */
export const CHAT_MESSAGE = 1;
export const PAGE_MESSAGES = 30;
/** Larger rooms do not report every join and leave to their members. */
const FOLLOWED_MEMBERS_MAX = 1000;
const MARKERS_MAX = 200;
/** A stream can have 100 pieces a second, and an account 100 streams. */
const GROWING_REDRAW_MS = 100;

let markerCount = 0;

/** A keystroke changes only the draft, which is on the screen already. @type {(one: TimelineSnapshot, other?: TimelineSnapshot) => boolean} */
const looksSame = (one, other) =>
  Object.entries(one).every(([name, value]) => name.startsWith("draft") || Reflect.get(other ?? {}, name) === value);

/** @param {number} rewinds */
const nothingSeen = (rewinds) => ({ rewinds, mid: 0, mentions: /** @type {Set<number>} */ (new Set()) });

export class Thread {
  /** A room's members, if it is small enough to follow them. @type {readonly string[] | undefined} */
  members;
  /** The first message in view and its distance from the top, unless the end is in view. @type {{mid: number, offset: number, rewinds: number} | undefined} */
  position;
  /** The `mid`s of the long messages that the user has expanded. @type {Set<number>} */
  expanded = new Set();
  #seen = nothingSeen(0);
  /** @type {Marker[]} */
  #markers = [];
  /** @type {(() => void) | undefined} */
  #unfollowMembers;
  #chat;

  /** @param {Chat} chat @param {Source} timeline */
  constructor(chat, timeline) {
    this.#chat = chat;
    this.timeline = timeline;
  }

  get snapshot() {
    return this.timeline.getSnapshot();
  }

  /** Requests to join are shown in their room's details instead. @returns {Item[]} */
  get items() {
    return this.snapshot.items.filter(({ joinRequest }) => !joinRequest);
  }

  get rewinds() {
    return this.snapshot.rewinds;
  }

  /** What has been in view. It outlasts a view, because an earlier mention can hold back the server's position. */
  get seen() {
    if (this.#seen.rewinds !== this.rewinds) this.#seen = nothingSeen(this.rewinds);
    return this.#seen;
  }

  /** The last `mid` among the items. */
  get newest() {
    return this.snapshot.items.findLast(({ mid }) => mid > 0)?.mid ?? 0;
  }

  /** The items, with the joins and leaves between them. @returns {(Item | Marker)[]} */
  get rows() {
    const [{ items, newest }, { hasOlder, hasNewer }] = [this, this.snapshot];
    const first = hasOlder ? (items.find(({ mid }) => mid > 0)?.mid ?? Infinity) : 0;
    const markers = this.#markers.filter(({ after }) => after >= first && (!hasNewer || after <= newest));
    const [changing, unsaved] = [this.#changing, this.#unsaved];
    const rows = items.flatMap((item) => {
      const mid = item.state === "failed" ? 0 : item.mid || Infinity;
      // The server's history omits a deleted message, so other devices and a reload would show no placeholder.
      if (item.state === "erased" && !changing.has(mid) && !isPrivate(this.timeline.conversation)) return [];
      const shown = changing.has(mid) ? { ...item, editedAt: undefined, queued: true } : item;
      return [
        ...markers.splice(0, markers.findLastIndex(({ after }) => after < mid) + 1),
        unsaved.has(item.key) || unsaved.has(mid) ? { ...shown, unsaved: true } : shown,
      ];
    });
    return [...rows, ...markers];
  }

  /** Keeps the messages loaded and the page drawn, until the returned function is called. */
  open() {
    /** @type {TimelineSnapshot | undefined} */
    let drawn;
    let pause = 0;
    const redraw = () => {
      pause = 0;
      if (looksSame(this.snapshot, drawn)) return;
      drawn = this.snapshot;
      this.#chat.changed();
      if (drawn.items.some(({ state }) => state === "growing")) pause = setTimeout(redraw, GROWING_REDRAW_MS);
    };
    const unsubscribe = this.timeline.subscribe(() => pause || redraw());
    // The conversation works without them.
    this.#loadExtras().catch(() => {});
    return () => {
      clearTimeout(pause);
      unsubscribe();
    };
  }

  /** Resolves once the timeline has its items, and fails if it cannot get them. @returns {Promise<void>} */
  loaded() {
    return new Promise((resolve, reject) => {
      const check = () => {
        const { isLoading, error } = this.snapshot;
        if (isLoading) return;
        unsubscribe();
        if (error) reject(error);
        else resolve();
      };
      const unsubscribe = this.timeline.subscribe(check);
      check();
    });
  }

  /**
   * Returns the first of the `unread` newest messages from others, up to `upTo`. It may not be loaded yet if fewer are.
   * @param {{readMid: number, unread: number}} summary
   * @param {number} upTo
   */
  firstUnread({ readMid, unread }, upTo) {
    const sent = this.items.filter(({ state }) => state === "sent");
    const all = sent.filter((item) => !isOwnMessage(item, this.#chat.me) && !item.silent && item.mid > readMid);
    const counted = all.filter(({ mid }) => mid <= upTo);
    const isLoaded = counted.length >= unread || !this.snapshot.hasOlder || (sent[0]?.mid ?? Infinity) <= readMid;
    return { mid: all[Math.max(0, counted.length - unread)]?.mid, isLoaded };
  }

  /** Shows who has joined or left since the last call. @param {readonly string[] | undefined} members */
  setMembers(members) {
    const [before, now] = [new Set(this.members ?? members), new Set(members)];
    this.members = members;
    const after = Math.max(this.newest, this.#chat.summary(this.timeline.conversation).preview?.mid ?? 0);
    for (const from of new Set([...before, ...now])) {
      if (before.has(from) && now.has(from)) continue;
      this.#markers.push({ key: `marker ${markerCount++}`, from, state: now.has(from) ? "joined" : "left", after });
    }
    this.#markers = members ? this.#markers.slice(-MARKERS_MAX) : [];
  }

  /** Call it when the conversation is gone. */
  discard() {
    this.#unfollowMembers?.();
    this.timeline.setDraft("");
  }

  /** The `mid`s with a queued edit or deletion, which the timeline shows as done. */
  get #changing() {
    const key = keyOf(this.timeline.conversation);
    const unsent = this.#chat.messenger.unsent.getSnapshot().filter(({ conversation }) => keyOf(conversation) === key);
    const changes = unsent.filter(({ item }) => item.state === "sending" && item.change && item.change !== "reaction");
    return new Set(changes.map(({ item }) => item.replyTo));
  }

  /** The keys of the items that a reload would lose, and the `mid`s that show such a change as done. */
  get #unsaved() {
    const key = keyOf(this.timeline.conversation);
    const own = this.#chat.unsaved.filter(({ conversation }) => keyOf(conversation) === key);
    return new Set(own.map(({ item }) => (item.change && item.state === "sending" ? item.replyTo : item.key)));
  }

  async #loadExtras() {
    const [chat, { conversation }] = [this.#chat, this.timeline];
    if (isLocal(conversation.account)) return;
    if (conversation.account !== undefined) chat.people.refresh(conversation.account);
    else this.#followMembers(conversation.room);
    if (!chat.isAddress) await chat.messenger.timeline(conversation).loadPins();
  }

  /** @param {string} room */
  #followMembers(room) {
    const [chat, members] = [this.#chat, this.#chat.messenger.members(room)];
    if ((chat.summary({ room }).members ?? 0) > FOLLOWED_MEMBERS_MAX) return;
    const update = () => {
      const { value, isCurrent } = members.getSnapshot();
      if (!isCurrent) return;
      if (value && value.length > FOLLOWED_MEMBERS_MAX) this.#unfollowMembers?.();
      this.setMembers(value);
      chat.changed();
    };
    this.#unfollowMembers ??= members.subscribe(update);
    update();
  }
}
