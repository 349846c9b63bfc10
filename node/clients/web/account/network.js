// The second session of a login: the user's address, which talks to users of other clusters.

import { alertWhileAway } from "./alerts.js";
import { deviceName } from "./device_name.js";
import { askForDisplayName } from "./display_name.js";
import { confirmed, showForm } from "../shared/dialogs.js";
import { button, element, setText, toast } from "../shared/dom.js";
import { createIdentity, RECOVERY_FIELD } from "../encryption/encryption_forms.js";
import { attempt } from "../shared/errors.js";
import { t } from "../shared/i18n.js";
import { hasPush, subscribe } from "./push.js";
import { addressSession, connect, keepWork } from "./session.js";

/** @import { Chat } from "../chat.js" */
/** @import { JoinMode, NetworkStatus } from "@timcluster/client" */

const POLL_MS = 250;
const WAIT_MS = 120_000;

/** @param {NetworkStatus} status */
function progressText({ conversations = 0, copied = 0, files = 0, filesCopied = 0, filesObstacle }) {
  const counts = t`Copied ${copied} of ${conversations} chats and ${filesCopied} of ${files} files.`;
  if (filesObstacle) return `${counts} ${t`Copying the files has stalled.`} ${filesObstacle}`;
  return conversations + files > 0 ? counts : "";
}

export class AddressSession {
  /** Set while the address is logged in. @type {Chat | undefined} */
  chat;
  #local;
  #ended;
  /** @type {Promise<unknown>} */
  #resumed;
  /** The progress of a move, in the open form. */
  #progress = element("p", { className: "hint", role: "status" });

  /**
   * @param {Chat} local
   * @param {() => void} ended Called when the address's session ends.
   * @param {AbortSignal} signal The login's lifetime.
   */
  constructor(local, ended, signal) {
    this.#local = local;
    this.#ended = ended;
    this.#resumed = local.messenger.online().then(
      () => this.#resume().catch(console.warn),
      () => {},
    );
    signal.addEventListener("abort", () => this.#resumed.then(() => this.chat?.client.close()));
  }

  /** Asks the user to join if necessary. Resolves to nothing if they cancel. */
  async open() {
    await this.#resumed;
    if (!this.chat) await this.#resume();
    if (!this.chat) {
      await this.#askToJoin();
      // An address has its own profile. Without a name, its requests show only its key.
      if (this.chat) await attempt(askForDisplayName(this.chat));
    }
    return this.chat;
  }

  leave() {
    const content = [element("p", {}, t`Your other host keeps your address, contacts and history.`), this.#progress];
    setText(this.#progress, "");
    const form = { title: t`Leave this host`, label: t`Leave`, content, fields: [RECOVERY_FIELD], danger: true };
    return showForm(form, async (value) => {
      await this.#local.client.network.leave(value("key"));
      await this.#until(({ address }) => !address);
      toast(t`This server no longer hosts your address.`);
    });
  }

  async #resume() {
    const { state, hosts } = await this.#local.client.network.status();
    // A new standby may lack the keys. An only host has no other source for them than this device.
    if (state === "active" || (state === "copying" && hosts.length === 1)) await this.#connect();
  }

  async #connect() {
    if (this.chat) return this.chat;
    const local = this.#local;
    const credentials = { token: () => local.client.network.token() };
    /** @param {Chat} chat */
    const prepare = (chat) => alertWhileAway(chat, local.client);
    const chat = await connect(addressSession(local.me), credentials, { tabs: false, prepare });
    chat.on.change = () => local.changed();
    if (local.client.state !== "closed") attempt(keepWork(chat));
    chat.client.on("state", ({ state, error }) => {
      if (state !== "closed") return;
      this.chat = undefined;
      if (local.client.state === "closed") return;
      this.#ended();
      if (error) toast(t`Your network chats are disconnected. This server may no longer host your address.`);
    });
    this.chat = chat;
    if (hasPush(local.client)) attempt(subscribe(chat.client));
    return chat;
  }

  async #askToJoin() {
    const text = t`Get an address to chat with users of other servers. It comes from your recovery key and moves with you.`;
    /** @type {Node[]} */
    const content = [element("p", {}, text)];
    if ((await this.#local.keys.refresh()) === "notSetUp") {
      const create = button(t`I have no recovery key yet`, async () => {
        const join = (/** @type {string} */ key) => this.#join(key, "new");
        if (await createIdentity(this.#local, "create", join)) create.closest("dialog")?.close();
      });
      content.push(create);
    }
    content.push(this.#progress);
    setText(this.#progress, "");
    const fields = [
      RECOVERY_FIELD,
      { name: "invitation", label: t`My invitation link, if another server hosts me`, optional: true },
      { name: "only", label: t`Drop my other hosts: they are gone`, checkbox: true },
    ];
    await showForm({ title: t`Join the network`, label: t`Join`, content, fields }, async (value) => {
      const warning = t`Your earlier messages become unreadable, unless this site has your address's keys.`;
      if (value("only") && !(await confirmed(warning, t`Drop them`))) throw new Error(t`Nothing has changed.`);
      await this.#join(value("key"), value("only") ? "only" : "add", value("invitation") || undefined);
    });
  }

  /** @param {string} key @param {JoinMode} mode @param {string} [invitation] */
  async #join(key, mode, invitation) {
    const { hosts } = await this.#local.client.network.join(key, mode, invitation);
    // The key of an account with encryption is normally new to the network.
    if (mode === "add" && hosts.length === 1 && (await this.#local.keys.refresh()) === "notSetUp") {
      toast(t`No other host of your address was found. If one is down, it takes the address back when it returns.`);
    }
    if (mode !== "only") await this.#until(({ state }) => state === "active");
    const chat = await this.#connect();
    if ((await chat.keys.refresh()) === "ready") return;
    await chat.changeKeys(chat.client.encryption.setUpAddress(key, deviceName()));
  }

  /** @param {(status: NetworkStatus) => boolean} isDone */
  async #until(isDone) {
    for (const end = Date.now() + WAIT_MS; Date.now() < end; ) {
      const status = await this.#local.client.network.status();
      if (isDone(status)) return;
      setText(this.#progress, progressText(status));
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    }
    throw new Error(t`Your chats and files are still being copied. This continues in the background.`);
  }
}
