// A value that changes, in the form that React's `useSyncExternalStore` takes.

/** Both functions can be passed without their object. */
export interface Observable<Snapshot> {
  /** Returns the same object until something changes. Its unchanged parts also stay the same objects. */
  readonly getSnapshot: () => Snapshot;
  /** Calls `listener` after changes, and returns a function that stops that. */
  readonly subscribe: (listener: () => void) => () => void;
}

/** Whether two objects or arrays have identical members. */
export function isShallowEqual(one: object, other: object): boolean {
  const entries = Object.entries(one);
  return (
    entries.length === Object.keys(other).length && entries.every(([key, value]) => Reflect.get(other, key) === value)
  );
}

/** Returns `previous` if `next` has the same members. */
export const reuse = <Value extends object>(previous: Value | undefined, next: Value): Value =>
  previous && isShallowEqual(previous, next) ? previous : next;

/** Computes its snapshot when it is read, and notifies once for all changes of a tick. */
export class Computed<Snapshot extends object> implements Observable<Snapshot> {
  /** Set it if `compute` itself returns the same object until something changes, which saves comparing a long list. */
  isStable = false;
  #compute: (previous?: Snapshot) => Snapshot;
  #subscribersChanged?: () => void;
  #listeners = new Set<{ listener: () => void }>();
  #snapshot?: Snapshot;
  #isOutdated = true;
  #isNotifying = false;

  constructor(compute: (previous?: Snapshot) => Snapshot, subscribersChanged?: () => void) {
    this.#compute = compute;
    this.#subscribersChanged = subscribersChanged;
  }

  get hasSubscribers(): boolean {
    return this.#listeners.size > 0;
  }

  readonly getSnapshot = (): Snapshot => {
    if (this.#isOutdated || !this.#snapshot) {
      const next = this.#compute(this.#snapshot);
      this.#snapshot = this.isStable ? next : reuse(this.#snapshot, next);
    }
    this.#isOutdated = false;
    return this.#snapshot;
  };

  readonly subscribe = (listener: () => void): (() => void) => {
    const subscription = { listener };
    this.#listeners.add(subscription);
    this.#subscribersChanged?.();
    return () => void (this.#listeners.delete(subscription) && this.#subscribersChanged?.());
  };

  changed(): void {
    this.#isOutdated = true;
    // An old snapshot would keep erased and unloaded messages in memory.
    if (!this.hasSubscribers && this.#subscribersChanged) this.#snapshot = undefined;
    if (this.#isNotifying || !this.hasSubscribers) return;
    this.#isNotifying = true;
    void Promise.resolve().then(() => {
      this.#isNotifying = false;
      this.notify();
    });
  }

  /** Calls the listeners now. React resets a controlled field whose value has not changed by the end of its event. */
  notify(): void {
    for (const { listener } of [...this.#listeners]) (async () => listener())().catch(console.error);
  }
}

/** Resolves once `holds`, which it checks now and after each change. */
export function until({ subscribe }: Observable<unknown>, holds: () => boolean): Promise<void> {
  return new Promise((resolve) => {
    const check = () => {
      if (!holds()) return;
      stop();
      resolve();
    };
    const stop = subscribe(check);
    check();
  });
}
