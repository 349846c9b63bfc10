// Where a device keeps its encryption keys.

/** Keeps one opaque state per account. The state holds secret keys. */
export interface DeviceStore {
  load(account: string): Promise<Uint8Array | undefined>;
  /**
   * Replaces the state atomically, or deletes it if `state` is undefined. If several clients share the store, it must
   * return false and change nothing unless it still holds `previous`.
   */
  save(account: string, state: Uint8Array | undefined, previous: Uint8Array | undefined): Promise<boolean>;
}

export interface BrowserDeviceStore extends DeviceStore {
  /** Deletes all that it holds of an account: the keys, the private contacts with their messages, and an address's outbox. */
  erase(account: string): Promise<void>;
}

const STATES = "states";

/** The name under which a store holds an address's outbox. */
export const outboxOf = (account: string) => `${account}.outbox`;

export const sameBytes = (one?: Uint8Array, other?: Uint8Array) =>
  one?.length === other?.length && (one ?? new Uint8Array()).every((byte, index) => byte === other?.[index]);

/**
 * Returns a store for browsers, which tabs can share. If the browser blocks storage, it is empty and `save` fails.
 *
 * When it first saves a state, it requests persistent storage. `onEvictable` is called if it does not get it, with whether that
 * state is the account's first in this browser.
 */
export function indexedDbStore(name = "tim.encryption", onEvictable?: (isNew: boolean) => void): BrowserDeviceStore {
  let isRequested = false;
  const persist = async (isNew: boolean) => {
    if (isRequested) return;
    isRequested = true;
    // Only secure contexts have this API, and workers lack `persist`.
    const storage = globalThis.navigator?.storage;
    if (!(await (storage?.persist?.() ?? storage?.persisted?.())?.catch(() => false))) onEvictable?.(isNew);
  };

  const open = () =>
    new Promise<IDBDatabase>((resolve, reject) => {
      const request = indexedDB.open(name, 1);
      request.onupgradeneeded = () => request.result.createObjectStore(STATES);
      request.onsuccess = () => resolve(request.result);
      request.onerror = () => reject(request.error);
    });

  /** Reads the state and calls `change` in one transaction. Resolves to the state that was read. */
  const transact = (
    database: IDBDatabase,
    account: string,
    change?: (states: IDBObjectStore, stored?: Uint8Array) => void,
  ) =>
    new Promise<Uint8Array | undefined>((resolve, reject) => {
      const transaction = database.transaction(STATES, change ? "readwrite" : "readonly", { durability: "strict" });
      const states = transaction.objectStore(STATES);
      const read = states.get(account);
      read.onsuccess = () => change?.(states, read.result);
      transaction.oncomplete = () => resolve(read.result);
      transaction.onabort = () => reject(transaction.error);
    }).finally(() => database.close());

  return {
    load: (account) =>
      open().then(
        (database) => transact(database, account),
        () => undefined,
      ),
    async save(account, state, previous) {
      const replaced = await transact(await open(), account, (states, stored) => {
        if (!sameBytes(stored, previous)) return;
        if (state) states.put(state, account);
        else states.delete(account);
      });
      const isSaved = sameBytes(replaced, previous);
      // Not awaited, because Firefox asks the user.
      if (isSaved && state) void persist(!previous);
      return isSaved;
    },
    async erase(account) {
      await transact(await open(), account, (states) => {
        states.delete(account);
        states.delete(outboxOf(account));
      });
    },
  };
}
