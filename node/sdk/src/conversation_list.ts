// The conversation list: the server's pages, with local predictions on top until a later sync replaces them. No I/O.
//
// Predictions never enter the synced state. The token covers that state, so no sync would correct a wrong one.

import { type ConversationSummary, type Response, toSummary, type WireConversation } from "./extension.ts";
import { type Conversation, conversationId, type Message, mentionsAccount } from "./model.ts";

const UNREAD_MAX = 100;
const PREDICTIONS_MAX = 1000;

/** A conversation list that survives `JSON.stringify`. Its fields are not part of the API. */
export interface SavedList {
  version: 1;
  account: string;
  token?: string;
  items: WireConversation[];
}

/** Returns the fields that change. It is applied again to each newer state, so it must be idempotent. */
export type Prediction = (summary: ConversationSummary) => Partial<ConversationSummary> | undefined;

export class ConversationList {
  #account: string;
  #token?: string;
  /** By the server's key. */
  #synced = new Map<string, { wire: WireConversation; summary: ConversationSummary }>();
  #predictions: { number: number; id: string; prediction: Prediction }[] = [];
  #predicted = 0;
  /** By `conversationId`. */
  #view = new Map<string, ConversationSummary>();
  #sorted?: ConversationSummary[];

  /** Ignores a saved list of another version, or a damaged one: the first sync rebuilds it. */
  constructor(saved?: SavedList) {
    this.#account = saved?.account ?? "";
    try {
      if (saved?.version === 1) this.apply({ conversations: [...saved.items], token: saved.token });
    } catch {
      this.clear();
    }
  }

  get token(): string | undefined {
    return this.#token;
  }

  /** Pinned first, then by latest activity. The same array until something changes. */
  get items(): readonly ConversationSummary[] {
    this.#sorted ??= [...this.#view.values()].sort(
      (a, b) => Number(b.pinned) - Number(a.pinned) || b.timestamp - a.timestamp || (a.key < b.key ? -1 : 1),
    );
    return this.#sorted;
  }

  /** The number of predictions so far. A sync that starts now passes it to `confirm` when it is complete. */
  get predicted(): number {
    return this.#predicted;
  }

  get(conversation: Conversation): ConversationSummary | undefined {
    return this.#view.get(conversationId(conversation));
  }

  save(): SavedList {
    const items = [...this.#synced.values()].map(({ wire }) => wire);
    return { version: 1, account: this.#account, token: this.#token, items };
  }

  /** Discards the list if it is another account's. */
  setAccount(account: string): void {
    if (account !== this.#account) this.clear();
    this.#account = account;
  }

  clear(): void {
    this.#token = undefined;
    this.#synced.clear();
    if (this.#view.size > 0) this.#rebuild();
  }

  apply({ conversations = [], removed = [], token }: Response): void {
    for (const key of removed) this.#synced.delete(key);
    for (const wire of conversations) this.#synced.set(wire.key, { wire, summary: toSummary(wire, this.#account) });
    this.#token = token ?? this.#token;
    if (conversations.length + removed.length > 0) this.#rebuild();
  }

  predict(conversation: Conversation, prediction: Prediction): void {
    const id = conversationId(conversation);
    this.#predictions.push({ number: ++this.#predicted, id, prediction });
    if (this.#predictions.length > PREDICTIONS_MAX) this.#predictions.shift();
    this.#overlay(id, prediction);
  }

  /** Drops the predictions up to `predicted`, because the synced state includes what they anticipated. */
  confirm(predicted: number): void {
    const count = this.#predictions.length;
    this.#predictions = this.#predictions.filter(({ number }) => number > predicted);
    if (this.#predictions.length < count) this.#rebuild();
  }

  #rebuild(): void {
    this.#view = new Map(
      [...this.#synced.values()].map(({ summary }) => [conversationId(summary.conversation), summary]),
    );
    for (const { id, prediction } of this.#predictions) this.#overlay(id, prediction);
    this.#sorted = undefined;
  }

  #overlay(id: string, prediction: Prediction): void {
    const summary = this.#view.get(id);
    const changes = summary && prediction(summary);
    if (!changes) return;
    this.#view.set(id, { ...summary, ...changes });
    this.#sorted = undefined;
  }
}

export function afterMessage(message: Message, me: string): Prediction {
  const preview = { ...message, data: undefined };
  return (summary) => {
    if (preview.mid <= (summary.preview?.mid ?? 0)) return undefined;
    const isUnread = preview.from !== me && preview.mid > summary.readMid;
    const unread = isUnread ? Math.min(summary.unread + 1, UNREAD_MAX) : 0;
    const mentions = isUnread ? Math.min(summary.mentions + Number(mentionsAccount(message, me)), unread) : 0;
    return { preview, unread, mentions, timestamp: Math.max(summary.timestamp, preview.timestamp) };
  };
}

/** The unread count after a partial read is left to the server. */
export function afterOwnRead(mid: number): Prediction {
  return ({ readMid, preview }) =>
    mid > readMid ? { readMid: mid, ...(mid >= (preview?.mid ?? 0) && { unread: 0, mentions: 0 }) } : undefined;
}

export function afterPeerRead(mid: number): Prediction {
  return ({ peerReadMid }) => (mid > peerReadMid ? { peerReadMid: mid } : undefined);
}
