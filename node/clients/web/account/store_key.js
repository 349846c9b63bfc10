// The keys of the page's stores. Each is in an IndexedDB database, and ends with it. A script can use it, but not export it.

import { indexedDbStorage } from "@timcluster/client/app";

/** @import { StorageChange } from "@timcluster/client/app" */

const ENTRY = "key";

/** Only secure contexts have WebCrypto. */
export const canEncrypt = Boolean(globalThis.crypto?.subtle);

export class StoreKey {
  #name;

  /** @param {string} name The database's. */
  constructor(name) {
    this.#name = name;
    this.database = indexedDbStorage(name);
  }

  /** IndexedDB stores a key as it does a string. @returns {Promise<CryptoKey | undefined>} */
  async read() {
    return /** @type {CryptoKey | undefined} */ ((await this.database.read(ENTRY))[0]?.[1]);
  }

  /**
   * Returns the key, and creates it if there is none. Tabs that do so at the same time get the same.
   * @param {(key: CryptoKey) => Promise<StorageChange[]>} [initial] Returns entries to store in one transaction with a new key.
   * @returns {Promise<CryptoKey>}
   */
  async obtain(initial) {
    const create = async () => {
      const key = await crypto.subtle.generateKey({ name: "AES-GCM", length: 256 }, false, ["encrypt", "decrypt"]);
      const value = /** @type {string} */ (/** @type {unknown} */ (key));
      await this.database.write([[ENTRY, value], ...((await initial?.(key)) ?? [])]);
      return key;
    };
    return (await this.read()) ?? navigator.locks.request(this.#name, async () => (await this.read()) ?? create());
  }
}
