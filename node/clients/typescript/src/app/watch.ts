// Keeps the server informed of the room that the app shows.

import { backoffMs } from "../backoff.ts";
import type { Context } from "./context.ts";
import { BACKOFF_MS, isTransient } from "./retry.ts";

export class Watch {
  #context: Context;
  /** Undefined until the app opts in. */
  #shown?: { room?: string };
  /** The request that the server has last responded to. */
  #sent?: { shown: object; login: number };
  #settled = Promise.resolve();

  constructor(context: Context) {
    this.#context = context;
  }

  /** Resolves once the server sends the shown room's events, or the connection has ended. */
  get settled(): Promise<void> {
    return this.#settled;
  }

  get room(): string | undefined {
    return this.#shown?.room;
  }

  /** Returns whether that is a change. */
  show(room?: string): boolean {
    if (this.#shown && this.#shown.room === room) return false;
    this.#shown = { room };
    this.send();
    return true;
  }

  /** Call it after each login. One request is in flight at a time, so a resent one cannot overtake a later one. */
  send(): void {
    this.#settled = this.#settled.then(() => this.#send());
  }

  async #send(): Promise<void> {
    for (let failures = 0; ; failures++) {
      const [shown, login] = [this.#shown, this.#context.login()];
      if (!shown || !login || (this.#sent?.shown === shown && this.#sent.login === login)) return;
      const conversation = shown.room === undefined ? undefined : { room: shown.room };
      // An older node refuses it, and sends all events.
      const mustRetry = await this.#context.client.watch(conversation).then(() => false, isTransient);
      if (!mustRetry) this.#sent = { shown, login };
      if (!mustRetry || login !== this.#context.login()) return;
      await new Promise((resolve) => setTimeout(resolve, backoffMs(BACKOFF_MS, failures)));
    }
  }
}
