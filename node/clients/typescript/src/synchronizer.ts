// Decides when to sync the conversation list, and runs one sync at a time.

import { spreadMs } from "./backoff.ts";
import { Accuracy, afterMessage, type Changes, ConversationList, type SavedList } from "./conversation_list.ts";
import { Code, TimError } from "./errors.ts";
import type { ConversationSummary, Response } from "./extension.ts";
import { type Conversation, type Message, OdType } from "./model.ts";
import { clock } from "./platform.ts";

/** The time until the next sync, by the list's accuracy. All triggers within a delay share one sync. */
const DELAY_MS = {
  /** Recovers from lost events. */
  [Accuracy.Exact]: 60_000,
  [Accuracy.Approximate]: 5000,
  [Accuracy.Unknown]: 300,
} as const;
const BACKOFF_FIRST_MS = 5000;
const PAGES_MAX = 1000;
const PARTIAL = "a database is unavailable, so some conversations were not synced; retry later";

interface Host {
  fetch(token: string | undefined): Promise<Response>;
  changed(items: readonly ConversationSummary[]): void;
  completed?(): void;
  failed(error: TimError): void;
}

export class Synchronizer {
  readonly list: ConversationList;
  #host: Host;
  /** False while offline, and if the application syncs by itself. */
  #isAutomatic = false;
  #isRunning = false;
  #wantsAll = false;
  #published: readonly ConversationSummary[];
  #timer?: ReturnType<typeof setTimeout>;
  #dueAt = Infinity;
  #failures = 0;
  #rewinds = 0;
  #backoffUntil = 0;
  #tail = Promise.resolve();
  #queued?: Promise<void>;

  constructor(host: Host, saved?: SavedList) {
    this.#host = host;
    this.list = new ConversationList(saved);
    this.#published = this.list.items;
  }

  setAccount(account: string): void {
    this.list.setAccount(account);
    this.#publish();
  }

  /** Syncs now, and automatically from now on. */
  start(): void {
    this.#isAutomatic = true;
    this.#syncInBackground();
  }

  stop(): void {
    this.#isAutomatic = false;
    this.#cancelTimer();
  }

  /** Resolves after a complete sync that began after this call. */
  sync(): Promise<void> {
    if (!this.#queued) {
      this.#queued = this.#tail.then(() => this.#run());
      this.#tail = this.#queued.catch(() => {});
    }
    return this.#queued;
  }

  /** Drops the list's positions, and fetches all of it again. */
  rewound(): void {
    this.#rewinds++;
    this.#failures = this.#backoffUntil = 0;
    this.list.rewound();
    this.#publish();
    if (this.#isAutomatic) this.#syncInBackground();
  }

  /** The list has changed in a way that cannot be predicted. */
  invalidate(conversation?: Conversation): void {
    if (conversation && this.list.ignores(conversation)) return;
    if (conversation) this.predict(conversation, { isStale: true });
    this.#schedule(DELAY_MS[Accuracy.Unknown]);
  }

  /** Entries have changed in a way that the server's token does not show. */
  refetch(): void {
    // A running sync would store its token again, so the next one drops it.
    this.#wantsAll = true;
    this.invalidate();
  }

  predict(conversation: Conversation, changes: Changes): void {
    if (!this.#isAutomatic || this.list.ignores(conversation)) return;
    const accuracy = this.list.predict(conversation, changes);
    // A running sync may still cover the changes, and checks them when it ends.
    if (!this.#isRunning) this.#schedule(DELAY_MS[accuracy]);
    this.#publish();
  }

  /** Takes the message as the server has stored it, so not decrypted. */
  message(message: Message, me: string): void {
    if (message.odType === OdType.Message) this.predict(message.conversation, afterMessage(message, me));
  }

  edited(conversation: Conversation, mid: number): void {
    const { preview, unseenMentions } = this.list.get(conversation) ?? {};
    // The edit may have removed a mention that an earlier one added.
    const wasMention = unseenMentions?.some((each) => each.mid === mid);
    // A running sync may return this message as the preview, from before the edit.
    if (this.#isRunning || wasMention || mid >= (preview?.mid ?? Infinity)) this.invalidate();
  }

  read(conversation: Conversation, account: string, mid: number, me: string): void {
    if (account === me) this.predict(conversation, { readMid: mid });
    else if (account === conversation.account) this.predict(conversation, { peerReadMid: mid });
  }

  async #run(): Promise<void> {
    this.#queued = undefined;
    this.#cancelTimer();
    this.#isRunning = true;
    if (this.#wantsAll) this.list.dropToken();
    this.#wantsAll = false;
    this.list.beginSync();
    try {
      for (let [page, more] = [0, true]; more && page < PAGES_MAX; page++) {
        const rewinds = this.#rewinds;
        const response = await this.#fetch();
        if (rewinds !== this.#rewinds) continue;
        more = response.more ?? false;
        this.list.apply(response);
        if (!more && !response.partial) this.list.completeSync();
        this.#publish();
        if (!more && response.partial) throw new TimError("rejected", PARTIAL, { code: Code.Database });
      }
      this.#failures = this.#backoffUntil = 0;
      this.#schedule(DELAY_MS[this.list.accuracy]);
      this.#host.completed?.();
    } catch (error) {
      const backoff = spreadMs(BACKOFF_FIRST_MS, this.#failures++);
      if (error instanceof TimError && error.kind === "unsupported") this.stop();
      this.#backoffUntil = clock() + backoff;
      this.#cancelTimer();
      this.#schedule(backoff);
      throw error;
    } finally {
      this.#isRunning = false;
    }
  }

  /** Starts over if the server rejects the token, which may come from damaged storage. */
  async #fetch(): Promise<Response> {
    const { token } = this.list;
    try {
      return await this.#host.fetch(token);
    } catch (error) {
      if (!(token && error instanceof TimError && error.kind === "rejected" && error.code === Code.Invalid))
        throw error;
      const response = await this.#host.fetch(undefined);
      this.list.clear();
      return response;
    }
  }

  /** Reports only the first of consecutive failures. */
  #syncInBackground(): void {
    if (this.#queued) return;
    this.sync().catch((error: TimError) => {
      if (this.#failures === 1 && error.kind !== "closed" && error.kind !== "loggedOut") this.#host.failed(error);
    });
  }

  #schedule(delay: number): void {
    const now = clock();
    const dueAt = Math.max(now + delay, this.#backoffUntil);
    if (!this.#isAutomatic || dueAt >= this.#dueAt) return;
    this.#cancelTimer();
    this.#dueAt = dueAt;
    this.#timer = setTimeout(() => this.#syncInBackground(), dueAt - now);
  }

  #cancelTimer(): void {
    clearTimeout(this.#timer);
    this.#dueAt = Infinity;
  }

  #publish(): void {
    if (this.list.items === this.#published) return;
    this.#published = this.list.items;
    this.#host.changed(this.#published);
  }
}
