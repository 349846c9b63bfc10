// The demo for first-time visitors: two ordinary clients side by side, with the messenger's own thread view.

import {
  announce,
  byId,
  drawAvatar,
  element,
  find,
  isSendKey,
  keepFocus,
  onSubmit,
  setText,
  template,
  toast,
} from "../shared/dom.js";
import { attempt, describe } from "../shared/errors.js";
import { demoLayout } from "./demo_layout.ts";
import { loggedSocket } from "./frames_view.js";
import { t } from "../shared/i18n.js";
import { languagesView } from "./languages.js";
import { connect } from "../account/session.js";
import { register, TimError } from "@timcluster/client";
import { checkServer, socketUrl } from "../shared/server.js";
import { demoAccounts, demoKeys, randomText } from "../shared/storage.js";
import { styled } from "../shared/styles.js";
import { ThreadView } from "../thread/thread_view.js";

/** @import { Chat } from "../chat.js" */

/** @type {import("@timcluster/client").DeviceStore} */
const keyStore = {
  async load(account) {
    const bytes = demoKeys(account).get();
    return bytes && Uint8Array.from(bytes);
  },
  async save(account, state) {
    demoKeys(account).set(state && [...state]);
    return true;
  },
};

/** Elsewhere, merely opening the page must not register accounts. */
const LOOPBACK = ["localhost", "127.0.0.1", "[::1]"];

/**
 * The accounts outlast the visit, so they get a name only if it stays out of the people directory.
 * @param {Chat["client"]} client
 * @param {string} [nickName]
 */
async function nameAccount(client, nickName) {
  try {
    await client.setUnlisted(true);
  } catch (error) {
    if (error instanceof TimError && error.kind === "rejected" && !error.temporary) return;
    throw error;
  }
  await client.updateProfile({ nickName });
}

/** One user's half of the demo. Until `attach`, it has a composer that is not connected to a client. */
class Pane {
  state = element("p", { className: "state", role: "status" }, t`connects when you write`);
  #placeholder = template("thread");
  field = find(this.#placeholder, "textarea", HTMLTextAreaElement);
  /** Messages written before the accounts exist. @type {string[]} */
  #early = [];
  #lostAt = 0;

  /**
   * @param {string} name
   * @param {() => void} start
   */
  constructor(name, start) {
    const [avatar, titles] = [
      element("span"),
      element("div", { className: "titles" }, element("h2", {}, name), this.state),
    ];
    drawAvatar(avatar, { id: name, name });
    this.name = name;
    this.node = element(
      "section",
      { ariaLabel: name },
      element("div", { className: "bar" }, avatar, titles),
      this.#placeholder,
    );
    for (const control of this.#placeholder.querySelectorAll(".scroller > *, .attach")) control.remove();
    find(this.#placeholder, ".scroller", HTMLElement).removeAttribute("tabindex");
    const form = find(this.#placeholder, "form", HTMLFormElement);
    this.field.ariaLabel = t`Message as ${name}`;
    this.field.addEventListener("input", start);
    this.field.addEventListener("keydown", (event) => {
      if (!isSendKey(event)) return;
      event.preventDefault();
      form.requestSubmit();
    });
    onSubmit(form, () => {
      if (this.field.value.trim()) this.#early.push(this.field.value.trim());
      form.reset();
      start();
    });
  }

  /** Shows the client's connection state. @param {Chat} chat */
  watch({ client }) {
    setText(this.state, t`connecting…`);
    client.on("state", async ({ state, error }) => {
      if (state === "reconnecting") this.#lostAt ||= performance.now();
      if (state === "closed") return setText(this.state, error ? describe(error) : t`offline`);
      if (state !== "online") return setText(this.state, state === "connecting" ? t`connecting…` : t`reconnecting…`);
      const outage = this.#lostAt ? t`, back after ${((performance.now() - this.#lostAt) / 1000).toFixed(1)} s` : "";
      this.#lostAt = 0;
      const node = await checkServer(client.server);
      if (client.state !== "online") return;
      setText(this.state, t`online at ${node}` + outage);
      for (const each of document.querySelectorAll(".node-name")) setText(each, node);
    });
  }

  /**
   * @param {Chat} chat
   * @param {string} account The other user.
   */
  attach(chat, account) {
    const hadFocus = document.activeElement === this.field;
    const { timeline } = chat.thread({ account });
    timeline.setDraft(this.field.value);
    const view = new ThreadView(chat, { account }, { author: this.name });
    this.#placeholder.replaceWith(view.node);
    if (hadFocus) view.field.focus();
    chat.on = { change: () => keepFocus(() => view.draw()), notice: toast, message: announce };
    for (const text of this.#early.splice(0)) attempt(timeline.send(text));
    view.draw();
    return view;
  }
}

/** Fills the view until `signal` is aborted. @param {AbortSignal} signal */
export async function demoView(signal) {
  await styled;
  if (signal.aborted) return;
  byId("view").replaceChildren(demoLayout());
  const panes = [new Pane("alice", start), new Pane("bob", start)];
  /** @type {Chat[]} */
  const chats = [];
  let isStarted = false;
  const closeAll = () => {
    for (const { client } of chats) client.close();
  };

  /** @param {{names: string[], password: string}} accounts */
  async function logIn({ names, password }) {
    signal.throwIfAborted();
    closeAll();
    const logins = panes.map((pane, index) => {
      /** @param {Chat} chat */
      const prepare = (chat) => {
        chats[index] = chat;
        pane.watch(chat);
      };
      const name = names[index] ?? "";
      const options = { WebSocket: loggedSocket(pane.name), encryption: keyStore, device: { id: "demo" }, prepare };
      return connect(name, { name, password }, { ...options, tabs: false });
    });
    await Promise.all(logins);
  }

  async function createAccounts() {
    const [suffix, password] = [randomText(6), randomText(24)];
    const names = panes.map(({ name }) => `${name}-${suffix}`);
    await Promise.all(names.map((name) => register(socketUrl, { name, password })));
    await logIn({ names, password });
    // The second friend request accepts the first.
    for (const [index, { client }] of chats.entries()) {
      await nameAccount(client, panes[index]?.name);
      await client.addFriend(chats[1 - index]?.me ?? "");
    }
    demoAccounts.set({ names, password });
  }

  async function start() {
    if (isStarted) return;
    isStarted = true;
    try {
      const saved = demoAccounts.get();
      // The saved accounts are rejected if the server's data was reset.
      const recover = (/** @type {unknown} */ error) =>
        error instanceof TimError && error.kind === "rejected" ? createAccounts() : Promise.reject(error);
      await (saved ? logIn(saved).catch(recover) : createAccounts());
      // A list from before the friendship would hide the composer.
      await Promise.all(chats.map(({ client }) => client.syncConversations()));
      signal.throwIfAborted();
      for (const [index, chat] of chats.entries()) {
        chat.area.persist(false);
        const view = panes[index]?.attach(chat, chats[1 - index]?.me ?? "");
        signal.addEventListener("abort", () => view?.close());
      }
      byId("demo-encrypt").hidden = false;
    } catch (error) {
      closeAll();
      isStarted = false;
      for (const { state } of panes) setText(state, describe(error, "login"));
    }
  }

  /** The recovery keys are discarded, because these accounts get no other device. */
  async function encrypt() {
    for (const { client } of chats) {
      const { encryption } = client;
      if ((await encryption.status()) === "notSetUp")
        await encryption.create(await encryption.generateRecoveryKey(), "demo");
    }
    for (const [index, chat] of chats.entries()) await chat.encrypt({ account: chats[1 - index]?.me ?? "" });
    setText(byId("demo-encrypt"), t`New messages are end-to-end encrypted. The protocol frames show the ciphertext.`);
  }

  find(byId("demo-encrypt"), "button", HTMLElement).addEventListener("click", () => attempt(encrypt()));
  byId("demo-users").append(...panes.map(({ node }) => node));
  languagesView(socketUrl);
  signal.addEventListener("abort", closeAll);
  const redraw = () => {
    for (const chat of chats) chat.changed();
  };
  document.addEventListener("visibilitychange", redraw, { signal });
  panes[0]?.field.focus({ preventScroll: true });
  if (LOOPBACK.includes(location.hostname)) start();
}
