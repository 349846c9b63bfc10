// The list and the messages of a user who stays logged in. They are only a copy of the server's, so they can be dropped at any time.

import { indexedDbStorage, memoryStorage } from "@timcluster/client/app";
import { lastingLogin } from "../shared/storage.js";

/** @import { AppStorage, StorageChange } from "@timcluster/client/app" */

const PREFIX = "tim.history.";

/** It moves to memory if IndexedDB fails, so that a full or disabled storage stops no message. @implements {AppStorage} */
export class History {
  #database;
  /** @type {AppStorage | undefined} */
  #stored;
  /** @type {AppStorage | undefined} */
  #memory;

  /** @param {string} name The login's. */
  constructor(name) {
    this.#database = PREFIX + name;
  }

  /** @param {string} prefix */
  read(prefix) {
    return this.#use((storage) => storage.read(prefix));
  }

  /** @param {StorageChange[]} changes */
  write(changes) {
    return this.#use((storage) => storage.write(changes));
  }

  /** Deletes the stored copy, and continues in memory. */
  erase() {
    try {
      if (!this.#memory) indexedDB.deleteDatabase(this.#database);
    } catch {
      // The browser blocks storage.
    }
    this.#memory ??= memoryStorage();
    return this.#memory;
  }

  /** @template T @param {(storage: AppStorage) => Promise<T>} work @returns {Promise<T>} */
  async #use(work) {
    // Browsers close the connection of a page in the background, which fails one call.
    for (let attempts = 0; attempts < 2 && !this.#memory; attempts++) {
      try {
        this.#stored ??= indexedDbStorage(this.#database);
        return await work(this.#stored);
      } catch {}
    }
    return work(this.erase());
  }
}

/** Deletes every history whose login is no longer stored. */
export async function eraseOtherHistories() {
  try {
    for (const { name = "" } of await indexedDB.databases()) {
      if (name.startsWith(PREFIX) && name.slice(PREFIX.length) !== lastingLogin.get()?.name)
        indexedDB.deleteDatabase(name);
    }
  } catch {
    // The browser blocks storage.
  }
}
