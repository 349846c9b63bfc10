// Fetches the messages that a timeline refers to without showing them: quotes and pins.

import type { Chat } from "./chat.ts";
import type { Context } from "./context.ts";
import { type TimelineItem, toTimelineItem } from "./items.ts";

const QUOTED_MAX = 1000;

export class References {
  #context: Context;
  #chat: Chat;
  #changed: () => void;
  #wanted = new Set<number>();
  /** Undefined until the application wants them. */
  #pins?: number[];
  #arePinsRequested = false;
  #lastRequest = 0;
  /** The responses to the requests up to this one are outdated. */
  #superseded = 0;

  constructor(context: Context, chat: Chat, changed: () => void) {
    this.#context = context;
    this.#chat = chat;
    this.#changed = changed;
  }

  get quotes(): Record<number, TimelineItem | null | undefined> {
    return Object.fromEntries([...this.#wanted].map((mid) => [mid, this.#item(mid)]));
  }

  get pins(): TimelineItem[] {
    return (this.#pins ?? []).flatMap((mid) => this.#item(mid) ?? []).filter(({ state }) => state === "sent");
  }

  lookUp(mid: number): TimelineItem | null | undefined {
    if (!this.#wanted.has(mid)) {
      if (this.#wanted.size >= QUOTED_MAX) return this.#item(mid) ?? undefined;
      this.#wanted.add(mid);
      this.#fetchQuote(mid);
    }
    return this.#item(mid);
  }

  async loadPins(): Promise<void> {
    const [{ client }, { state, conversation }] = [this.#context, this.#chat];
    this.#pins ??= [];
    if (!this.#mayFetch()) return;
    const number = ++this.#lastRequest;
    this.#arePinsRequested = true;
    const pins = await client.pins(conversation);
    if (number <= this.#superseded) return;
    this.#superseded = number;
    for (const message of pins) {
      state.quoted.set(message.mid, state.toItem(message));
      state.requests.set(message.mid, pins);
    }
    this.#pins = pins.map(({ mid }) => mid).sort((one, other) => other - one);
    this.#changed();
  }

  pinsChanged(): void {
    this.#arePinsRequested = false;
  }

  /** Call it after a rewind, and when nothing shows the references. */
  clear(): void {
    this.#wanted.clear();
    this.#chat.state.dropQuoted();
    this.#pins &&= [];
    this.#superseded = this.#lastRequest;
    this.pinsChanged();
  }

  /** Requests what is missing or outdated. The next login repeats a failed request. */
  fetch(): void {
    const arePinsDue = this.#pins && !this.#arePinsRequested;
    if (arePinsDue) this.loadPins().catch(() => {});
    const lost = arePinsDue ? [] : (this.#pins ?? []).filter((mid) => this.#item(mid) === null);
    for (const mid of [...this.#wanted, ...lost]) this.#fetchQuote(mid);
  }

  #mayFetch(): boolean {
    return !this.#chat.isSystem && this.#context.login() > 0;
  }

  #item(mid: number): TimelineItem | null | undefined {
    const item = this.#chat.state.lookUp(mid);
    return item && toTimelineItem(item);
  }

  #fetchQuote(mid: number): void {
    const { state, conversation, isLoaded } = this.#chat;
    if (!isLoaded || !this.#mayFetch() || state.requests.has(mid) || mid <= state.floor || state.find(mid)) return;
    const request = this.#context.client.fetchMessage(conversation, mid).catch(() => undefined);
    state.requests.set(mid, request);
    void request.then((message) => {
      if (state.requests.get(mid) !== request) return;
      state.quoted.set(mid, message && state.toItem(message));
      this.#changed();
    });
  }
}
