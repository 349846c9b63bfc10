// `client.encryption`: the account's identity and devices, and trust in its contacts.

import { toAccount } from "./address.ts";
import type { DeviceKeys, Host } from "./device_keys.ts";
import { toTarget } from "./extension.ts";
import type { Conversation, Member } from "./model.ts";
import { loadModule } from "./wasm.ts";

/** `needsRecoveryKey`: the account has an identity, and this device has not been added to it. */
export type EncryptionStatus = "notSetUp" | "needsRecoveryKey" | "ready" | "removed";

export interface Identity {
  fingerprint: string;
  /** `changed`: nothing is sent to the account until `accept`. */
  trust: "unverified" | "verified" | "changed";
}

/** A device that holds the account's keys. */
export interface KeyDevice {
  id: string;
  name: string;
  addedMs: number;
  current: boolean;
}

export class Encryption {
  #keys: DeviceKeys;
  #host: Host;
  #enabled: (conversation: Conversation) => void;

  constructor(keys: DeviceKeys, host: Host, enabled: (conversation: Conversation) => void) {
    this.#keys = keys;
    this.#host = host;
    this.#enabled = enabled;
  }

  /** Also exchanges pinned identities with the account's other devices. */
  async status(): Promise<EncryptionStatus> {
    if (await this.#keys.exist()) return this.#keys.run("sync");
    const { records = [] } = await this.#host.request("records", { accounts: [this.#host.account()] });
    return records.length > 0 ? "needsRecoveryKey" : "notSetUp";
  }

  /** Have the user save it before you pass it to `create` or `reset`. */
  async generateRecoveryKey(): Promise<string> {
    return (await loadModule()).generateRecoveryKey();
  }

  /** Creates the account's identity, with this device as its first. */
  create(recoveryKey: string, deviceName: string): Promise<void> {
    return this.#change(this.#keys.run("create", { recoveryKey, name: deviceName }));
  }

  /** Replaces the identity, for a lost recovery key. Contacts must accept it, and new devices cannot read history. */
  reset(recoveryKey: string, deviceName: string): Promise<void> {
    return this.#change(this.#keys.run("reset", { recoveryKey, name: deviceName }));
  }

  /** Adds this device to the account's identity. A ninth device replaces the oldest. */
  addDevice(recoveryKey: string, deviceName: string): Promise<void> {
    return this.#change(this.#keys.run("addDevice", { recoveryKey, name: deviceName }));
  }

  /** For a client that is logged in as an address: creates its keys, or adds this device to them. */
  setUpAddress(recoveryKey: string, deviceName: string): Promise<void> {
    return this.#change(this.#keys.run("setUpAddress", { recoveryKey, name: deviceName }));
  }

  devices(): Promise<KeyDevice[]> {
    return this.#keys.run("devices");
  }

  /** Logs another device out and replaces the keys that it holds. Change the password too if the device was lost. */
  removeDevice(recoveryKey: string, id: string): Promise<void> {
    return this.#change(this.#keys.run("removeDevice", { recoveryKey, id }));
  }

  /** Deletes this device's keys from the store. It then needs the recovery key again. */
  deleteLocalKeys(): Promise<void> {
    return this.#change(this.#keys.delete());
  }

  /** Returns this account's fingerprint, if this device has its keys. */
  async fingerprint(): Promise<string | undefined> {
    return (await this.#keys.exist()) ? ((await this.#keys.run<string | null>("fingerprint")) ?? undefined) : undefined;
  }

  /** Returns another account's identity, if it has one, and pins it on first use. */
  async identity(account: string): Promise<Identity | undefined> {
    return (await this.#keys.run<Identity | null>("contact", { account: toAccount(account) })) ?? undefined;
  }

  /** Records that the user has compared the fingerprint over another channel. */
  verify(account: string, fingerprint: string): Promise<void> {
    return this.#keys.run("verify", { account: toAccount(account), fingerprint });
  }

  /** Accepts an account's changed identity, unverified. */
  accept(account: string, fingerprint: string): Promise<void> {
    return this.#keys.run("accept", { account: toAccount(account), fingerprint });
  }

  /** Returns the private names of accounts, which only this account's devices see. */
  async names(): Promise<Map<string, string>> {
    return new Map(Object.entries((await this.#keys.exist()) ? await this.#keys.run<object>("names") : {}));
  }

  /** An empty name removes the private one. */
  setName(account: string, name: string): Promise<void> {
    return this.#keys.run("setName", { account: toAccount(account), name });
  }

  /** Encrypts a direct conversation, or a new private room without other members. This is final. */
  async enable(conversation: Conversation): Promise<void> {
    await this.#keys.run("enable", { chat: toTarget(conversation) });
    this.#enabled(conversation);
  }

  /** Returns whether each member of an encrypted room receives keys. */
  members(room: string): Promise<Member[]> {
    return this.#keys.run("members", { room });
  }

  /** Founder only: admits members again after their identity has changed. `addMember` admits new ones. */
  admit(room: string, accounts: string[]): Promise<void> {
    return this.#keys.run("admit", { room, accounts: accounts.map(toAccount) });
  }

  async #change(change: Promise<void>): Promise<void> {
    await change;
    this.#keys.privateHost?.keysChanged();
  }
}
