// Saves an address's ledger beside its device's keys.

import { type DeviceStore, outboxOf } from "./device_store.ts";
import { TimError } from "./errors.ts";
import { isSame, type Ledger } from "./ledger.ts";
import { fromUtf8, toUtf8 } from "./platform.ts";

const CONFLICTS_MAX = 3;

export class LedgerStore {
  ledger: Ledger = [];
  #store: DeviceStore;
  #account: string;
  #key: string;
  #report: (error: TimError) => void;
  #stored?: Uint8Array;
  /** Unset until the store has shown that it tells the key from the account. */
  #isUsable = false;
  #hasFailed = false;
  #tail: Promise<void>;

  constructor(store: DeviceStore, account: string, report: (error: TimError) => void) {
    this.#store = store;
    this.#account = account;
    this.#key = outboxOf(account);
    this.#report = report;
    this.#tail = this.#load().catch((cause) => this.#failed(cause));
  }

  /** Resolves once the change is saved. A host has the writes, so a failed save does not fail them. */
  change(change: (ledger: Ledger) => Ledger): Promise<void> {
    this.#tail = this.#tail.then(() => this.#save(change)).catch((cause) => this.#failed(cause));
    return this.#tail;
  }

  async #save(change: (ledger: Ledger) => Ledger): Promise<void> {
    if (!this.#isUsable) await this.#load().catch((cause) => this.#failed(cause));
    for (let conflicts = 0; conflicts < CONFLICTS_MAX; conflicts++) {
      const [before, entries] = [this.ledger, change(this.ledger)];
      this.ledger = entries;
      if (!this.#isUsable || isSame(before, entries)) return;
      const bytes = entries.length > 0 ? toUtf8(JSON.stringify({ entries })) : undefined;
      if (await this.#store.save(this.#key, bytes, this.#stored)) {
        this.#stored = bytes;
        return;
      }
      // Another client of this device has saved its ledger.
      this.ledger = before;
      await this.#load();
    }
    throw new Error("another client keeps changing it");
  }

  /** A store that holds a single state returns the device's keys for any name, and must not be overwritten. */
  async #load(): Promise<void> {
    const [keys, stored] = [await this.#store.load(this.#account), await this.#store.load(this.#key)];
    const entries = stored && JSON.parse(fromUtf8(stored)).entries;
    this.#isUsable = stored ? Array.isArray(entries) : keys !== undefined;
    this.#stored = stored;
    if (stored && this.#isUsable) this.ledger = entries;
  }

  #failed(cause: unknown): void {
    const text = `cannot save the outbox, so it lasts only until this client closes: ${cause}`;
    if (!this.#hasFailed) this.#report(new TimError("encryption", text, { reason: "store", cause }));
    this.#hasFailed = true;
  }
}
