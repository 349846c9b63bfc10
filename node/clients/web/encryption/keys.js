// What the page knows about end-to-end encryption: this device's status, and which conversations and contacts use it. No DOM.

import { conversationId } from "@timcluster/client";

/** @import { Client, Conversation, ConversationSummary, EncryptionStatus, Identity, Message } from "@timcluster/client" */

export class Keys {
  /** Undefined until it is needed. @type {EncryptionStatus | undefined} */
  status;
  /** This account's. @type {string | undefined} */
  fingerprint;
  /** The peers of the encrypted conversations that have been opened. @type {Map<string, Identity | undefined>} */
  identities = new Map();
  /** Unlike the server's flag, this cannot be undone. @type {Set<string>} */
  #encrypted = new Set();
  #client;
  #changed;

  /**
   * @param {Client} client
   * @param {() => void} changed
   */
  constructor(client, changed) {
    this.#client = client;
    this.#changed = changed;
  }

  /** @param {ConversationSummary} summary */
  isEncrypted({ conversation, encrypted }) {
    return encrypted || this.#encrypted.has(conversationId(conversation));
  }

  /** Whether a message is unreadable for a reason that is not known here yet. @param {Message} message */
  isOutdatedBy({ from, unreadable }) {
    if (unreadable?.reason === "deviceNotReady") return this.status === "ready";
    const identity = this.identities.get(from);
    return unreadable?.reason === "identityChanged" && identity !== undefined && identity.trust !== "changed";
  }

  async refresh() {
    const { encryption } = this.#client;
    const status = await encryption.status();
    this.fingerprint = status === "ready" ? await encryption.fingerprint() : undefined;
    this.status = status;
    this.#changed();
    return status;
  }

  /** Finds out whether a conversation is encrypted, and if so, whether this device can write to it. @param {Conversation} conversation */
  async check(conversation) {
    if (!(await this.#client.isEncrypted(conversation))) return;
    this.#encrypted.add(conversationId(conversation));
    const { account } = conversation;
    if ((await this.refresh()) === "ready" && account !== undefined && account !== this.#client.account) {
      await this.identity(account);
    }
  }

  /** @param {string} account */
  async identity(account) {
    const identity = await this.#client.encryption.identity(account);
    this.identities.set(account, identity);
    this.#changed();
    return identity;
  }
}
