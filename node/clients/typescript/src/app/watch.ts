// Keeps the server informed of the room that the app shows.

import { backoffMs } from "../backoff.ts";
import type { TimError } from "../errors.ts";
import type { Context } from "./context.ts";
import { BACKOFF_MS, isTransient } from "./retry.ts";

export class Watch {
  #context: Context;
  /** Undefined until the app opts in. `login` is the one in which the server has responded to it. */
  #shown?: { room?: string; login?: number };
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
      const shown = this.#shown;
      const login = this.#context.login();
      if (!shown || !login || shown.login === login) return;
      const conversation = shown.room === undefined ? undefined : { room: shown.room };
      const mustRetry = await this.#context.client.watch(conversation).catch((error: TimError) => {
        if (isTransient(error)) return true;
        // An older node does not know the operation, and sends all events.
        if (error.code && !/request\.op:/.test(error.message)) this.#context.failed(error);
        return false;
      });
      if (!mustRetry) {
        shown.login = login;
        return;
      }
      if (login !== this.#context.login()) return;
      await new Promise((resolve) => setTimeout(resolve, backoffMs(BACKOFF_MS, failures)));
    }
  }
}
