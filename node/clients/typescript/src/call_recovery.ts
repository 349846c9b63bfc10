// Carries a call across a restart of the application: the callee rings again, and the caller completes its record.

import { type Signal, toContent, toSignal } from "./call_signals.ts";
import type { Client } from "./client.ts";
import { TimError } from "./errors.ts";
import type { Edit, Message } from "./model.ts";

/** Keeps one short text for an account on this device. It names the peer and the call, and has no keys. */
export interface CallStore {
  get(): string | null | undefined;
  set(text: string | undefined): void;
}

interface Saved {
  id: string;
  peer: string;
  /** The invitation. */
  mid: number;
  /** What the caller records if it vanishes now. */
  record?: Signal;
}

interface Host {
  receive(message: Message): Promise<void>;
  edited(edit: Edit): void;
}

export class CallRecovery {
  #store?: CallStore;
  #savedId?: string;
  #interrupted?: Saved;

  constructor(store?: CallStore) {
    this.#store = store;
    try {
      this.#interrupted = JSON.parse(store?.get() ?? "null") ?? undefined;
    } catch {}
    this.#savedId = this.#interrupted?.id;
  }

  save(saved: Saved): void {
    this.#savedId = saved.id;
    this.#write(JSON.stringify(saved));
  }

  forget(id: string): void {
    if (id !== this.#savedId) return;
    this.#savedId = undefined;
    this.#write(undefined);
  }

  /** Call it after each login. */
  async resume(client: Client, host: Host): Promise<void> {
    const saved = this.#interrupted;
    if (!saved) return;
    this.#interrupted = undefined;
    const [{ id, mid, record }, to] = [saved, { account: saved.peer }];
    try {
      const message = await client.fetchMessage(to, mid);
      const signal = message && toSignal(message);
      // After a rewind, the `mid` may name another message.
      const isOpen = signal?.id === id && (signal.type !== "record" || signal.outcome === "answered");
      if (isOpen && record) host.edited(await client.edit(to, mid, toContent(record)));
      this.forget(id);
      if (!message || !isOpen || record) return;
      await host.receive(message);
      // A record that arrived meanwhile has found no call to end.
      const latest = await client.fetchMessage(to, mid);
      if (latest) await host.receive(latest);
    } catch (error) {
      if (isOutage(error)) this.#interrupted = saved;
      else this.forget(id);
    }
  }

  /** A call works without its store. */
  #write(text: string | undefined): void {
    try {
      this.#store?.set(text);
    } catch {}
  }
}

const isOutage = (error: unknown) =>
  error instanceof TimError && ["disconnected", "timeout", "closed"].includes(error.kind);
