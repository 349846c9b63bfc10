// Keeps a watcher's counts of reactions current. A frame does not show whether the counts have its account already.

import type { ReactionChange } from "../model.ts";
import type { Chat } from "./chat.ts";
import type { Context } from "./context.ts";

/** The reactions of this period share one request. */
const PAUSE_MS = 5000;
/** A node reads so many of the newest messages once for all its watchers. */
const SHARED_MESSAGES = 100;
/** For the messages that are stored while the request is on its way. */
const SPARE_MESSAGES = 10;

export class WatchedReactions {
  #context: Context;
  #chat: Chat;
  #outdated = new Set<number>();
  #timer?: ReturnType<typeof setTimeout>;

  constructor(context: Context, chat: Chat) {
    this.#context = context;
    this.#chat = chat;
  }

  apply(change: ReactionChange): void {
    const [{ state }, { mid, account }] = [this.#chat, change];
    // All watchers get the same page, so unlike a member's counts, these may include the own reaction.
    state.react(change);
    if (account === this.#context.client.account && state.outdatedCounts.delete(mid)) {
      void this.#fetch({ before: mid + 1, limit: 1 });
    }
  }

  /** Takes the outdated counts before the view does, which would cost a database read per viewer and message. */
  follow(): void {
    const { outdatedCounts } = this.#chat.state;
    for (const mid of outdatedCounts) this.#outdated.add(mid);
    outdatedCounts.clear();
    if (this.#outdated.size > 0) this.#timer ??= setTimeout(() => this.#recount(), PAUSE_MS);
  }

  /** An older message keeps its counts until it is loaded again. */
  async #recount(): Promise<void> {
    const shared = this.#chat.messages.slice(-SHARED_MESSAGES);
    const first = shared.findIndex(({ mid }) => this.#outdated.has(mid));
    this.#outdated.clear();
    if (first >= 0) await this.#fetch({ limit: Math.min(shared.length - first + SPARE_MESSAGES, SHARED_MESSAGES) });
    this.#timer = undefined;
    this.follow();
  }

  /** After a failure, the next reaction or attendance brings the counts. */
  async #fetch(range: { before?: number; limit: number }): Promise<void> {
    if (this.#context.login()) await this.#chat.fetch(range).catch(() => {});
  }
}
