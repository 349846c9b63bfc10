// Names, pictures and presence of accounts, and pictures of rooms.

import { isShowable } from "../shared/dom.js";
import { t } from "../shared/i18n.js";
import { clip, LABEL_LENGTH_MAX } from "../shared/limits.js";
import { BACKEND, displayAddress, isNetworkId } from "@timcluster/client";
import { isLocal, SYSTEM } from "../conversations/summaries.js";

/** @import { Profile, Room } from "@timcluster/client" */
/** @import { Messenger, StoredValue } from "@timcluster/client/app" */

/** @typedef {Pick<Profile, "bot" | "deleted" | "deactivated" | "handle" | "extend"> & Pick<Room, "mentionEveryone">} Flags */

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

/** Removes the characters that could disturb the text around a name, and limits its length. @param {string} name */
export const safeName = (name) =>
  [...name.replace(/[\p{Cc}\p{Bidi_C}]/gu, "").trim()].slice(0, NAME_CHARACTERS_MAX).join("");

/** @param {string} name @param {string} handle */
const withHandle = (name, handle) => `${name} (${handle})`;

/** Profiles or room details, made safe to show. Each is followed from when it is first shown. */
class Cache {
  /** @type {Map<string, {name: string, look: string, cover?: string, picture?: string} & Flags>} */
  entries = new Map();
  /** Each resolves at the server's first response. @type {Map<string, Promise<void>>} */
  followed = new Map();
  #source;
  #changed;

  /**
   * @param {(id: string) => StoredValue<Profile & Room>} source
   * @param {() => void} changed
   */
  constructor(source, changed) {
    this.#source = source;
    this.#changed = changed;
  }

  /** @param {string} id */
  get(id) {
    if (id && !isLocal(id) && !this.followed.has(id)) this.followed.set(id, this.#follow(id));
    return this.entries.get(id);
  }

  /** @param {string} id */
  refresh(id) {
    if (this.followed.has(id)) this.#source(id).refresh();
  }

  /** @param {string} id @param {string} nickName */
  noteName(id, nickName) {
    const known = this.entries.get(id);
    if (!known) this.#set(id, { nickName });
    else if (known.name !== safeName(nickName)) this.refresh(id);
  }

  /** @param {string} id @returns {Promise<void>} */
  #follow(id) {
    const source = this.#source(id);
    return new Promise((resolve) =>
      source.subscribe(() => {
        const { value, isCurrent } = source.getSnapshot();
        if (value && (isCurrent || !this.entries.has(id))) this.#set(id, value);
        if (isCurrent) resolve();
      }),
    );
  }

  /** @param {string} id @param {Profile & Room} details */
  #set(id, { name: fullName = "", topic = fullName, nickName, cover, handle, ...flags }) {
    const name = flags.deleted ? "" : safeName(nickName || topic);
    const known = this.entries.get(id);
    this.entries.set(id, {
      ...flags,
      name,
      look: lookOf(name),
      cover,
      picture: known?.picture,
      handle: flags.deleted ? undefined : handle,
    });
    if (known?.cover !== cover) void this.#replacePicture(id, cover);
    this.#changed();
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
  /** The status texts of the friends and watched colleagues that are online. @type {Map<string, string>} */
  online = new Map();
  /** The names of private contacts. @type {Map<string, string>} */
  contacts = new Map();
  /** The names that the user has chosen. They take precedence. @type {Map<string, string>} */
  #private = new Map();
  /** How many known accounts have each name. Undefined after a change. @type {Map<string, number> | undefined} */
  #namesakes;
  #profiles;
  #rooms;
  #messenger;
  #changed;

  /**
   * @param {Messenger} messenger
   * @param {() => void} changed
   */
  constructor(messenger, changed) {
    this.#messenger = messenger;
    this.#changed = changed;
    this.#rooms = new Cache((room) => messenger.room(room), changed);
    this.#profiles = new Cache(
      (account) => messenger.profile(account),
      () => {
        this.#namesakes = undefined;
        changed();
      },
    );
    messenger.presence.subscribe(() => {
      const online = Object.entries(messenger.presence.getSnapshot());
      this.online = new Map(online.map(([account, status]) => [account, clip(status, LABEL_LENGTH_MAX)]));
      changed();
    });
  }

  /** Returns the name to show to this user, which marks a person who has left. @param {string} account */
  name(account) {
    if (account === SYSTEM || account === BACKEND) return t`System`;
    if (isLocal(account)) return this.contacts.get(account) ?? "…";
    const name = this.#private.get(account) || this.publicName(account);
    return this.profile(account)?.deactivated && !this.isDeleted(account) ? t`${name} (deactivated)` : name;
  }

  /** Returns the display name, with the handle or part of the address if another known account has it too. @param {string} account */
  publicName(account) {
    if (this.isDeleted(account)) return t`Deleted account`;
    const { name = "", look = "", handle } = this.#profiles.get(account) ?? {};
    const address = isNetworkId(account) ? displayAddress(account) : "";
    const [start, end] = [(address || account).slice(0, SHORT_ADDRESS), address.slice(-SHORT_ADDRESS)];
    if (!look) return handle ?? (account.length > SHORT_ADDRESS ? `${start}…${end}` : account);
    this.#namesakes ??= this.#countNames();
    if ((this.#namesakes.get(look) ?? 0) < 2) return name;
    return handle ? withHandle(name, handle) : `${name} #${end || start}`;
  }

  /** Returns all that may follow `@` to mention the account. Its public name comes first. @param {string} account */
  aliases(account) {
    const { name = "", handle } = this.profile(account) ?? {};
    const byHandle = handle ? [withHandle(name, handle), handle, handle.split("@")[0] ?? ""] : [];
    return [this.publicName(account), name, ...byHandle];
  }

  /** Returns the handle to show beside the name, unless the name has it. @param {string} account */
  handleBeside(account) {
    const { handle = "" } = this.profile(account) ?? {};
    return this.name(account).includes(`(${handle})`) ? "" : handle;
  }

  /** Only its start matches, because colleagues share the domain. @param {string} account @param {string} text */
  hasHandle(account, text) {
    return Boolean(this.profile(account)?.handle?.toLowerCase().startsWith(text.trim().toLowerCase()));
  }

  /** Returns the profile's own name and picture, once they have arrived. @param {string} account */
  profile(account) {
    return this.#profiles.get(account);
  }

  /** @param {string} account */
  isDeleted(account) {
    return Boolean(this.profile(account)?.deleted);
  }

  /** Shows the name from a search until the profile arrives, and refreshes a profile that differs. @param {string} account @param {string} name */
  noteName(account, name) {
    this.#profiles.noteName(account, name);
  }

  /** Resolves once `name` has the profile, if there is one. @param {string} account */
  async load(account) {
    if (!this.#profiles.get(account)) await this.#profiles.followed.get(account);
  }

  /** Returns what `drawAvatar` needs. @param {string} account */
  subject(account) {
    const { picture, bot, deleted, deactivated } = this.profile(account) ?? {};
    const look = deleted || deactivated ? { symbol: "close" } : { picture };
    return { id: account, name: this.name(account), bot, ...look };
  }

  /** Returns a room's topic and picture, once they have arrived. @param {string} room */
  room(room) {
    return this.#rooms.get(room);
  }

  /** Fetches an account's or a room's details again. @param {string} id */
  refresh(id) {
    for (const cache of [this.#profiles, this.#rooms]) cache.refresh(id);
  }

  async loadPrivateNames() {
    this.#private = await this.#messenger.encryption.names();
    this.#changed();
  }

  /** Returns false if the client is offline. The status is then sent after the next login. @param {string} text */
  setStatus(text) {
    this.status = text;
    this.#messenger.setPresence(text);
    return this.#messenger.client.state === "online";
  }

  #countNames() {
    /** @type {Map<string, number>} */
    const counts = new Map();
    for (const { name, look, handle } of this.#profiles.entries.values()) {
      // A name that imitates another's handle is a namesake too.
      for (const each of handle ? [look, lookOf(withHandle(name, handle))] : [look])
        counts.set(each, (counts.get(each) ?? 0) + 1);
    }
    return counts;
  }
}
