// The storage that an application supplies, and its implementations for browsers and for tests.

/** An undefined value deletes the key. */
export type StorageChange = [key: string, value: string | undefined];

/** A map of strings for one account on one device. It holds messages in plain text. */
export interface AppStorage {
  /** Set if tabs share it: the default of the option `tabs`. */
  readonly sharedAs?: string;
  /** Returns the entries whose key starts with `prefix`, in any order. Keys are ASCII. */
  read(prefix: string): Promise<[key: string, value: string][]>;
  /** Applies all changes or none, and resolves once they are durable. */
  write(changes: StorageChange[]): Promise<void>;
}

export type StorageFailure = "full" | "damaged" | "unavailable" | "otherAccount" | "newerVersion" | "wrongKey";

export class StorageError extends Error {
  override readonly name = "StorageError";
  readonly reason: StorageFailure;

  constructor(reason: StorageFailure, message: string, options?: { cause: unknown }) {
    super(message, options);
    this.reason = reason;
  }
}

/** Returns a storage that lasts as long as the object. */
export function memoryStorage(): AppStorage {
  /** By the first two parts of the key, so that reading a conversation's messages visits no others. */
  const groups = new Map<string, Map<string, string>>();
  const groupOf = (key: string) => /^[^/]*\/[^/]*\//.exec(key)?.[0] ?? "";
  return {
    async read(prefix) {
      const name = groupOf(prefix);
      const searched = name ? [groups.get(name) ?? []] : [...groups.values()];
      return searched.flatMap((group) => [...group]).filter(([key]) => key.startsWith(prefix));
    },
    async write(changes) {
      for (const [key, value] of changes) {
        const name = groupOf(key);
        const group = groups.get(name) ?? new Map<string, string>();
        value === undefined ? group.delete(key) : group.set(key, value);
        group.size > 0 ? groups.set(name, group) : groups.delete(name);
      }
    },
  };
}

/** Returns a storage in one key of `localStorage` or `sessionStorage`. Each write replaces it, so use `keep: "drafts"`. */
export function webStorage(area: WebArea | (() => WebArea), key: string): AppStorage {
  const open = () => (typeof area === "function" ? area() : area);
  const all = (): [string, string][] => {
    const text = open().getItem(key) ?? "[]";
    try {
      return [...new Map<string, string>(JSON.parse(text))];
    } catch {
      // The messenger reports an empty value as damaged.
      return [["device", ""]];
    }
  };
  return {
    read: async (prefix) => all().filter(([name]) => name.startsWith(prefix)),
    async write(changes) {
      const entries = [...new Map([...all(), ...changes])].filter(([, value]) => value !== undefined);
      if (entries.length > 0) open().setItem(key, JSON.stringify(entries));
      else open().removeItem(key);
    },
  };
}

interface WebArea {
  getItem(key: string): string | null;
  setItem(key: string, value: string): void;
  removeItem(key: string): void;
}

const ENTRIES = "entries";

/** Returns a storage in the IndexedDB database `name`. Use one name per account. */
export function indexedDbStorage(name: string): AppStorage {
  if (typeof indexedDB === "undefined") {
    throw new StorageError(
      "unavailable",
      "this runtime has no indexedDB; implement AppStorage, or use memoryStorage()",
    );
  }
  let opened: Promise<IDBDatabase> | undefined;
  const open = () =>
    new Promise<IDBDatabase>((resolve, reject) => {
      const request = indexedDB.open(name, 1);
      request.onupgradeneeded = () => request.result.createObjectStore(ENTRIES);
      request.onerror = () => reject(request.error);
      request.onsuccess = () => {
        // An open connection would block deleting the database.
        request.result.onversionchange = () => request.result.close();
        resolve(request.result);
      };
    });

  /** `start` makes the requests, and returns a function that gives the result. */
  async function transact<Result>(mode: IDBTransactionMode, start: (entries: IDBObjectStore) => () => Result) {
    try {
      opened ??= open();
      const transaction = (await opened).transaction(ENTRIES, mode, { durability: "strict" });
      return await new Promise<Result>((resolve, reject) => {
        transaction.onabort = () => reject(transaction.error);
        try {
          const result = start(transaction.objectStore(ENTRIES));
          transaction.oncomplete = () => resolve(result());
        } catch (error) {
          reject(error);
          transaction.abort();
        }
      });
    } catch (error) {
      // Browsers close the connections of pages in the background, so the next call opens a new one.
      opened?.then((database) => database.close()).catch(() => {});
      opened = undefined;
      throw error;
    }
  }

  return {
    sharedAs: name,
    read: (prefix) =>
      transact("readonly", (entries) => {
        const range = IDBKeyRange.bound(prefix, `${prefix}\uffff`);
        const [keys, values] = [entries.getAllKeys(range), entries.getAll(range)];
        return () => keys.result.map((key, index): [string, string] => [String(key), values.result[index]]);
      }),
    write: (changes) =>
      transact("readwrite", (entries) => {
        for (const [key, value] of changes) value === undefined ? entries.delete(key) : entries.put(value, key);
        return () => {};
      }),
  };
}
