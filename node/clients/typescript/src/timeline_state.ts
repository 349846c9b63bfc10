// The messages of one conversation. Merges history pages, live changes and unsent messages. No I/O.
//
// The Rust app layer has the same state machine. Both must pass node/clients/vectors/timeline.json.

import type { TimError } from "./errors.ts";
import type { HistoryMessage } from "./extension.ts";
import { type Attachment, type Content, type Edit, type Message, OdType, type Reaction } from "./model.ts";

/** The file of an unsent message. `attachment` is set once it is uploaded. */
export interface Upload {
  name: string;
  percent: number;
  size?: number;
  attachment?: Attachment;
}

export interface Failure {
  /** For translation: the server's catalogue code, an encryption reason, `targetLost`, `fileLost`, `interrupted` or `other`. */
  failureCode: string;
  /** The fields of the `TimError`, if it was one. */
  cause?: Pick<TimError, "kind" | "code" | "status" | "reason" | "account">;
  /** After a refusal by slow mode (`TIM-P235`): from when a retry can succeed, in Unix milliseconds by this device's clock. */
  retryAt?: number;
}

export type StoredMessage = Omit<Message, "conversation"> & Partial<Omit<HistoryMessage, keyof Message>>;
type Stamp = Pick<Message, "timestamp"> & { timestampNs?: string };

export interface Item extends Partial<Omit<StoredMessage, "reactions">> {
  /** Stays the same when an unsent message is stored. */
  key: string;
  /** `joined` and `left` are markers that a view may insert. */
  state: "sending" | "sent" | "failed" | "erased" | "growing" | "joined" | "left";
  /** 0 until it is stored. */
  mid: number;
  /** The sort key. */
  position: number;
  /** Increases with each change. */
  version: number;
  from: string;
  timestamp: number;
  /** By account. A removed reaction has an empty text. */
  reactions: Map<string, Pick<Reaction, "text"> & Stamp>;
  /** Why it failed. */
  note?: string;
  failure?: Failure;
  upload?: Upload;
}

/** A history page, and the exclusive `mid` of its request. */
export interface Page {
  messages: StoredMessage[];
  more: boolean;
  before?: number;
  after?: number;
}

/** Inclusive. The last range may end at infinity. */
export type Range = [low: number, high: number];

const UNSENT = Number.MAX_SAFE_INTEGER;
/** From here on, a `mid` is a clock. A rewind does not repeat it, but another cluster can choose the same one. */
const REPLICATED_MID_MIN = 2 ** 32;
const NO_CONTENT = Object.fromEntries(
  "text data udtype extend extra replyTo attachment mentions addedMentions forwarded burnable incomplete editedAt editedAtNs unreadable moreReactions"
    .split(" ")
    .map((name) => [name, undefined]),
);
let nextKey = 0;

export const isUnsent = ({ state }: Item) => state === "sending" || state === "failed";
/** Whether it stays when the loaded part of the history changes. */
export const isPending = (item: Item) => isUnsent(item) || item.state === "growing";

const nanoseconds = ({ timestamp, timestampNs }: Stamp) => (timestampNs || `${timestamp}000000`).padStart(20, "0");
const isOlder = (one: Stamp, other?: Stamp) => other !== undefined && nanoseconds(one) < nanoseconds(other);

/** `Extra` has the fields that a subclass adds to its items. */
export class TimelineState<Extra extends object = object> {
  /** Oldest first, then growing, then unsent. A failed message keeps its place. */
  items: (Item & Partial<Extra>)[] = [];
  /** The `mid`s that no page has verified. They can include loaded messages. */
  gaps: Range[] = [[1, Infinity]];
  /** The messages up to this `mid` are cleared or have expired. */
  floor = 0;
  /** The highest `mid` seen, including messages that are not shown. */
  newest = 0;
  /** How often the server has lost messages. A `mid` from before a change may name another message. */
  rewinds = 0;
  /** The messages whose `moreReactions` must be fetched again. */
  readonly outdatedCounts = new Set<number>();
  /** The changes that the page in flight may predate. */
  #log?: (() => void)[];

  get loading(): boolean {
    return this.#log !== undefined;
  }

  find(mid: number) {
    for (let index = this.items.length; index-- > 0; ) if (this.items[index]?.mid === mid) return this.items[index];
    return undefined;
  }

  /** Takes a delivery or an echo. `unsent` is the item that it replaces, by default the one with its ID. */
  add(message: StoredMessage, unsent?: Item): void {
    this.#dropIfReused(message);
    this.#log?.push(() => this.add(message));
    this.#store(message, unsent);
  }

  /** Takes messages from a storage, oldest first, while none are loaded. They close no gap. */
  restore(messages: StoredMessage[]): void {
    for (const message of messages) if (this.covers(message.mid)) this.items.push(this.fill({}, message));
    this.newest = Math.max(this.newest, messages.at(-1)?.mid ?? 0);
    this.placeFailed();
  }

  /** Moves the failed items that precede all messages behind them, because their place is not stored. */
  placeFailed(): void {
    for (const item of this.items) if (item.state === "failed" && item.position < 1) item.position = this.newest + 0.5;
    this.#sort();
  }

  edit(edit: Omit<Edit, "conversation" | "timestampNs"> & Stamp): void {
    const { mid, from, text, data, extend, timestamp: editedAt, timestampNs: editedAtNs, encrypted, unreadable } = edit;
    this.change(mid, (item) => {
      if (from !== item.from || isOlder(edit, { timestamp: item.editedAt ?? 0, timestampNs: item.editedAtNs })) return;
      // Nothing authenticates a plain attachment.
      if (encrypted && !item.attachment?.key) item.attachment = undefined;
      Object.assign(item, { text, data, extend, editedAt, editedAtNs, encrypted, unreadable, incomplete: undefined });
      Object.assign(item, { addedMentions: edit.addedMentions, forwarded: undefined });
    });
  }

  react(change: Pick<Reaction, "account" | "text"> & Stamp & { mid: number }, isOwn = false): void {
    const { mid, account, text, timestamp, timestampNs } = change;
    this.change(mid, ({ reactions, moreReactions }) => {
      // The counts may include this reaction, or the one that it replaces. They never include the account's own.
      if (moreReactions && !isOwn && !reactions.has(account)) this.outdatedCounts.add(mid);
      else if (!isOlder(change, reactions.get(account))) reactions.set(account, { text, timestamp, timestampNs });
    });
  }

  erase(mid: number): void {
    this.change(mid, (item) => Object.assign(item, NO_CONTENT, { state: "erased", reactions: new Map() }));
  }

  /** Merges the response to a request that has just been sent. Run one at a time. `place` runs before the merge. */
  async load(request: Promise<Page>, place?: (page: Page) => void): Promise<void> {
    this.beginPage();
    try {
      this.endPage(await request, place);
    } finally {
      this.#log = undefined;
    }
  }

  beginPage(): void {
    this.#log = [];
  }

  /** Replaces the page's range. It ignores a page that a rewind, `stale` or `reset` has overtaken. */
  endPage(page: Page, place?: (page: Page) => void): void {
    const [log, { before = Infinity, after, more }] = [this.#log, page];
    this.#log = undefined;
    if (!log) return;
    const byMid = new Map<number, StoredMessage>();
    for (const message of page.messages) if (!byMid.has(message.mid)) byMid.set(message.mid, message);
    for (const message of byMid.values()) this.#dropIfReused(message);
    place?.(page);
    const [low, high]: Range =
      after === undefined
        ? [more ? Math.min(...byMid.keys()) : 1, before - 1]
        : [after + 1, more ? Math.max(...byMid.keys()) : Infinity];
    const isGone = (mid: number) => mid >= low && mid <= high && byMid.get(mid)?.odType !== OdType.Message;
    this.items = this.items.filter(({ state, mid }) => state !== "sent" || !isGone(mid));
    if (low < Infinity && low <= high) this.#close(low, high);
    for (const message of byMid.values()) {
      const known = this.find(message.mid);
      // A key that is unavailable now does not change what this device has decrypted before.
      const staysReadable = message.unreadable && !known?.unreadable && known?.editedAtNs === message.editedAtNs;
      // A rewind can undo an erasure that is delivered after it. One that this page predates is applied again below.
      if (known && (known.state === "erased" || !staysReadable)) this.fill(known, message);
      this.#store(message);
    }
    for (const change of log) change();
  }

  /** Marks the messages after a `mid` as unverified. */
  stale(after = 0): void {
    this.#log = undefined;
    this.#open(after + 1, Infinity);
  }

  /** Drops the messages up to `mid` for good. */
  clearUpTo(mid: number): void {
    if (mid <= this.floor) return;
    this.floor = mid;
    this.unload(mid);
    this.#close(1, mid);
  }

  /** Drops the messages up to `mid`, which a page can load again. */
  unload(mid: number): void {
    this.items = this.items.filter((item) => isPending(item) || item.position > mid);
    this.#open(1, mid);
  }

  /** Drops the stored messages, because any of them may have been erased. */
  reset(): void {
    this.#log = undefined;
    this.unload(Infinity);
  }

  /** Drops everything but the unsent messages, after the server has announced a rewind. */
  rewound(): void {
    this.floor = 0;
    this.dropFrom(1);
    this.reset();
  }

  /** Appends an unsent message. It replaces one with the same ID. */
  queue(content: Omit<Content, "attachment"> & Pick<Item, "id" | "from" | "upload" | "attachment"> & Partial<Extra>) {
    const earlier = this.#pending(content, isUnsent);
    if (earlier) this.discard(earlier);
    return this.insert({ timestamp: Date.now(), ...content, state: "sending", position: UNSENT });
  }

  fail(item: Item, note: string, failure?: Failure): void {
    if (!isUnsent(item)) return;
    Object.assign(item, { state: "failed", note, failure, position: this.newest + 0.5 }).version++;
    this.#sort();
  }

  discard(item: Item): void {
    this.items = this.items.filter((other) => other !== item);
  }

  /** Shows the text so far of a streamed message. */
  grow(from: string, id: string, text: string): void {
    const fields = { from, id, state: "growing", position: UNSENT - 1, timestamp: Date.now() } as const;
    Object.assign(this.#growing(fields) ?? this.insert(fields), { text }).version++;
  }

  stopGrowing(from: string, id: string): void {
    const item = this.#growing({ from, id });
    if (item) this.discard(item);
  }

  /** Whether a stored message belongs among the items. */
  protected covers(mid: number): boolean {
    return mid > this.floor;
  }

  /** Returns the items that a change of `mid` applies to. */
  protected copiesOf(mid: number): (Item | null | undefined)[] {
    return [this.find(mid)];
  }

  protected change(mid: number, apply: (item: Item) => unknown): void {
    const change = () => {
      for (const item of this.copiesOf(mid)) {
        if (item?.state !== "sent") continue;
        apply(item);
        item.version++;
      }
    };
    this.#log?.push(change);
    change();
  }

  protected insert(fields: Partial<Item> & Pick<Item, "state" | "position" | "from" | "timestamp">) {
    const item = { mid: 0, ...fields, key: String(nextKey++), version: 0, reactions: new Map() } as Item &
      Partial<Extra>;
    this.items.push(item);
    this.#sort();
    return item;
  }

  /** Makes `item` the stored message. */
  protected fill(item: Partial<Item>, { reactions = [], ...message }: StoredMessage) {
    return Object.assign(item, NO_CONTENT, message, {
      key: item.key ?? String(nextKey++),
      state: "sent",
      position: message.mid,
      version: (item.version ?? 0) + 1,
      reactions: new Map(reactions.map(({ account, ...reaction }) => [account, reaction])),
      encrypted: message.encrypted,
      note: undefined,
      upload: undefined,
    }) as Item & Partial<Extra>;
  }

  /** Drops the messages from `lost` on, and everything that refers to them. */
  protected dropFrom(lost: number): void {
    this.rewinds++;
    this.stale(lost - 1);
    this.newest = Math.min(this.newest, lost - 1);
    this.items = this.items.filter((item) => isPending(item) || item.position <= lost - 1);
    for (const item of this.items.filter(isUnsent)) {
      if ((item.replyTo ?? 0) >= lost) Object.assign(item, { replyTo: undefined }).version++;
      if (item.position > lost) item.position = UNSENT;
    }
    this.#sort();
  }

  #store(message: StoredMessage, unsent = this.#pending(message, isUnsent)): void {
    const { mid, odType } = message;
    const [growing, isKnown] = [this.#growing(message), this.find(mid) !== undefined];
    this.newest = Math.max(this.newest, mid);
    if (growing) this.discard(growing);
    // A history page can arrive before the echo.
    if (unsent && !isUnsent(unsent)) return;
    if (unsent) this.discard(unsent);
    const item = this.fill(unsent ?? { ...growing, key: undefined }, message);
    if (isKnown || odType !== OdType.Message || !this.covers(mid)) return;
    this.items.push(item);
    this.#sort();
  }

  /** A reused `mid` shows a rewind that is not announced yet. */
  #dropIfReused({ id, mid, from }: StoredMessage): void {
    const known = mid > 0 && mid < REPLICATED_MID_MIN ? this.find(mid) : undefined;
    if (known && (known.id !== id || known.from !== from)) this.dropFrom(mid);
  }

  #pending(
    { from, id, backend }: Pick<Item, "from" | "id" | "backend">,
    is: (item: Item) => boolean,
  ): Item | undefined {
    return id && !backend ? this.items.find((item) => is(item) && item.id === id && item.from === from) : undefined;
  }

  #growing(name: Pick<Item, "from" | "id">): Item | undefined {
    return this.#pending(name, ({ state }) => state === "growing");
  }

  #open(from: number, to: number): void {
    let [low, high] = [Math.max(from, this.floor + 1), to];
    if (low > high) return;
    const apart = this.gaps.filter(([start, end]) => {
      if (end + 1 < low || start - 1 > high) return true;
      [low, high] = [Math.min(low, start), Math.max(high, end)];
      return false;
    });
    this.gaps = [...apart, [low, high] as Range].sort(([one], [other]) => one - other);
  }

  #close(low: number, high: number): void {
    const rest = ([start, end]: Range): Range[] => [
      [start, Math.min(end, low - 1)],
      [Math.max(start, high + 1), end],
    ];
    this.gaps = this.gaps.flatMap(rest).filter(([start, end]) => start <= end && start < Infinity);
  }

  #sort(): void {
    this.items.sort((one, other) => one.position - other.position || Number(one.key) - Number(other.key));
  }
}
