// The part of the SDK's timeline that the page shows, with quotes, pins, receipts and members. No I/O.

import { TimelineState } from "../../typescript/src/timeline_state.ts";

/** @import { HistoryMessage } from "@timcluster/client" */

/**
 * @typedef {object} Extra
 * @property {boolean} queued Whether a message to a private contact is saved, but not delivered yet.
 * @property {boolean} isExpanded Whether the user has chosen to see all of a long text.
 * @property {import("../../typescript/src/timeline_state.ts").Upload & {file: File, abort: AbortController}} upload
 */

/** @typedef {TimelineState<Extra>["items"][number]} Item */
/** @typedef {{messages: HistoryMessage[], more: boolean}} Page */

/** The only `odType` that the page shows. */
export const CHAT_MESSAGE = 1;
const QUOTED_MAX = 1000;

/** It keeps one unbroken range of the history. @extends {TimelineState<Extra>} */
export class Thread extends TimelineState {
  /** The next older page ends before this `mid`. Undefined until the first page has arrived. @type {number | undefined} */
  oldest;
  complete = false;
  /** Set while the loaded messages end before the newest one: the next newer page starts after this `mid`. @type {number | undefined} */
  last;
  /** Replied-to and pinned messages, beside `items`. Null while requested, undefined if gone. @type {Map<number, Item | null | undefined>} */
  quoted = new Map();
  /** The pinned messages' `mid`s, newest first. @type {number[]} */
  pins = [];
  /** A room's members, if it is small enough to follow them. @type {string[] | undefined} */
  members;
  /** The other members' read positions. @type {Map<string, number>} */
  receipts = new Map();
  draft = "";
  /** The end of the last newest page. Live messages do not count, because an outage can leave a gap before them. */
  #contiguous = 0;

  get pinned() {
    return this.pins.flatMap((mid) => this.lookUp(mid) ?? []).filter(({ state }) => state === "sent");
  }

  /** Also finds a quoted message. @param {number} mid */
  lookUp(mid) {
    return this.find(mid) ?? this.quoted.get(mid);
  }

  /**
   * Merges a page. Without `before` it is the newest one, which replaces the messages that it does not connect to.
   * @param {number | undefined} before
   * @param {Promise<Page>} request
   */
  loadPage(before, request) {
    return this.load(
      request.then((page) => ({ ...page, before })),
      ({ messages, more }) => {
        const lowest = messages.at(-1)?.mid ?? before ?? 0;
        const leavesGap = before === undefined && (this.oldest === undefined || (more && lowest > this.#contiguous));
        if (leavesGap && more) this.unload(lowest - 1);
        const reachesFurther = leavesGap || !more || before !== undefined || lowest < (this.oldest ?? 0);
        if (reachesFurther) Object.assign(this, { oldest: lowest, complete: !more });
        if (before === undefined) this.#endAt(messages[0]?.mid ?? 0, false);
      },
    );
  }

  /** Merges the page after `last`, which is oldest first. @param {Promise<Page>} request */
  loadNewer(request) {
    const after = this.last;
    return this.load(
      request.then((page) => ({ ...page, after })),
      ({ messages, more }) => this.#endAt(messages.at(-1)?.mid ?? this.#contiguous, more),
    );
  }

  /**
   * Replaces the loaded messages.
   * @param {number} mid
   * @param {Promise<[Page, Page]>} request The pages up to `mid` and after it.
   */
  loadAround(mid, request) {
    const joined = request.then(([older, { messages, more }]) => {
      const after = older.more ? (older.messages.at(-1)?.mid ?? mid + 1) - 1 : 0;
      return { messages: [...older.messages.toReversed(), ...messages], more, after };
    });
    return this.load(joined, ({ messages, more, after = 0 }) => {
      this.unload(Infinity);
      Object.assign(this, { oldest: after + 1, complete: after === 0 });
      this.#endAt(Math.max(messages.at(-1)?.mid ?? 0, mid), more);
    });
  }

  /** Stops adding live messages, because others may be missing before them. */
  detach() {
    if (this.oldest !== undefined) this.#endAt(this.last ?? this.newest, true);
  }

  /** @param {HistoryMessage[]} messages */
  quote(messages) {
    if (this.quoted.size > QUOTED_MAX) {
      this.quoted = new Map([...this.quoted].filter(([mid]) => this.pins.includes(mid)));
    }
    for (const message of messages) this.quoted.set(message.mid, this.fill({}, message));
  }

  /**
   * Returns the first of the `unread` newest messages from others, up to `upTo`. It may not be loaded yet if fewer are.
   * @param {string} me
   * @param {{readMid: number, unread: number}} summary
   * @param {number} upTo
   */
  firstUnread(me, { readMid, unread }, upTo) {
    const all = this.items.filter(({ from, mid, state }) => from !== me && state === "sent" && mid > readMid);
    const counted = all.filter(({ mid }) => mid <= upTo);
    const isLoaded = counted.length >= unread || this.complete || (this.oldest ?? Infinity) <= readMid;
    return { mid: all[Math.max(0, counted.length - unread)]?.mid, isLoaded };
  }

  /** Shows who has joined or left since the last call. @param {string[]} members */
  setMembers(members) {
    const [before, now] = [new Set(this.members ?? members), new Set(members)];
    this.members = members;
    if (this.last !== undefined) return;
    for (const from of new Set([...before, ...now])) {
      if (before.has(from) && now.has(from)) continue;
      const state = now.has(from) ? "joined" : "left";
      this.insert({ from, state, position: this.newest + 0.5, timestamp: Date.now() });
    }
  }

  /** A private contact's message arrives before its `send` returns, and with another ID. @param {HistoryMessage} message */
  addPrivate(message) {
    const unsent = this.items.find(
      ({ state, from, text }) => state === "sending" && from === message.from && text === message.text,
    );
    this.add(message, this.find(message.mid) ? undefined : unsent);
  }

  /** @param {number} mid @param {boolean} queued */
  setQueued(mid, queued) {
    this.change(mid, (item) => Object.assign(item, { queued }));
  }

  /**
   * @param {string} account
   * @param {number} mid
   */
  read(account, mid) {
    this.receipts.set(account, Math.max(mid, this.receipts.get(account) ?? 0));
  }

  /** Unloads the stored messages. */
  clear() {
    this.unload(Infinity);
    Object.assign(this, { oldest: undefined, last: undefined, complete: false });
    this.quoted.clear();
  }

  rewound() {
    super.rewound();
    this.clear();
    this.members = undefined;
  }

  /** @param {number} mid */
  clearUpTo(mid) {
    if (mid <= this.floor) return;
    super.clearUpTo(mid);
    this.pins = this.pins.filter((pin) => pin > mid);
    for (const quoted of this.quoted.keys()) if (quoted <= mid) this.quoted.set(quoted, undefined);
  }

  /** Unloads all but the newest messages. @param {number} count */
  trim(count) {
    const first = this.items.at(-count);
    if (this.items.length <= count || this.loading || !first?.mid) return;
    this.unload(first.mid - 1);
    Object.assign(this, { oldest: first.mid, complete: false });
  }

  /** @protected @param {number} mid */
  copiesOf(mid) {
    return [this.find(mid), this.quoted.get(mid)];
  }

  /** @protected @param {number} lost */
  dropFrom(lost) {
    const end = lost - 1;
    super.dropFrom(lost);
    this.pins = this.pins.filter((pin) => pin <= end);
    this.quoted = new Map([...this.quoted].filter(([mid, item]) => mid <= end && item));
    this.receipts = new Map([...this.receipts].filter(([, mid]) => mid <= end));
    this.#contiguous = Math.min(this.#contiguous, end);
    if ((this.last ?? 0) > end) this.last = undefined;
  }

  /** A message belongs among the loaded ones if it leaves no gap. @protected @param {number} mid */
  covers(mid) {
    return super.covers(mid) && mid <= (this.last ?? mid) && (this.complete || mid >= (this.oldest ?? 0));
  }

  /** @param {number} mid @param {boolean} hasNewer */
  #endAt(mid, hasNewer) {
    this.#contiguous = mid;
    this.last = hasNewer ? mid : undefined;
  }
}
