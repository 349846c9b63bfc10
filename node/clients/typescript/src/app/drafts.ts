// The drafts of all conversations.

import type { Conversation } from "../model.ts";
import type { Chat } from "./chat.ts";
import { Computed } from "./observable.ts";
import { Key, type Store } from "./store.ts";

/** The messages that a draft refers to. A rewind removes both. */
export interface DraftTargets {
  replyTo?: number;
  /** An edit in progress, beside the draft's own text. */
  edit?: { mid: number; text: string };
}

export interface Draft extends DraftTargets {
  conversation: Conversation;
  text: string;
}

export interface DraftRecord extends Draft {
  /** The epoch in which its targets hold. */
  rewindEpoch?: number;
}

export class Drafts {
  #store: Store;
  #drafts = new Map<Chat, { draft: Draft; rewinds: number }>();
  readonly all = new Computed<readonly Draft[]>(() => [...this.#drafts.values()].map(({ draft }) => draft));

  constructor(store: Store) {
    this.#store = store;
  }

  get(chat: Chat): Draft | undefined {
    return this.#drafts.get(chat)?.draft;
  }

  restore(chat: Chat, { rewindEpoch = chat.rewindEpoch, ...draft }: DraftRecord): void {
    if (rewindEpoch === chat.rewindEpoch) this.#drafts.set(chat, { draft, rewinds: chat.state.rewinds });
    else this.set(chat, draft.text);
  }

  set(chat: Chat, text: string, { replyTo, edit }: DraftTargets = {}): void {
    const { conversation, rewindEpoch, state } = chat;
    const targets = replyTo || edit ? { replyTo, edit } : undefined;
    if (text || targets) this.#drafts.set(chat, { draft: { conversation, text, ...targets }, rewinds: state.rewinds });
    else this.#drafts.delete(chat);
    this.#store.set(Key.draft(chat.id), text || undefined);
    this.#store.set(Key.targets(chat.id), targets && { ...targets, rewindEpoch });
    this.all.changed();
  }

  /** Call it after each change of the conversation. */
  follow(chat: Chat): void {
    const known = this.#drafts.get(chat);
    if (known && known.rewinds !== chat.state.rewinds) this.set(chat, known.draft.text);
  }
}
