// Names, pictures and presence of accounts, and pictures of rooms.

import { isShowable } from "../shared/dom.js";
import { clip, LABEL_LENGTH_MAX } from "../shared/limits.js";
import { displayAddress, isNetworkId } from "@timcluster/client";
import { isLocal } from "../conversations/summaries.js";

/** @import { Client, Profile, Room } from "@timcluster/client" */

/** @typedef {Pick<Profile, "bot"> & Pick<Room, "mentionEveryone">} Flags */

const Presence = { Request: 1, Response: 2 };
const PROFILES_PER_REQUEST = 100;
const SHORT_ADDRESS = 6;
export const NAME_CHARACTERS_MAX = 64;
const PICTURE_PIXELS_MAX = 1024 * 1024;
/** Any other URL would tell its owner who is looking. */
const PICTURE = /^data:(image\/(?:jpeg|png|webp));base64,((?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}[A-Za-z0-9+/=]=)?)$/;

/** Names that look the same have the same key, also if one imitates the suffix. @param {string} name */
const lookOf = (name) =>
  name
    .normalize("NFKC")
    .replace(/[\s\p{DI}]/gu, "")
    .replace(/(?<=.)#\w{6}$/, "")
    .toLowerCase();

/** Profiles or room details, fetched in batches when they are first shown. */
class Cache {
  /** @type {Map<string, {name: string, look: string, cover?: string, picture?: string} & Flags>} */
  entries = new Map();
  /** Delete an ID to fetch it again. @type {Set<string>} */
  requested = new Set();
  /** @type {string[]} */
  #wanted = [];
  /** Resolves once the requests so far have ended. */
  fetched = Promise.resolve();
  #fetch;
  #changed;

  /**
   * @param {(ids: string[]) => Promise<Map<string, {nickName?: string, topic?: string, cover?: string} & Flags>>} fetch
   * @param {() => void} changed
   */
  constructor(fetch, changed) {
    this.#fetch = fetch;
    this.#changed = changed;
  }

  /** @param {string} id */
  get(id) {
    if (id && !isLocal(id) && !this.requested.has(id)) {
      this.requested.add(id);
      if (this.#wanted.push(id) === 1) this.fetched = this.fetched.then(() => this.#fetchWanted());
    }
    return this.entries.get(id);
  }

  async #fetchWanted() {
    const wanted = this.#wanted.splice(0);
    while (wanted.length > 0) {
      // Missing ones are requested again after the next login.
      const found = await this.#fetch(wanted.splice(0, PROFILES_PER_REQUEST)).catch(() => []);
      for (const [id, { topic = "", nickName = topic, cover, bot, mentionEveryone }] of found) {
        const characters = [...nickName.replace(/[\p{Cc}\p{Bidi_C}]/gu, "").trim()];
        const name = characters.slice(0, NAME_CHARACTERS_MAX).join("");
        const known = this.entries.get(id);
        this.entries.set(id, { name, look: lookOf(name), cover, picture: known?.picture, bot, mentionEveryone });
        if (known?.cover !== cover) void this.#replacePicture(id, cover);
      }
      this.#changed();
    }
  }

  /** @param {string} id @param {string | undefined} cover */
  async #replacePicture(id, cover) {
    const [, type, base64] = PICTURE.exec(cover ?? "") ?? [];
    const bytes = base64 && Uint8Array.from(atob(base64), (each) => each.charCodeAt(0));
    const url = bytes ? URL.createObjectURL(new Blob([bytes], { type })) : "";
    const picture = url && (await isShowable(url, PICTURE_PIXELS_MAX)) ? url : undefined;
    const entry = this.entries.get(id);
    if (!entry || entry.cover !== cover) return URL.revokeObjectURL(url);
    for (const unused of [entry.picture, picture ? "" : url]) if (unused) URL.revokeObjectURL(unused);
    entry.picture = picture;
    this.#changed();
  }
}

export class People {
  /** This account's status text. */
  status = "";
  /** The status texts of the friends that are online. @type {Map<string, string>} */
  online = new Map();
  /** The names of private contacts. @type {Map<string, string>} */
  contacts = new Map();
  /** The names that the user has chosen. They take precedence. @type {Map<string, string>} */
  #private = new Map();
  /** How many known accounts have each name. @type {Map<string, number>} */
  #namesakes = new Map();
  /** @type {Set<string>} */
  #friends = new Set();
  #profiles;
  #rooms;
  #client;
  #changed;

  /**
   * @param {Client} client
   * @param {() => void} changed
   */
  constructor(client, changed) {
    this.#client = client;
    this.#changed = changed;
    this.#rooms = new Cache((rooms) => client.roomDetails(rooms), changed);
    this.#profiles = new Cache(
      (accounts) => client.profiles(accounts),
      () => this.#countNames(),
    );
    client.on("state", ({ state }) => {
      // Changes during the outage were not reported.
      this.online.clear();
      if (state !== "online") return;
      this.refreshAll();
      this.#announce(Presence.Request);
    });
    client.on("presence", ({ account, offline, status = "", subStatus }) => {
      if (account === client.account) return;
      if (offline) this.online.delete(account);
      else this.online.set(account, clip(status, LABEL_LENGTH_MAX));
      if (subStatus === Presence.Request && !offline) this.#announce(Presence.Response, [account]);
      changed();
    });
    client.on("profile", ({ account }) => this.refresh(account));
    client.on("changed", ({ conversation }) => conversation?.room && this.refresh(conversation.room));
  }

  /** Returns the name to show to this user. @param {string} account */
  name(account) {
    if (isLocal(account)) return this.contacts.get(account) ?? "…";
    return this.#private.get(account) || this.publicName(account);
  }

  /** Returns the display name, with part of the address if another known account has it too. @param {string} account */
  publicName(account) {
    const { name = "", look = "" } = this.#profiles.get(account) ?? {};
    const address = isNetworkId(account) ? displayAddress(account) : "";
    const [start, end] = [(address || account).slice(0, SHORT_ADDRESS), address.slice(-SHORT_ADDRESS)];
    if (!look) return account.length > SHORT_ADDRESS ? `${start}…${end}` : account;
    return (this.#namesakes.get(look) ?? 0) > 1 ? `${name} #${end || start}` : name;
  }

  /** Returns the profile's own name and picture, once they have arrived. @param {string} account */
  profile(account) {
    return this.#profiles.get(account);
  }

  /** Resolves once `name` has the profile, or its request has failed. @param {string} account */
  async load(account) {
    if (!this.#profiles.get(account)) await this.#profiles.fetched;
  }

  /** Returns what `drawAvatar` needs. @param {string} account */
  subject(account) {
    const { picture, bot } = this.profile(account) ?? {};
    return { id: account, name: this.name(account), picture, bot };
  }

  /** Returns a room's topic and picture, once they have arrived. @param {string} room */
  room(room) {
    return this.#rooms.get(room);
  }

  /** Fetches an account's or a room's details again when they are next shown. @param {string} id */
  refresh(id) {
    for (const { requested } of [this.#profiles, this.#rooms]) requested.delete(id);
    this.#changed();
  }

  refreshAll() {
    for (const { requested } of [this.#profiles, this.#rooms]) requested.clear();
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

  #countNames() {
    this.#namesakes.clear();
    for (const { look } of this.#profiles.entries.values()) {
      this.#namesakes.set(look, (this.#namesakes.get(look) ?? 0) + 1);
    }
    this.#changed();
  }
}
