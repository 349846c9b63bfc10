// The drafts and the outbox of one login. They are in memory, so that a full or disabled storage stops no message, and
// saved beside the login. `isSaved` reports which messages a reload would find.

import { encryptedStorage, memoryStorage } from "@timcluster/client/app";
import { deleteDatabase, draftsKeyDatabase, encryptedDrafts, plainDrafts } from "../shared/storage.js";
import { canEncrypt, StoreKey } from "./store_key.js";

/** @import { AppStorage, StorageChange } from "@timcluster/client/app" */
/** @import { Slot } from "../shared/storage.js" */

/**
 * @typedef {object} Copy
 * @property {Slot<string>} slot
 * @property {Map<string, string>} [entries] What the slot holds. A slot that could not be read has none, and is never replaced.
 */

/** The app layer's directory of unsent messages and changes. */
const OUTBOX = "outbox/";

/** @param {Map<string, string>} entries */
const accountOf = (entries) => entries.get("device")?.match(/"account":"([^"]+)/)?.[1];

/** @implements {AppStorage} */
export class LoginArea {
  /** Set if the browser has deleted the key, or damaged a saved copy. */
  hasLostCopy = false;
  /** Called when `isSaved` may have changed. */
  onSaved = () => {};
  #memory = memoryStorage();
  /** In this order, each overrides the one before: only an older version of the page writes plaintext beside ciphertext. @type {[encrypted: Copy, lasting: Copy, session: Copy]} */
  #copies;
  /** @type {Copy | undefined} */
  #target;
  #database;
  /** @type {StoreKey | undefined} */
  #storeKey;
  /** @type {CryptoKey | undefined} */
  #key;
  /** @type {Promise<void> | undefined} */
  #loaded;
  /** @type {Promise<unknown>} */
  #saving = Promise.resolve();

  /** @param {string} name */
  constructor(name) {
    this.#database = draftsKeyDatabase(name);
    this.#copies = [
      { slot: encryptedDrafts(name) },
      { slot: plainDrafts(name, "localStorage") },
      { slot: plainDrafts(name, "sessionStorage") },
    ];
  }

  /** It changes nothing in the browser, because a tab that has lost its turn reads too. @param {string} prefix */
  async read(prefix) {
    this.#loaded ??= this.#load();
    await this.#loaded;
    return this.#memory.read(prefix);
  }

  /** Returns the account that last used it. */
  async account() {
    return accountOf(new Map(await this.read("device")));
  }

  /** @param {StorageChange[]} changes */
  async write(changes) {
    await this.#memory.write(changes);
    // The browser may have deleted the key since it was read.
    if (changes.some(([name, value]) => value && name.startsWith(OUTBOX))) this.#key = undefined;
    await this.save();
  }

  /** Whether the browser holds this unsent message or change. It never holds one with a file. @param {string} id */
  isSaved(id) {
    return this.#copies.some(({ entries }) => entries?.has(OUTBOX + id));
  }

  /** Starts saving: for the tab, or with `stays` for the browser. @param {boolean} stays @param {() => boolean} [isWanted] As for `save`. */
  persist(stays, isWanted) {
    this.#target = this.#copies[stays ? (canEncrypt ? 0 : 1) : 2];
    return this.save(isWanted);
  }

  /** Resolves to whether the browser holds every entry. @param {() => boolean} [isWanted] Checked just before each write. */
  save(isWanted = () => true) {
    const saved = this.#saving.then(() => this.#save(() => Boolean(this.#target) && isWanted()));
    this.#saving = saved.then(this.onSaved);
    return saved;
  }

  /** Deletes the saved copies and the key, and stops saving. */
  erase() {
    this.#target = undefined;
    for (const copy of this.#copies) {
      copy.slot.set(undefined);
      copy.entries = undefined;
    }
    deleteDatabase(this.#database);
    // A write in progress may be creating a key.
    this.#saving.then(() => deleteDatabase(this.#database));
  }

  get #keys() {
    this.#storeKey ??= new StoreKey(this.#database);
    return this.#storeKey;
  }

  async #load() {
    /** @type {Map<string, string>} */
    let all = new Map();
    for (const copy of this.#copies) {
      let text = copy.slot.get();
      try {
        if (text && copy === this.#copies[0]) text = await this.#decrypt(text);
        copy.entries = new Map(JSON.parse(text ?? "[]"));
      } catch (error) {
        // After any other error, IndexedDB may return the key at the next start.
        if (!(error instanceof SyntaxError)) continue;
        copy.entries = new Map();
        this.hasLostCopy = true;
      }
      // A name can pass to another account.
      const account = accountOf(copy.entries);
      all = new Map([...(account && account !== accountOf(all) ? [] : all), ...copy.entries]);
    }
    await this.#memory.write([...all]);
  }

  /** Returns an empty text if it is damaged, or its key is gone. @param {string} text */
  async #decrypt(text) {
    this.#key = await this.#keys.read();
    if (!this.#key) return "";
    const storage = await encryptedStorage({ read: async () => [["drafts", text]], write: async () => {} }, this.#key);
    return (await storage.read("").catch(() => []))[0]?.[1] ?? "";
  }

  /** @param {() => boolean} isWanted */
  async #save(isWanted) {
    const target = this.#target;
    if (!target) return false;
    const entries = new Map(await this.read(""));
    const isSaved = await this.#put(target, entries, isWanted);
    // After a failure the copies still shrink, so that a reload does not send a discarded message.
    for (const copy of this.#copies) {
      if (!copy.entries || !copy.slot.get() || (isSaved && copy === target)) continue;
      await this.#put(copy, new Map(isSaved ? [] : [...copy.entries].filter(([name]) => entries.has(name))), isWanted);
    }
    return isSaved;
  }

  /** Resolves to whether it has succeeded. @param {Copy} copy @param {Map<string, string>} entries @param {() => boolean} isWanted */
  async #put(copy, entries, isWanted) {
    let text = entries.size > 0 ? JSON.stringify([...entries]) : undefined;
    try {
      if (text && copy === this.#copies[0]) text = await this.#encrypt(text);
    } catch {
      return false;
    }
    if (!(copy.entries && isWanted() && copy.slot.set(text))) return false;
    copy.entries = entries;
    return true;
  }

  /** @param {string} text */
  async #encrypt(text) {
    // A connection that the browser has closed fails one call.
    this.#key ??= await this.#keys.obtain().catch(() => this.#keys.obtain());
    const result = memoryStorage();
    await (await encryptedStorage(result, this.#key)).write([["drafts", text]]);
    return (await result.read(""))[0]?.[1];
  }
}
