// The conversation list: the server's pages, with local predictions on top until a later sync replaces them. No I/O.
//
// Predictions never enter the synced state. The token covers that state, so no sync would correct a wrong one.

import {
  type ConversationSummary,
  type Preferences,
  type Response,
  toSummary,
  unseenAfter,
  type WireConversation,
} from "./extension.ts";
import { type Conversation, conversationId, isOwnMessage, type Message, mentionsAccount } from "./model.ts";
import { Ranking } from "./ranking.ts";

const UNREAD_MAX = 100;
const UNSEEN_MENTIONS_MAX = 100;
/** A `mid` from here on is a hybrid logical clock: its conversation is replicated between data centres or clusters. */
const REPLICATED_MID_MIN = 2 ** 32;

/** How closely the predicted list matches the server's, from best to worst. */
export const Accuracy = { Exact: 0, Approximate: 1, Unknown: 2 } as const;
export type Accuracy = (typeof Accuracy)[keyof typeof Accuracy];

/** A conversation list that survives `JSON.stringify`. Its fields are not part of the API. */
export interface SavedList {
  version: 1;
  account: string;
  token?: string;
  rewindEpoch?: number;
  items: WireConversation[];
}

/** The merged events of one conversation. Their order and duplicates do not matter, except for `preferences`. */
export interface Changes {
  /** The newest message. */
  preview?: Message;
  /** The `mid`s of the newest messages from others after `sentMid`, in order, and at most `UNREAD_MAX`. */
  received?: number[];
  /** The `mid`s of the newest messages that mention this account, in order. Neither its own nor later ones displace them. */
  mentioned?: number[];
  /** The newest message from this account. The server counts only later ones as unread. */
  sentMid?: number;
  readMid?: number;
  peerReadMid?: number;
  preferences?: Preferences;
  /** Whether something else has changed, which may have removed messages. */
  isStale?: boolean;
}

interface Synced {
  wire: WireConversation;
  summary: ConversationSummary;
}

export class ConversationList {
  /** It is called while a conversation's entry changes, so it must read the list later. */
  onChange?: (conversation: Conversation) => void;
  /** The rooms that the client attends without being a member, by `conversationId`. Their events change no entry. */
  readonly watched = new Set<string>();
  #account: string;
  #token?: string;
  /** By the server's key. */
  #byKey = new Map<string, Synced>();
  /** The keys that no token covers, as after a rewind, and that no sync has returned since. */
  #unconfirmed = new Set<string>();
  /** By `conversationId`, like the collections below. */
  #synced = new Map<string, Synced>();
  /** The changes that no complete sync covers, and the received messages that are still unread. */
  #changes = new Map<string, Changes>();
  /** The conversations whose changes the next complete sync has to revise. The others are exact. */
  #pending = new Set<string>();
  /** The changes since the latest sync began. */
  #duringSync = new Map<string, Changes>();
  #view = new Ranking<ConversationSummary>();

  /** Ignores a saved list of another version, or a damaged one: the first sync rebuilds it. */
  constructor(saved?: SavedList) {
    this.#account = saved?.account ?? "";
    try {
      if (saved?.version === 1) this.apply({ conversations: [...saved.items], token: saved.token });
    } catch {
      this.clear();
    }
    if (!this.#token) this.dropToken();
  }

  get token(): string | undefined {
    return this.#token;
  }

  /** Pinned first, then by latest activity. The same array until something changes. */
  get items(): readonly ConversationSummary[] {
    return this.#view.items;
  }

  /** The number of entries that the token covers. */
  get count(): number {
    return this.#byKey.size - this.#unconfirmed.size;
  }

  /** The worst accuracy of all conversations. */
  get accuracy(): Accuracy {
    return [...this.#pending].reduce<Accuracy>((worst, id) => worse(worst, this.#project(id)[1]), Accuracy.Exact);
  }

  get(conversation: Conversation): ConversationSummary | undefined {
    return this.#view.get(conversationId(conversation));
  }

  ignores(conversation: Conversation): boolean {
    return this.watched.has(conversationId(conversation));
  }

  /** Returns the server's entry, if the token covers it. */
  wireOf(conversation: Conversation): WireConversation | undefined {
    const wire = this.#synced.get(conversationId(conversation))?.wire;
    return wire && this.#unconfirmed.has(wire.key) ? undefined : wire;
  }

  save(): SavedList {
    const items = [...this.#byKey.values()].map(({ wire }) => wire).filter(({ key }) => !this.#unconfirmed.has(key));
    return { version: 1, account: this.#account, token: this.#token, items };
  }

  /** Discards the list if it is another account's. */
  setAccount(account: string): void {
    if (account !== this.#account) this.clear();
    this.#account = account;
  }

  clear(): void {
    this.#token = undefined;
    this.apply({ removed: [...this.#byKey.keys()] });
  }

  /** Drops the token, the predictions and every `mid`. The conversations stay listed until a sync is complete. */
  rewound(): void {
    const positions = { preview: undefined, unread: 0, mentions: 0, clearedMid: 0, readMid: 0, peerReadMid: 0 };
    const reset = (wire: WireConversation) => ({ ...wire, ...positions, unseenMentions: undefined });
    this.#changes.clear();
    this.#duringSync.clear();
    this.apply({ conversations: [...this.#byKey.values()].map(({ wire }) => reset(wire)) });
    this.dropToken();
  }

  /** Makes the next sync return all entries. Its end removes those that it has not returned. */
  dropToken(): void {
    this.#token = undefined;
    this.#unconfirmed = new Set(this.#byKey.keys());
  }

  apply({ conversations = [], removed = [], token }: Response): void {
    for (const key of removed) this.#replace(key);
    for (const wire of conversations) this.#replace(wire.key, { wire, summary: toSummary(wire, this.#account) });
    this.#token = token ?? this.#token;
  }

  /** Returns the conversation's accuracy afterwards. */
  predict(conversation: Conversation, changes: Changes): Accuracy {
    const id = conversationId(conversation);
    for (const all of [this.#changes, this.#duringSync]) all.set(id, merge(all.get(id), changes));
    this.#pending.add(id);
    return this.#update(id);
  }

  /** Call it before the first request of a sync. */
  beginSync(): void {
    this.#duringSync.clear();
  }

  /** Drops the changes from before `beginSync`, because the synced state includes them. */
  completeSync(): void {
    this.apply({ removed: [...this.#unconfirmed] });
    for (const id of this.#pending) {
      const { received = [], isStale } = this.#changes.get(id) ?? {};
      const synced = this.#synced.get(id)?.summary;
      // These give the counts after a later partial read.
      const unread = synced?.unread && !isStale ? between(received, synced.readMid, endOf(synced)) : [];
      if (unread.length === 0 && !this.#duringSync.has(id)) this.#changes.delete(id);
      else this.#changes.set(id, merge({ received: unread }, this.#duringSync.get(id)));
      this.#update(id);
    }
    this.#pending = new Set(this.#duringSync.keys());
  }

  /** Without `next`, it removes the entry. */
  #replace(key: string, next?: Synced): void {
    const known = this.#byKey.get(key)?.summary.conversation;
    const conversation = next?.summary.conversation ?? known;
    if (!conversation) return;
    const id = conversationId(conversation);
    // A key and a conversation have at most one entry each.
    if (known && conversationId(known) !== id) this.#replace(key);
    const earlierKey = this.#synced.get(id)?.wire.key ?? key;
    this.#byKey.delete(earlierKey);
    this.#unconfirmed.delete(earlierKey);
    if (next) {
      this.#byKey.set(key, next);
      this.#synced.set(id, next);
    } else this.#synced.delete(id);
    this.#view.set(id, next?.summary);
    this.onChange?.(conversation);
    if (!this.#changes.has(id)) return;
    this.#pending.add(id);
    this.#update(id);
  }

  #project(id: string): [ConversationSummary | undefined, Accuracy] {
    const [synced, changes] = [this.#synced.get(id)?.summary, this.#changes.get(id)];
    if (!changes) return [synced, Accuracy.Exact];
    return synced ? project(synced, changes) : [undefined, Accuracy.Unknown];
  }

  #update(id: string): Accuracy {
    const [[summary, accuracy], shown] = [this.#project(id), this.#view.get(id)];
    // A prediction makes a new array each time.
    if (summary && JSON.stringify(summary.unseenMentions) === JSON.stringify(shown?.unseenMentions)) {
      summary.unseenMentions = shown?.unseenMentions;
    }
    if (summary && Object.entries(summary).some(([name, value]) => value !== shown?.[name as keyof typeof shown])) {
      this.#view.set(id, summary);
      this.onChange?.(summary.conversation);
    }
    return accuracy;
  }
}

/** Takes the message as the server has stored it, so not decrypted. */
export function afterMessage(message: Message, me: string): Changes {
  const [{ mid, silent }, preview] = [message, { ...message, data: undefined }];
  if (isOwnMessage(message, me)) return { preview, sentMid: mid };
  if (silent) return { preview };
  return { preview, received: [mid], mentioned: mentionsAccount(message, me) ? [mid] : [] };
}

const worse = (a: Accuracy, b: Accuracy) => (a > b ? a : b);

/** The synced summary accounts for all messages up to this `mid`. */
const endOf = ({ preview, clearedMid }: ConversationSummary) => Math.max(preview?.mid ?? 0, clearedMid);

const between = (mids: number[], after: number, upTo = Infinity) => mids.filter((mid) => mid > after && mid <= upTo);

function merge(earlier: Changes = {}, later: Changes = {}): Changes {
  const highest = (name: "sentMid" | "readMid" | "peerReadMid") => Math.max(earlier[name] ?? 0, later[name] ?? 0);
  const mids = new Set([...(earlier.received ?? []), ...(later.received ?? [])]);
  const received = between([...mids], highest("sentMid")).sort((a, b) => a - b);
  const mentioned = new Set([...(earlier.mentioned ?? []), ...(later.mentioned ?? [])]);
  return {
    preview: (later.preview?.mid ?? 0) > (earlier.preview?.mid ?? 0) ? later.preview : earlier.preview,
    received: received.slice(-UNREAD_MAX),
    mentioned: [...mentioned].sort((a, b) => a - b).slice(-UNSEEN_MENTIONS_MAX),
    sentMid: highest("sentMid"),
    readMid: highest("readMid"),
    peerReadMid: highest("peerReadMid"),
    preferences: {
      pinned: later.preferences?.pinned ?? earlier.preferences?.pinned,
      muted: later.preferences?.muted ?? earlier.preferences?.muted,
      markedUnread: later.preferences?.markedUnread ?? earlier.preferences?.markedUnread,
    },
    isStale: earlier.isStale || later.isStale,
  };
}

/** Returns the summary after the changes. The synced state may include some of them already. */
function project(synced: ConversationSummary, changes: Changes): [ConversationSummary, Accuracy] {
  const { readMid = 0, peerReadMid = 0, mentioned = [], preferences, isStale } = changes;
  const position = Math.max(synced.readMid, readMid);
  const added = mentioned.filter((mid) => mid > endOf(synced)).map((mid) => ({ mid, readMid: mid }));
  const preview = changes.preview && changes.preview.mid > endOf(synced) ? changes.preview : undefined;
  let [unread, accuracy] = countUnread(synced, changes);
  // There, a `mid` does not show which messages a sync, a read position or an own message covers.
  const isReplicated = Math.max(changes.preview?.mid ?? 0, readMid, peerReadMid) >= REPLICATED_MID_MIN;
  // An open friend request competes with the messages for the preview.
  const hasRequest = synced.contact === "incoming" || synced.contact === "outgoing";
  if (isReplicated || (preview && hasRequest)) accuracy = worse(accuracy, Accuracy.Approximate);
  if (isStale || (preview && synced.invited)) accuracy = Accuracy.Unknown;
  const mentions = [...(synced.unseenMentions ?? []), ...added].slice(-UNSEEN_MENTIONS_MAX);
  const unseenMentions = unseenAfter(mentions, position);
  const summary = {
    ...synced,
    unread,
    mentions: unseenMentions?.length ?? 0,
    ...(preview && { preview, timestamp: Math.max(synced.timestamp, preview.timestamp) }),
    unseenMentions,
    readMid: position,
    peerReadMid: Math.max(synced.peerReadMid, peerReadMid),
    pinned: preferences?.pinned ?? synced.pinned,
    muted: preferences?.muted ?? synced.muted,
    markedUnread: (preferences?.markedUnread ?? synced.markedUnread) || undefined,
  };
  return [summary, accuracy];
}

function countUnread(synced: ConversationSummary, changes: Changes): [number, Accuracy] {
  const { received = [], sentMid = 0, readMid = 0 } = changes;
  const [end, position, hasRead] = [endOf(synced), Math.max(synced.readMid, readMid), readMid > synced.readMid];
  const newer = between(received, Math.max(end, position));
  const countsOnlyNewer =
    synced.unread === 0 || sentMid > end || (hasRead && readMid >= end) || newer.length === UNREAD_MAX;
  if (countsOnlyNewer) return [newer.length, Accuracy.Exact];

  const unread = Math.min(synced.unread + newer.length, UNREAD_MAX);
  if (!hasRead) return [unread, Accuracy.Exact];

  // The synced count can be split only if this client has received the messages behind it.
  const older = between(received, position, end);
  const hasAllUnread = synced.unread < UNREAD_MAX && between(received, synced.readMid, end).length === synced.unread;
  const hasNoGap = older.length === end - position;
  if (hasAllUnread || hasNoGap) return [Math.min(older.length, synced.unread) + newer.length, Accuracy.Exact];
  return [unread, Accuracy.Unknown];
}
