// The names and pictures of those whose messages an attended room shows.

import type { AttendedRoom, Author } from "../extension.ts";
import { BACKEND } from "../model.ts";
import type { Chat } from "./chat.ts";
import type { Context } from "./context.ts";

const ACCOUNTS_PER_REQUEST = 100;
/** All viewers ask after the same message, so the new authors of this period share one request. */
const PAUSE_MS = 1000;
/** A node may not know an author yet whose echo has arrived. */
const ATTEMPTS_MAX = 3;

export class Authors {
  all: Readonly<Record<string, Author>> = {};
  #context: Context;
  #chat: Chat;
  #changed: () => void;
  /** By account. One that is known needs no further attempt. */
  #attempts = new Map<string, number>();
  #isBusy = false;

  constructor(context: Context, chat: Chat, changed: () => void) {
    this.#context = context;
    this.#chat = chat;
    this.#changed = changed;
  }

  /** Has all of them fetched again. */
  outdate(): void {
    this.#attempts.clear();
  }

  /** Requests those that are missing, and forgets those whose messages are gone. */
  async fetch(room: AttendedRoom): Promise<void> {
    if (this.#isBusy || !this.#context.login()) return;
    const shown = this.#shown();
    const attempts = (account: string) => this.#attempts.get(account) ?? 0;
    const missing = [...shown].filter((account) => attempts(account) < ATTEMPTS_MAX).slice(-ACCOUNTS_PER_REQUEST);
    if (missing.length === 0) return;
    this.#isBusy = true;
    this.#attempts = new Map([...shown].map((account) => [account, attempts(account)]));
    for (const account of missing) this.#attempts.set(account, attempts(account) + 1);
    // The messages are readable without names.
    const found = await this.#request(room, missing).catch(() => new Map<string, Author>());
    for (const account of found.keys()) this.#attempts.set(account, ATTEMPTS_MAX);
    this.all = Object.fromEntries([...Object.entries(this.all), ...found].filter(([account]) => shown.has(account)));
    this.#changed();
    setTimeout(() => {
      this.#isBusy = false;
      this.#changed();
    }, PAUSE_MS);
  }

  #shown(): Set<string> {
    const { items, quoted } = this.#chat.state;
    const stored = [...quoted.values(), ...items].flatMap((item) => (item?.mid ? item.from : []));
    return new Set(stored.filter((account) => account !== BACKEND));
  }

  /** A node knows only the authors that it has shown to watchers, while a member can read every profile. */
  #request({ room, member }: AttendedRoom, accounts: string[]): Promise<Map<string, Author>> {
    const { client } = this.#context;
    return member ? client.profiles(accounts) : client.authors(room, accounts);
  }
}
