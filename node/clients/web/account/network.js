// The second session of a login: the user's address, which talks to users of other clusters.

import { alertWhileAway } from "./alerts.js";
import { deviceName } from "./device_name.js";
import { confirmed } from "../shared/dialogs.js";
import { showForm } from "../shared/form_dialog.js";
import { button, element, setText, toast } from "../shared/dom.js";
import { createIdentity, RECOVERY_FIELD } from "../encryption/encryption_forms.js";
import { attempt, describe, movedText } from "../shared/errors.js";
import { t } from "../shared/i18n.js";
import { panels, recovery } from "../on_demand.js";
import { hostName } from "../shared/server.js";
import { deviceId } from "../shared/storage.js";
import { STANDBY_STATES, watchHosts } from "./hosts.js";
import { hasPush } from "./push.js";
import { LoginArea } from "./login_area.js";
import { addressSession, connect, keepWork } from "./session.js";

/** @import { Chat } from "../chat.js" */
/** @import { HostChoice, JoinMode, NetworkStatus, TimError } from "@timcluster/client" */

export { showHosts, watchHosts } from "./hosts.js";

const POLL_MS = 250;
const WAIT_MS = 120_000;
/** A page that starts without its server waits this long before it tries the address's standby. */
const STANDBY_AFTER_MS = 2000;
const LOGOUT_WAIT_MS = 2000;
const PARTNER = t`A partner of this server keeps a copy of your encrypted chats, and takes over if this server fails. It sees whom you talk to.`;

/** @param {number} milliseconds */
const sleep = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds));

/** @param {NetworkStatus} status */
function progressText({ conversations = 0, copied = 0, files = 0, filesCopied = 0, filesObstacle }) {
  const counts = t`Copied ${copied} of ${conversations} chats and ${filesCopied} of ${files} files.`;
  if (filesObstacle) return `${counts} ${t`Copying the files has stalled.`} ${filesObstacle}`;
  return conversations + files > 0 ? counts : "";
}

export class AddressSession {
  /** Set while the address is logged in. @type {Chat | undefined} */
  chat;
  #note = "";
  #onNote;
  #local;
  #ended;
  #isLoggingOut = false;
  /** @type {Promise<unknown>} */
  #resumed;
  /** @type {Promise<Chat> | undefined} */
  #connecting;
  /** The progress of a move, in the open form. */
  #progress = element("p", { className: "hint", role: "status" });

  /**
   * @param {Chat} local
   * @param {() => void} ended Called when the address's session ends.
   * @param {(note: string) => void} showNote Gets what the user must know while the local account is offline.
   * @param {AbortSignal} signal The login's lifetime.
   */
  constructor(local, ended, showNote, signal) {
    this.#onNote = () => showNote(local.client.state === "online" ? "" : this.#note);
    local.client.on("state", this.#onNote);
    this.#local = local;
    this.#ended = ended;
    const online = local.messenger.online().then(
      () => this.#resume().catch(console.warn),
      () => {},
    );
    const atStandby = sleep(STANDBY_AFTER_MS).then(async () => {
      const isOffline = () => local.client.state === "connecting" || local.client.state === "reconnecting";
      const isKnown = isOffline() && (await new LoginArea(addressSession(local.me)).read("device")).length > 0;
      return isKnown && isOffline() ? this.#connect().catch(() => online) : online;
    });
    this.#resumed = Promise.race([online, atStandby]);
    signal.addEventListener("abort", () => this.#resumed.then(() => this.chat?.client.close()));
  }

  get local() {
    return this.#local;
  }

  /** Asks the user to join if necessary. Resolves to nothing if they cancel. */
  async open() {
    await this.#resumed;
    if (!this.chat) await this.#resume();
    if (!this.chat) {
      await this.#askToJoin();
      // An address has its own profile. Without a name, its requests show only its key.
      const { chat } = this;
      if (chat) await attempt(panels().then(({ askForDisplayName }) => askForDisplayName(chat)));
    }
    return this.chat;
  }

  addStandby() {
    const form = { title: t`Add a standby server`, label: t`Add`, content: [element("p", {}, PARTNER)] };
    return showForm({ ...form, fields: [RECOVERY_FIELD] }, async (value) => {
      await this.#local.client.network.join(value("key"));
      // A login gets the credential.
      this.chat?.client.disconnect();
      this.chat?.client.reconnectNow();
      toast(STANDBY_STATES.copying);
    });
  }

  /** Keeps this browser from logging in at the standby, which does not check the local account. */
  async logOut() {
    const client = this.chat?.client;
    if (!client) return;
    this.#isLoggingOut = true;
    const isAtStandby = client.state === "online" && this.#local.client.state !== "online";
    if (isAtStandby) await Promise.race([client.removeDevice(deviceId()).catch(() => {}), sleep(LOGOUT_WAIT_MS)]);
    client.close();
    await client.network.forgetStandby().catch(console.warn);
  }

  leave() {
    const content = [element("p", {}, t`Your other host keeps your address, contacts and history.`), this.#progress];
    setText(this.#progress, "");
    const form = { title: t`Leave this host`, label: t`Leave`, content, fields: [RECOVERY_FIELD], danger: true };
    return showForm(form, async (value) => {
      await this.#local.client.network.leave(value("key"));
      await this.#until(({ address }) => !address);
      new LoginArea(addressSession(this.#local.me)).erase();
      toast(t`This server no longer hosts your address.`);
    });
  }

  /** Returns the account's session or the address's, whichever is not `shown`, if it is online. @param {Chat} shown */
  otherThan(shown) {
    const other = shown.isAddress ? this.#local : this.chat;
    return other?.client.state === "online" ? other : undefined;
  }

  async #resume() {
    const { state, hosts, standbyState } = await this.#local.client.network.status();
    // A new second host may lack the keys. A first one has no other source for them than this device.
    const isFirst = hosts.length === 1 || standbyState === "copying";
    if (state === "active" || (state === "copying" && isFirst)) await this.#connect();
    if (!state) await this.#announceMove().catch(console.warn);
  }

  /** Names the hosts of an address that has left this server. By default, it is the one that this browser has had. */
  async #announceMove(address = "") {
    const former = address || (await new LoginArea(addressSession(this.#local.me)).account());
    const found = former ? await this.#local.client.network.find(former) : undefined;
    const hasMoved = found?.hosts.every(({ id }) => id !== found.cluster.id) ?? false;
    if (found && hasMoved) toast(movedText(found.hosts.map(hostName).join(", ")));
    return hasMoved;
  }

  /** Explains the end of the address's session. It does not log in again, which could evict another device. @param {TimError} error */
  async #explainEnd(error) {
    const { client } = this.#local;
    const status = client.state === "online" ? await client.network.status().catch(() => undefined) : undefined;
    // A removal or a new password ends both sessions, and the login form then says why.
    if (client.state === "closed") return;
    if (status && status.state !== "active") {
      return toast(t`Your network chats are disconnected. This server may no longer host your address.`);
    }
    this.#setNote(describe(error));
    toast(describe(error));
  }

  /** @param {string} note */
  #setNote(note) {
    this.#note = note;
    this.#onNote();
  }

  async #connect() {
    if (this.chat) return this.chat;
    this.#connecting ??= this.#logIn().finally(() => {
      this.#connecting = undefined;
    });
    return this.#connecting;
  }

  async #logIn() {
    const local = this.#local;
    /** @type {Chat | undefined} */
    let opened;
    const token = () =>
      local.client.network.token().catch((error) => {
        // After a restore of this server, the standby may still serve the address.
        const stop = (/** @type {boolean} */ hasMoved) => hasMoved && opened?.client.close();
        if (error.timCode === "TIM-P125") this.#announceMove(opened?.me).then(stop, console.warn);
        throw error;
      });
    const credentials = { token };
    /** @param {Chat} chat */
    const prepare = (chat) => {
      opened = chat;
      alertWhileAway(chat, local.client);
      watchHosts(chat, (note) => this.#setNote(note), true);
    };
    const chat = await connect(addressSession(local.me), credentials, { tabs: false, prepare });
    chat.on.change = () => local.changed();
    if (local.client.state !== "closed") attempt(keepWork(chat));
    chat.client.on("state", ({ state, error }) => {
      if (state !== "closed" || this.#isLoggingOut) return;
      this.chat = undefined;
      if (local.client.state === "closed") return;
      this.#ended();
      if (error) void this.#explainEnd(error);
    });
    this.chat = chat;
    local.changed();
    if (hasPush(local.client)) attempt(panels().then(({ subscribe }) => subscribe(chat.client)));
    return chat;
  }

  async #askToJoin() {
    const text = t`Get an address to chat with users of other servers. It comes from your recovery key and moves with you.`;
    /** @type {Node[]} */
    const content = [element("p", {}, text)];
    const standby = element("input", { type: "checkbox", checked: true });
    const choice = () => (standby.checked ? {} : { standby: "" });
    const { cluster, partners } = await this.#local.client.network.status();
    if (partners) {
      content.push(element("label", { className: "switch" }, t`Use a standby server`, standby));
      content.push(element("p", { className: "hint" }, PARTNER));
    }
    if ((await this.#local.keys.refresh()) === "notSetUp") {
      const create = button(t`I have no recovery key yet`, async () => {
        const join = (/** @type {string} */ key) => this.#join(key, "new", undefined, choice());
        const hosts = [cluster, ...(standby.checked ? (partners?.slice(0, 1) ?? []) : [])];
        const { keyCopies } = await recovery();
        const copies = (/** @type {string} */ key) => keyCopies(key, hosts, cluster.id);
        if (await createIdentity(this.#local, "create", join, copies)) create.closest("dialog")?.close();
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
      const [key, invitation] = [value("key"), value("invitation") || undefined];
      await this.#join(key, value("only") ? "only" : "add", invitation, choice()).catch(async (error) => {
        if (error.reason !== "tooManyHosts") throw error;
        const question = t`Your address has two other hosts. If one of them does not respond, this server can replace it for good.`;
        if (!(await confirmed(question, t`Replace it`))) throw new Error(t`Nothing has changed.`);
        await this.#join(key, "add", invitation, { replace: "" });
      });
    });
  }

  /** @param {string} key @param {JoinMode} mode @param {string | undefined} invitation @param {HostChoice} choice */
  async #join(key, mode, invitation, choice) {
    const { hosts, standby } = await this.#local.client.network.join(key, mode, invitation, choice);
    const isAlone = hosts.length === 1 || (standby && choice.replace === undefined);
    // The key of an account with encryption is normally new to the network.
    if (mode === "add" && isAlone && (await this.#local.keys.refresh()) === "notSetUp") {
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
      await sleep(POLL_MS);
    }
    throw new Error(t`Your chats and files are still being copied. This continues in the background.`);
  }
}
