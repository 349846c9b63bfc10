// The part of a conversation that a timeline shows: a number of messages up to a `mid`, by default the newest.

import { type Item, isPending, type Page, type Range } from "../timeline_state.ts";
import type { Chat } from "./chat.ts";
import type { Context } from "./context.ts";

/** Beyond `messagesMax`. A window that needs more returns to the newest messages. */
const DETACHED_MESSAGES_MAX = 10_000;

export class Window {
  #context: Context;
  #chat: Chat;
  #count: number;
  #end = Infinity;
  /** The newest message that the window has grown for. */
  #newest = Infinity;
  /** The oldest stored message when the window left the newest ones. */
  #storedFrom = 0;
  /** The latest move, while it loads. */
  #move?: object;

  constructor(context: Context, chat: Chat) {
    this.#context = context;
    this.#chat = chat;
    this.#count = context.settings.pageMessages;
  }

  get hasNewer(): boolean {
    return this.#end < Infinity;
  }

  get hasOlder(): boolean {
    const first = this.#chat.messages[0]?.mid ?? Infinity;
    return Math.min(first, this.#gaps[0]?.[0] ?? Infinity) < (this.#start || first);
  }

  get isMoving(): boolean {
    return this.#move !== undefined;
  }

  /** How many of the newest messages have to stay loaded. */
  get needed(): number {
    return this.hasNewer || this.#move ? Infinity : this.#count;
  }

  get items(): Item[] {
    const start = this.#start;
    const isShown = (item: Item & { change?: string }) =>
      isPending(item) ? !this.hasNewer || item.change : item.mid >= start && item.mid <= this.#end;
    return this.#chat.state.items.filter(isShown);
  }

  /** The highest `mid` in the window that the server has not confirmed. */
  get unverified(): number | undefined {
    const [, high] = this.#gaps.filter(([low]) => low <= this.#end).at(-1) ?? [];
    return high !== undefined && high >= this.#start ? Math.min(high, this.#end) : undefined;
  }

  showOlder(): void {
    this.#count = Math.min(this.#count, this.#messages.length) + this.#context.settings.pageMessages;
  }

  showNewest(count = this.#context.settings.pageMessages): void {
    // Paging back would otherwise reach these messages before those in between.
    if (this.hasNewer) this.#chat.state.unload(Math.min(this.#storedFrom - 1, this.#end));
    [this.#count, this.#end, this.#newest, this.#move] = [count, Infinity, Infinity, undefined];
  }

  /** Shows the page after `mid` with half a page before it, or without `mid`, adds the next page. */
  async move(mid?: number): Promise<void> {
    const [chat, { pageMessages: limit }, move] = [this.#chat, this.#context.settings, {}];
    const [after, context] = [mid ?? this.#end, Math.ceil(limit / 2)];
    const newer = () => chat.messages.filter((item) => item.mid > after);
    this.#move = move;
    try {
      await chat.update(() => {});
      if (!this.hasNewer) this.#storedFrom = chat.messages[0]?.mid ?? Infinity;
      let end = newer().length > limit ? newer()[limit - 1]?.mid : undefined;
      if (this.#context.login() && !chat.isSystem) {
        if (mid) await chat.fetch({ before: mid + 1, limit: context });
        await chat.fetch({ after, limit }, ({ messages, more }: Page) => {
          end = more ? messages.at(-1)?.mid : undefined;
        });
      }
      if (this.#move !== move) return;
      [this.#end, this.#newest] = [end ?? Infinity, Infinity];
      this.#count =
        (mid === undefined ? this.#count : context) + newer().filter((item) => item.mid <= this.#end).length;
    } finally {
      if (this.#move === move) this.#move = undefined;
    }
  }

  /** Grows with new messages, so that they do not push out those that the user may be reading. */
  follow(): void {
    const [messages, { messagesMax }] = [this.#messages, this.#context.settings];
    const added = messages.filter(({ mid }) => mid > this.#newest).length;
    this.#count = Math.max(this.#count, Math.min(this.#count + added, messages.length, messagesMax));
    this.#newest = messages.at(-1)?.mid ?? Infinity;
    const { floor, items } = this.#chat.state;
    if (this.hasNewer && (floor >= this.#end || items.length > messagesMax + DETACHED_MESSAGES_MAX)) this.showNewest();
  }

  get #messages(): Item[] {
    return this.#chat.messages.filter(({ mid }) => mid <= this.#end);
  }

  get #start(): number {
    return this.#messages.at(-this.#count)?.mid ?? 0;
  }

  get #gaps(): Range[] {
    return this.#chat.isSystem ? [] : this.#chat.state.gaps;
  }
}
