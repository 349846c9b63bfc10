// Other accounts' display names and presence.

import { isNetworkId } from "./sdk/index.js";

/** @import { Client } from "./sdk/index.js" */

const Presence = { Request: 1, Response: 2 };
const PROFILES_PER_REQUEST = 100;
const SHORT_ADDRESS = 6;

export class People {
  /** This account's status text. */
  status = "";
  /** The status texts of the friends that are online. @type {Map<string, string>} */
  online = new Map();
  /** Empty while the profile is requested, or if it has no name. @type {Map<string, string>} */
  #names = new Map();
  /** The names that the user has chosen. They take precedence. @type {Map<string, string>} */
  #private = new Map();
  /** @type {string[]} */
  #wanted = [];
  /** @type {Set<string>} */
  #friends = new Set();
  #client;
  #changed;

  /**
   * @param {Client} client
   * @param {() => void} changed
   */
  constructor(client, changed) {
    this.#client = client;
    this.#changed = changed;
    client.on("state", ({ state }) => {
      // Friends that left during the outage were not reported.
      this.online.clear();
      if (state !== "online") return;
      for (const [account, name] of this.#names) if (!name) this.#names.delete(account);
      this.#announce(Presence.Request);
    });
    client.on("presence", ({ account, offline, status = "", subStatus }) => {
      if (account === client.account) return;
      if (offline) this.online.delete(account);
      else this.online.set(account, status);
      if (subStatus === Presence.Request && !offline) this.#announce(Presence.Response, [account]);
      changed();
    });
  }

  /** Returns the display name, or a short address until the profile has arrived. @param {string} account */
  name(account) {
    if (!this.#names.has(account) && account) {
      this.#names.set(account, "");
      if (this.#wanted.push(account) === 1) queueMicrotask(() => this.#fetchNames());
    }
    const [name, end] = [
      this.#private.get(account) || this.#names.get(account),
      isNetworkId(account) ? account.slice(-6) : "",
    ];
    return name || (account.length > SHORT_ADDRESS ? `${account.slice(0, SHORT_ADDRESS)}…${end}` : account);
  }

  async loadPrivateNames() {
    this.#private = await this.#client.encryption.names();
    this.#changed();
  }

  /** Returns false if the client is offline. The status is then sent after the next login. @param {string} text */
  setStatus(text) {
    this.status = text;
    return this.#announce();
  }

  /**
   * Exchanges presence with new friends, and drops that of former ones.
   * @param {string[]} accounts
   * @param {boolean} greet False for the first list, which the broadcast at login has covered.
   */
  setFriends(accounts, greet) {
    const added = accounts.filter((account) => !this.#friends.has(account));
    const friends = new Set(accounts);
    for (const account of this.#friends) if (!friends.has(account)) this.online.delete(account);
    this.#friends = friends;
    if (greet && added.length > 0) this.#announce(Presence.Request, added);
  }

  /**
   * @param {number} [subStatus]
   * @param {string[]} [to]
   */
  #announce(subStatus, to) {
    return this.#client.sendPresence({ subStatus, show: 0, status: this.status }, to);
  }

  async #fetchNames() {
    const wanted = this.#wanted.splice(0);
    while (wanted.length > 0) {
      // Missing names are requested again after the next login.
      const profiles = await this.#client.profiles(wanted.splice(0, PROFILES_PER_REQUEST)).catch(() => []);
      for (const [account, { nickName }] of profiles) this.#names.set(account, nickName ?? "");
      this.#changed();
    }
  }
}
