// One tab at a time has a storage and its connection. Tabs agree on that over a BroadcastChannel.
//
// A Web Lock shows at once that no tab has it. Pages without a secure context lack locks, and wait for a response instead.

import { abortReason } from "../platform.ts";

const RESPONSE_MS = 250;
/** A frozen tab does not hand over. */
const HANDOVER_MS = 3000;
/** A tab that crashes sends nothing. */
const POLL_MS = 2000;

/** A number is a claim. Of two at the same time, the higher wins. */
type Signal = number | "query" | "idle" | "busy" | "yielding" | "released";

class Channel {
  readonly name: string;
  readonly locks: LockManager | undefined = globalThis.navigator?.locks;
  readonly listeners = new Set<(signal: Signal) => void>();
  #port?: BroadcastChannel & { unref?(): void };

  constructor(name: string) {
    this.name = `timcluster.tabs.${name}`;
    if (typeof BroadcastChannel !== "function") return;
    this.#port = new BroadcastChannel(this.name);
    this.#port.onmessage = ({ data }) => {
      for (const listener of [...this.listeners]) listener(data);
    };
    this.#port.unref?.();
  }

  post(signal: Signal): void {
    this.#port?.postMessage(signal);
  }

  /** Resolves to the first of these signals, or to nothing after `limitMs`. */
  next(limitMs: number, ...wanted: Signal[]): Promise<Signal | undefined> {
    return new Promise((resolve) => {
      const listener = (signal?: Signal) => {
        if (signal && !wanted.includes(signal)) return;
        this.listeners.delete(listener);
        clearTimeout(timer);
        resolve(signal);
      };
      const timer = setTimeout(listener, limitMs);
      this.listeners.add(listener);
    });
  }

  close(): void {
    this.#port?.close();
    this.#port = undefined;
  }
}

export class Tab {
  /** Whether another tab has claimed the name since. */
  isLost = false;
  /** It has to call `release`. */
  onLost = () => {};
  isBusy = () => false;
  #channel: Channel;
  #rank = Date.now() + Math.random();
  #waiting = new AbortController();
  #unlock = () => {};

  /** Resolves once the previous tab has stopped writing. */
  static async claim(name: string): Promise<Tab> {
    const tab = new Tab(name);
    await tab.#wait();
    tab.#rank = 0;
    return tab;
  }

  private constructor(name: string) {
    this.#channel = new Channel(name);
    this.#channel.listeners.add((signal) => {
      if (signal === "query") this.#channel.post(this.isBusy() ? "busy" : "idle");
      else if (typeof signal === "number" && signal > this.#rank) this.#lose();
    });
    this.#channel.post(this.#rank);
  }

  release(): void {
    this.#unlock();
    this.#channel.post("released");
    this.#channel.close();
  }

  #lose(): void {
    this.isLost = true;
    this.#channel.post("yielding");
    this.#waiting.abort();
    this.onLost();
  }

  async #wait(): Promise<void> {
    const channel = this.#channel;
    if (channel.locks) {
      const timer = setTimeout(() => this.#waiting.abort(), HANDOVER_MS);
      const isLocked = await this.#lock({ signal: this.#waiting.signal });
      clearTimeout(timer);
      if (isLocked || this.isLost || (await this.#lock({ steal: true }))) return;
    }
    if (await channel.next(RESPONSE_MS, "yielding")) await channel.next(HANDOVER_MS, "released");
  }

  /** Resolves to whether it has the lock. A browser that blocks storage refuses it. */
  #lock(options: LockOptions): Promise<boolean> {
    return new Promise((resolve) => {
      let isHeld = false;
      const hold = () =>
        new Promise<void>((unlock) => {
          [isHeld, this.#unlock] = [true, unlock];
          resolve(true);
        });
      this.#channel.locks
        ?.request(this.#channel.name, options, hold)
        .catch(() => (isHeld ? this.#lose() : resolve(false)));
    });
  }
}

/** Returns the state of the tab that has the name, if there is one. */
async function holder(channel: Channel, limitMs: number): Promise<Signal | undefined> {
  const locks = await channel.locks?.query().catch(() => undefined);
  const requests = [...(locks?.held ?? []), ...(locks?.pending ?? [])];
  if (locks && !requests.some(({ name }) => name === channel.name)) return undefined;
  channel.post("query");
  return (await channel.next(locks ? HANDOVER_MS : limitMs, "idle", "busy")) ?? (locks && "idle");
}

/**
 * Resolves when this tab should open the messenger whose option `tabs` is `name`: it is visible and no other has it, or the
 * user comes to it while the other is not busy. Pass `now` when the page loads, which counts as the user's coming.
 */
export function tabTurn(name: string, signal?: AbortSignal, { now = false } = {}): Promise<void> {
  const [channel, waiting] = [new Channel(name), new AbortController()];
  const page: Document | undefined = globalThis.document;
  let timer: ReturnType<typeof setInterval>;
  return new Promise<void>((resolve, reject) => {
    const check = async (isWanted: boolean, isLoading = false) => {
      if (page?.hidden && !isLoading) return;
      const state = await holder(channel, isWanted ? RESPONSE_MS : POLL_MS);
      if (!state || (state === "idle" && isWanted && !page?.hidden)) resolve();
    };
    const [abort, until] = [() => reject(abortReason(signal)), { signal: waiting.signal }];
    if (signal?.aborted) return abort();
    signal?.addEventListener("abort", abort, until);
    page?.defaultView?.addEventListener("focus", () => check(true), until);
    page?.addEventListener("visibilitychange", () => check(true), until);
    timer = setInterval(() => check(false), POLL_MS);
    if (now) void check(true, true);
  }).finally(() => {
    clearInterval(timer);
    waiting.abort();
    channel.close();
  });
}
