// The loaded messages of one conversation. Merges history pages, live changes and unsent messages. No I/O.

/** @import { Attachment, HistoryMessage, Message, Protection } from "./sdk/index.js" */

/**
 * @typedef {object} Item
 * @property {string} key Stays the same when an unsent message is stored.
 * @property {number} mid 0 until it is stored.
 * @property {number} position The sort key.
 * @property {"sending" | "sent" | "failed" | "erased"} state
 * @property {string} from
 * @property {number} timestamp
 * @property {Map<string, {text: string, timestamp: number}>} reactions By account.
 * @property {string} [id] Of a message that this page has sent.
 * @property {string} [text]
 * @property {number} [replyTo]
 * @property {Attachment} [attachment]
 * @property {number} [editedAt]
 * @property {Protection["encrypted"]} [encrypted]
 * @property {Protection["unreadable"]} [unreadable]
 * @property {string} [note] Why it failed or was erased.
 * @property {{file: File, percent: number, abort: AbortController, attachment?: Attachment}} [upload]
 */

/** The only `odType` that the page shows. */
export const CHAT_MESSAGE = 1;
const UNSENT = Number.MAX_SAFE_INTEGER;
let nextKey = 0;

export class Thread {
  /** Oldest first. @type {Item[]} */
  items = [];
  /** The next older page ends before this `mid`. Undefined until the first page has arrived. @type {number | undefined} */
  oldest;
  /** The highest `mid` seen, including messages that are not shown. */
  newest = 0;
  complete = false;
  /** The other members' read positions. @type {Map<string, number>} */
  receipts = new Map();
  draft = "";
  /** The end of the last newest page. Live messages do not count, because an outage can leave a gap before them. */
  #contiguous = 0;
  /** Changes that the page in flight may predate. @type {(() => void)[] | undefined} */
  #replay;

  get loading() {
    return this.#replay !== undefined;
  }

  /** @param {number} mid */
  find(mid) {
    return this.items.findLast((item) => item.mid === mid);
  }

  /**
   * Merges a page. Without `before` it is the newest one, which replaces the messages that it does not connect to.
   * @param {number | undefined} before
   * @param {Promise<{messages: HistoryMessage[], more: boolean}>} request
   */
  async load(before, request) {
    /** @type {(() => void)[]} */
    const replay = [];
    this.#replay = replay;
    const { messages, more } = await request.finally(() => {
      this.#replay = undefined;
    });
    const lowest = messages.at(-1)?.mid ?? before ?? 0;
    const leavesGap = before === undefined && (this.oldest === undefined || (more && lowest > this.#contiguous));
    if (leavesGap && more) this.items = this.items.filter(({ mid }) => mid === 0 || mid >= lowest);
    if (leavesGap || before !== undefined) Object.assign(this, { oldest: lowest, complete: !more });
    if (before === undefined) this.#contiguous = messages[0]?.mid ?? 0;
    for (const message of messages) {
      const { mid, editedAt, reactions } = message;
      this.add(message);
      if (editedAt) this.edit({ ...message, timestamp: editedAt });
      for (const { account, text, timestamp } of reactions) this.react(mid, account, text, timestamp);
    }
    for (const change of replay) change();
  }

  /** @param {Omit<Message, "conversation">} message */
  add(message) {
    const { id, mid, from, timestamp, text, replyTo, attachment, odType, encrypted, unreadable } = message;
    this.newest = Math.max(this.newest, mid);
    if (odType !== CHAT_MESSAGE || this.find(mid)) return;
    // Its echo was lost, or is still on its way.
    const unsent = id && this.items.find((item) => item.mid === 0 && item.id === id && item.from === from);
    if (unsent) return this.stored(unsent, message);
    this.#insert({
      mid,
      position: mid,
      state: "sent",
      from,
      timestamp,
      text,
      replyTo,
      attachment,
      encrypted,
      unreadable,
    });
  }

  /** @param {Pick<Item, "id" | "from" | "text" | "replyTo" | "upload">} content */
  addUnsent(content) {
    return this.#insert({ ...content, mid: 0, position: UNSENT, state: "sending", timestamp: Date.now() });
  }

  /**
   * @param {Item} item
   * @param {Omit<Message, "conversation">} echo
   */
  stored(item, { mid, timestamp, attachment, encrypted }) {
    // A history page can arrive before the echo.
    if (item.mid !== 0) return;
    const isKnown = this.find(mid) !== undefined;
    Object.assign(item, { mid, position: mid, state: "sent", timestamp, attachment, encrypted, upload: undefined });
    this.newest = Math.max(this.newest, mid);
    if (isKnown) this.discard(item);
    this.#sort();
  }

  /**
   * @param {Item} item
   * @param {string} note
   */
  failed(item, note) {
    if (item.mid !== 0) return;
    Object.assign(item, { state: "failed", note, position: this.newest + 0.5 });
    this.#sort();
  }

  /** @param {Item} item */
  discard(item) {
    this.items = this.items.filter((other) => other !== item);
  }

  /** @param {Pick<Message, "mid" | "from" | "text" | "timestamp" | keyof Protection>} edit */
  edit({ mid, from, text, timestamp: editedAt, encrypted, unreadable }) {
    this.#change(mid, (item) => {
      if (from !== item.from || editedAt < (item.editedAt ?? 0)) return;
      // Nothing authenticates a plain attachment.
      if (encrypted && !item.attachment?.key) item.attachment = undefined;
      Object.assign(item, { text, editedAt, encrypted, unreadable });
    });
  }

  /**
   * @param {number} mid
   * @param {string} account
   * @param {string} text Empty if the reaction was removed.
   * @param {number} timestamp
   */
  react(mid, account, text, timestamp) {
    this.#change(mid, ({ reactions }) => {
      if (timestamp >= (reactions.get(account)?.timestamp ?? 0)) reactions.set(account, { text, timestamp });
    });
  }

  /** @param {number} mid */
  erase(mid) {
    const empty = {
      text: undefined,
      attachment: undefined,
      replyTo: undefined,
      editedAt: undefined,
      unreadable: undefined,
    };
    this.#change(mid, (item) => Object.assign(item, empty, { state: "erased", reactions: new Map() }));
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
    Object.assign(this, { items: this.items.filter(({ mid }) => mid === 0), oldest: undefined, complete: false });
  }

  /** Unloads all but the newest messages. @param {number} count */
  trim(count) {
    const first = this.items.at(-count);
    if (this.items.length <= count || this.loading || !first?.mid) return;
    Object.assign(this, { items: this.items.slice(-count), oldest: first.mid, complete: false });
  }

  /**
   * @param {number} mid
   * @param {(item: Item) => unknown} apply
   */
  #change(mid, apply) {
    const change = () => {
      const item = this.find(mid);
      if (item?.state === "sent") apply(item);
    };
    this.#replay?.push(change);
    change();
  }

  /** @param {Omit<Item, "key" | "reactions">} fields */
  #insert(fields) {
    /** @type {Item} */
    const item = { ...fields, key: String(nextKey++), reactions: new Map() };
    this.items.push(item);
    this.#sort();
    return item;
  }

  #sort() {
    this.items.sort((one, other) => one.position - other.position);
  }
}
