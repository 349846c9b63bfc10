// The list and the messages of a user who stays logged in. They are only a copy of the server's, so they can be dropped at any time.

import { encryptedStorage, indexedDbStorage, memoryStorage } from "@timcluster/client/app";
import { databaseNames, deleteDatabase, encryptedHistory, lastingLogin, plainHistory } from "../shared/storage.js";
import { packedStorage } from "./packed_storage.js";
import { canEncrypt, StoreKey } from "./store_key.js";

/** @import { AppStorage, StorageChange } from "@timcluster/client/app" */

/** @type {(name: string) => [plain: string, encrypted: string]} */
const databasesOf = (name) => [plainHistory(name), encryptedHistory(name)];

/** @param {AppStorage} storage @param {CryptoKey} key */
const encrypted = async (storage, key) => packedStorage(await encryptedStorage(storage, key));

/**
 * A plaintext history is copied in the transaction that stores the key, and deleted afterwards. The next start repeats
 * whichever step a crash has interrupted.
 * @param {[string, string]} databases
 */
async function open([plain, name]) {
  if (!canEncrypt) return indexedDbStorage(plain);
  const storeKey = new StoreKey(name);
  const key = await storeKey.obtain(async (key) => {
    const copy = memoryStorage();
    await (await encrypted(copy, key)).write(await indexedDbStorage(plain).read(""));
    return copy.read("");
  });
  deleteDatabase(plain);
  return encrypted(storeKey.database, key);
}

/** It moves to memory if IndexedDB fails, so that a full or disabled storage stops no message. @implements {AppStorage} */
export class History {
  #databases;
  /** @type {Promise<AppStorage> | undefined} */
  #stored;
  /** @type {AppStorage | undefined} */
  #memory;

  /** @param {string} name The login's. */
  constructor(name) {
    this.#databases = databasesOf(name);
  }

  /** @param {string} prefix */
  read(prefix) {
    return this.#use((storage) => storage.read(prefix));
  }

  /** @param {StorageChange[]} changes */
  write(changes) {
    return this.#use((storage) => storage.write(changes));
  }

  /** Deletes the stored copy with its key, and continues in memory. */
  erase() {
    if (!this.#memory) this.#databases.forEach(deleteDatabase);
    this.#memory ??= memoryStorage();
    return this.#memory;
  }

  /** @template T @param {(storage: AppStorage) => Promise<T>} work @returns {Promise<T>} */
  async #use(work) {
    // Browsers close the connection of a page in the background, which fails one call.
    for (let attempts = 0; attempts < 2 && !this.#memory; attempts++) {
      try {
        this.#stored ??= open(this.#databases);
        return await work(await this.#stored);
      } catch {
        // The database may be gone, and its key with it.
        this.#stored = undefined;
      } finally {
        // A call that `erase` has overtaken can create a database again.
        if (this.#memory) this.#databases.forEach(deleteDatabase);
      }
    }
    return work(this.erase());
  }
}

/** Deletes every history whose login is no longer stored. */
export async function eraseOtherHistories() {
  for (const name of await databaseNames()) {
    const login = lastingLogin.get();
    if (name.startsWith(plainHistory("")) && !(login && databasesOf(login.name).includes(name))) deleteDatabase(name);
  }
}
