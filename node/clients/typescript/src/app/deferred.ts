// The stored requests of which only the latest matters: each conversation's read position, and the push registration.

import { backoffMs } from "../backoff.ts";
import { type ConversationSummary, type PushInfo, unseenAfter } from "../extension.ts";
import type { Conversation } from "../model.ts";
import type { Chat } from "./chat.ts";
import type { Context } from "./context.ts";
import { BACKOFF_MS, isTransient } from "./retry.ts";
import { Key } from "./store.ts";

export interface ReadRecord {
  conversation: Conversation;
  mid: number;
  rewindEpoch: number;
  /** Set if it also clears `markedUnread`, which the server does only for a position that advances. */
  clearsMark?: boolean;
  /** The server's name for that mark. */
  checkpoint?: string;
}

export interface PushRecord {
  provider: PushInfo["providers"][number];
  address: string;
}

interface Host extends Context {
  changed(chat: Chat): void;
}

interface Task {
  run(): Promise<void>;
  isRunning?: boolean;
  timer?: ReturnType<typeof setTimeout>;
}

export class Deferred {
  #host: Host;
  #push?: PushRecord;
  /** The positions that the server does not have yet. `shown` is the list's entry `listed` with that position. */
  #reads = new Map<Chat, { record: ReadRecord; listed?: ConversationSummary; shown?: ConversationSummary }>();
  /** The first attempt to send each conversation's latest position. */
  #sent = new WeakMap<Chat, Promise<void>>();
  /** By storage key. */
  #tasks = new Map<string, Task>();

  constructor(host: Host, push?: PushRecord) {
    this.#host = host;
    this.#push = push;
  }

  get hasPush(): boolean {
    return this.#push !== undefined;
  }

  restore(chat: Chat, record: ReadRecord): void {
    void this.#sendRead(chat, record, true);
  }

  async markRead(chat: Chat, mid: number): Promise<void> {
    const [{ conversation, rewindEpoch, summary }, pending] = [chat, this.#reads.get(chat)?.record];
    const [known, clearsMark] = [pending?.rewindEpoch === rewindEpoch ? pending : undefined, summary?.markedUnread];
    if (known && known.mid >= mid && (known.clearsMark || !clearsMark)) return;
    const checkpoint = this.#host.client.syncedList().wireOf(conversation)?.checkpoint;
    const record = { conversation, mid: Math.max(mid, known?.mid ?? 0), rewindEpoch, clearsMark, checkpoint };
    this.#host.store.set(Key.read(chat.id), record);
    const sent = this.#sendRead(chat, record, !this.#host.login());
    this.#sent.set(chat, sent);
    this.#host.changed(chat);
    await Promise.all([sent, this.#host.store.flush()]);
  }

  /** Resolves once no first attempt to send the conversation's read position is in flight. */
  async readSent(chat: Chat): Promise<void> {
    await this.#sent.get(chat)?.catch(() => {});
  }

  /** Returns the conversation's entry in the list, as it will be once the server has its read position. */
  summaryOf(chat: Chat): ConversationSummary | undefined {
    const [{ summary: listed }, read] = [chat, this.#reads.get(chat)];
    if (!listed || read?.record.rewindEpoch !== chat.rewindEpoch) return listed;
    if (read.listed !== listed) {
      const { mid, clearsMark } = read.record;
      const unseenMentions = unseenAfter(listed.unseenMentions, mid);
      const marks = {
        unseenMentions,
        mentions: unseenMentions?.length ?? 0,
        ...(clearsMark && { markedUnread: undefined }),
      };
      const counts = mid >= (listed.preview?.mid ?? 0) && { unread: 0 };
      Object.assign(read, {
        listed,
        shown: { ...listed, ...counts, ...marks, readMid: Math.max(listed.readMid, mid) },
      });
    }
    return read.shown;
  }

  /** A registration that the server refuses at once is not stored. */
  async registerPush(record: PushRecord): Promise<void> {
    const previous = this.#push;
    try {
      this.#setPush(record);
      await this.#sendPush(record);
    } catch (error) {
      if (this.#push === record) this.#setPush(previous);
      throw error;
    }
    await this.#host.store.flush();
  }

  async unregisterPush(): Promise<void> {
    this.#setPush(undefined);
    this.#cancel(Key.push);
    await Promise.all([this.#host.client.unregisterPush(), this.#host.store.flush()]);
  }

  /** Call it when the connection's state changes. It ends the waits before retries. */
  connectionChanged(): void {
    // A registration expires, so each login renews it.
    if (this.#push) this.#sendPush(this.#push).catch(this.#host.failed);
    for (const [key, task] of this.#tasks) this.#attempt(key, task, 0).catch(this.#host.failed);
  }

  #setPush(record?: PushRecord): void {
    this.#push = record;
    this.#host.store.set(Key.push, record);
  }

  #sendPush({ provider, address }: PushRecord): Promise<void> {
    return this.#start(Key.push, () => this.#host.client.registerPush(provider, address));
  }

  /** A read that has waited must not remove an unread mark that another device has set since. */
  #sendRead(chat: Chat, record: ReadRecord, isQueued: boolean): Promise<void> {
    const { client, store } = this.#host;
    let hasWaited = isQueued;
    this.#reads.set(chat, { record });
    return this.#start(Key.read(chat.id), async () => {
      const [ofRead, ofMark] = hasWaited ? ["", record.checkpoint] : [];
      hasWaited = true;
      try {
        // After a rewind, its `mid` may name an unread message.
        if (record.mid && record.rewindEpoch === client.rewindEpoch)
          await client.markRead(chat.conversation, record.mid, ofRead);
        if (record.clearsMark) await client.setPreferences(chat.conversation, { markedUnread: false }, ofMark);
      } catch (error) {
        // A refusal, as after leaving a room, leaves nothing to do.
        if (isTransient(error) || client.state === "closed") throw error;
      }
      if (this.#reads.get(chat)?.record !== record) return;
      this.#reads.delete(chat);
      store.set(Key.read(chat.id), undefined);
      this.#host.changed(chat);
    });
  }

  /** Replaces a task. Online, it resolves after the first attempt, and fails if the server refuses that for good. */
  #start(key: string, run: Task["run"]): Promise<void> {
    const task = { run };
    this.#cancel(key);
    this.#tasks.set(key, task);
    return this.#attempt(key, task, 0);
  }

  #cancel(key: string): void {
    clearTimeout(this.#tasks.get(key)?.timer);
    this.#tasks.delete(key);
  }

  async #attempt(key: string, task: Task, failures: number): Promise<void> {
    const isWanted = () => this.#tasks.get(key) === task && this.#host.client.state !== "closed";
    clearTimeout(task.timer);
    if (task.isRunning || !this.#host.login()) return;
    task.isRunning = true;
    try {
      await task.run();
    } catch (error) {
      if (!isWanted()) return;
      if (!isTransient(error)) {
        this.#cancel(key);
        throw error;
      }
      const retry = () => this.#attempt(key, task, failures + 1).catch(this.#host.failed);
      task.timer = setTimeout(retry, backoffMs(BACKOFF_MS, failures));
      return;
    } finally {
      task.isRunning = false;
    }
    if (isWanted()) this.#cancel(key);
  }
}
