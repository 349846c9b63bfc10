// Stored copies of profiles, room details or member lists, which are fetched again while they have a subscriber.

import { backoffMs } from "../backoff.ts";
import { Code } from "../errors.ts";
import type { Context } from "./context.ts";
import { Computed, type Observable } from "./observable.ts";
import { BACKOFF_MS, isTransient } from "./retry.ts";

export interface Stored<Value> {
  /** Undefined until it is loaded, and if the server does not show it to this account. */
  value?: Value;
  /** Whether the server has confirmed it since the latest login and the latest change. */
  isCurrent: boolean;
}

export interface StoredValue<Value> extends Observable<Stored<Value>> {
  /** Fetches it again, for a change that the server does not report, such as that of a non-friend's profile. */
  refresh(): void;
}

interface Entry<Value> {
  id: string;
  value?: Value;
  isLoaded?: boolean;
  state: "stale" | "fetching" | "current";
  view: Computed<Stored<Value>>;
}

interface Source<Value> {
  key(id: string): string;
  /** Omits unknown IDs. */
  fetch(ids: string[]): Promise<Map<string, Value>>;
  idsPerRequest: number;
}

export class Directory<Value> {
  #context: Context;
  #source: Source<Value>;
  #entries = new Map<string, Entry<Value>>();
  /** The entries that may need a request. Most others have no subscriber. */
  #wanted = new Set<Entry<Value>>();
  #isFetching = false;
  #failures = 0;
  #retry?: ReturnType<typeof setTimeout>;

  constructor(context: Context, source: Source<Value>) {
    this.#context = context;
    this.#source = source;
    context.client.on("state", () => this.refresh());
    context.client.on("rewind", () => this.refresh());
  }

  get(id: string): StoredValue<Value> {
    return Object.assign(this.#entry(id).view, { refresh: () => this.refresh(id) });
  }

  /** Marks one entry, or else all, as outdated. */
  refresh(id?: string): void {
    for (const entry of id === undefined ? this.#entries.values() : [this.#entries.get(id)]) {
      if (!entry) continue;
      this.#wanted.add(entry);
      Object.assign(entry, { state: "stale" }).view.changed();
    }
    void this.#fetch();
  }

  delete(id: string): void {
    this.#set(this.#entry(id), undefined);
    this.refresh(id);
  }

  #entry(id: string): Entry<Value> {
    const entry: Entry<Value> = this.#entries.get(id) ?? {
      id,
      state: "stale",
      view: new Computed<Stored<Value>>(
        () => ({ value: entry.value, isCurrent: entry.state === "current" }),
        () => void this.#load(entry),
      ),
    };
    this.#entries.set(id, entry);
    return entry;
  }

  async #load(entry: Entry<Value>): Promise<void> {
    this.#wanted.add(entry);
    void this.#fetch();
    if (entry.isLoaded) return;
    // The store has reported a failure.
    const value = await this.#context.store.get<Value>(this.#source.key(entry.id)).catch(() => undefined);
    if (!entry.isLoaded) Object.assign(entry, { value, isLoaded: true }).view.changed();
  }

  #set(entry: Entry<Value>, value: Value | undefined): void {
    if (!entry.isLoaded || JSON.stringify(value) !== JSON.stringify(entry.value)) {
      Object.assign(entry, { value, isLoaded: true });
      this.#context.store.set(this.#source.key(entry.id), value);
    }
    entry.view.changed();
  }

  async #fetch(): Promise<void> {
    clearTimeout(this.#retry);
    if (this.#isFetching) return;
    this.#isFetching = true;
    // The subscriptions of one tick share a request.
    await undefined;
    try {
      for (let batch = this.#due(); batch.length > 0; batch = this.#due()) await this.#fetchBatch(batch);
      this.#failures = 0;
    } catch {
      if (this.#context.login()) this.#retry = setTimeout(() => this.#fetch(), backoffMs(BACKOFF_MS, this.#failures++));
    }
    this.#isFetching = false;
  }

  #due(): Entry<Value>[] {
    const due: Entry<Value>[] = [];
    for (const entry of this.#wanted) {
      if (due.length === this.#source.idsPerRequest) break;
      if (entry.state !== "current" && entry.view.hasSubscribers) due.push(entry);
      else this.#wanted.delete(entry);
    }
    return this.#context.login() ? due : [];
  }

  async #fetchBatch(batch: Entry<Value>[]): Promise<void> {
    for (const entry of batch) entry.state = "fetching";
    const found = await this.#source.fetch(batch.map(({ id }) => id)).catch((error) => {
      if (isTransient(error) || error.kind !== "rejected" || error.code === Code.Limit) throw error;
    });
    for (const entry of batch) {
      if (entry.state === "fetching") entry.state = "current";
      this.#set(entry, found?.get(entry.id));
    }
  }
}
