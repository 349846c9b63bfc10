// The entry point. Shows one of four views: the demo, the login form, the messenger, or a note that another tab has it.

import { announce, byId, setText, toast } from "./shared/dom.js";
import { attempt, describe } from "./shared/errors.js";
import { t, translateDocument } from "./shared/i18n.js";
import { alertWhileAway } from "./account/alerts.js";
import { createChat, loginView, savedLogin, stayLoggedIn } from "./account/login.js";
import { messengerView } from "./messenger_view.js";
import { clearHash } from "./shared/navigation.js";
import { loaded } from "./on_demand.js";
import { workerUrl } from "./account/push.js";
import { Code, TimError } from "@timcluster/client";
import { about, checkServer, hideRewind } from "./shared/server.js";
import { deviceId, lastingLogin, lastName, session, theme } from "./shared/storage.js";
import { claim, otherTab, pausedView, release, setBusy } from "./account/tabs.js";

/** @import { Chat } from "./chat.js" */
/** @import { State } from "@timcluster/client" */

/** @type {Record<State, string>} */
const CONNECTION = { connecting: t`Connecting…`, online: t`Online`, reconnecting: t`Reconnecting…`, closed: "" };

/** The server links a manifest if `chat_page.demo` is off. */
const isWebApp = document.querySelector("link[rel=manifest]") !== null;
const hasDemo = about.registration && !isWebApp;

const { AddressSession } = about.federation ? await import("./account/network.js") : {};
let view = new AbortController();

/** Ends the current view and removes its text. Returns the new view's lifetime. @param {string} name */
function switchTo(name) {
  view.abort();
  view = new AbortController();
  document.body.dataset.view = name;
  byId("view").replaceChildren();
  byId("to-login").hidden = name !== "demo";
  byId("to-demo").hidden = name !== "login" || !hasDemo;
  showConnection("closed");
  announce("");
  toast("");
  hideRewind();
  return view.signal;
}

/** @param {State} state */
function showConnection(state) {
  setText(byId("connection"), CONNECTION[state]);
  byId("connection").className = state === "online" ? "unseen" : "banner";
}

/** First-time visitors get the demo, and others the login form. */
function showEntrance(problem = "") {
  const wantsDemo = location.hash === "#try" || (location.hash === "" && !lastName.get());
  const isDemo = wantsDemo && hasDemo && !problem;
  const signal = switchTo(isDemo ? "demo" : "login");
  if (isDemo) attempt(loaded(import("./demo/demo.js")).then(({ demoView }) => signal.aborted || demoView(signal)));
  else loginView(problem, showMessenger, resume);
  addEventListener("hashchange", () => showEntrance(), { signal });
}

/** @param {string} name */
const showPaused = (name) => pausedView(name, resume, switchTo("paused"));

/** @param {string} name @param {TimError} error */
function showEnded(name, error) {
  if (otherTab(name)) return showPaused(name);
  release(name);
  // Any other error may be temporary, and a login elsewhere leaves the credential valid.
  if (error.code === Code.Token && !session.get()) lastingLogin.set(undefined);
  if (error.kind !== "timeout") session.set(undefined);
  showEntrance(describe(error, "login"));
  // Another tab's claim can arrive after its login.
  addEventListener("storage", () => otherTab(name) && showPaused(name), { signal: view.signal });
}

/**
 * @param {Chat} chat It is logged in.
 * @param {string} name
 */
function showMessenger(chat, name) {
  const { client } = chat;
  if (client.state === "closed") return showEntrance(t`The session has ended. Log in again.`);
  const signal = switchTo("messenger");
  let isLoggingOut = false;
  showConnection(client.state ?? "connecting");
  alertWhileAway(chat, client);
  chat.unsent.restore();
  chat.watchers.add(() => setBusy(name, chat.unsent.isUploading || chat.inCall));
  // Reconnecting would take the connection back.
  const yieldToOtherTab = () => client.state !== "online" && otherTab(name) && showPaused(name);
  client.on("state", ({ state, error }) => {
    if (signal.aborted) return;
    showConnection(state);
    if (state === "online") checkServer(client.server);
    if (state === "reconnecting") yieldToOtherTab();
    if (state !== "closed") return;
    if (error && !isLoggingOut) return showEnded(name, error);
    for (const each of [chat, address?.chat]) each?.unsent.forget();
    if (lastingLogin.get()?.name === name) lastingLogin.set(undefined);
    session.set(undefined);
    release(name);
    clearHash();
    showEntrance();
    toast(t`You are logged out.`);
  });
  // The credential may be lost. Only a session that has used the password can replace it.
  client.on("rewind", () => void (lastingLogin.get()?.name === name && stayLoggedIn(client, name).catch(() => {})));
  addEventListener("storage", yieldToOtherTab, { signal });
  addEventListener("pagehide", () => release(name), { signal });
  for (const event of ["online", "pageshow"]) addEventListener(event, () => client.reconnectNow(), { signal });
  // Otherwise only missing ping responses would reveal it. A server on this computer is still reachable.
  const reconnect = () => {
    client.disconnect();
    client.reconnectNow();
  };
  addEventListener("offline", reconnect, { signal });
  signal.addEventListener("abort", () => client.close());

  async function logOut() {
    isLoggingOut = true;
    // This revokes the credential. Offline, deleting it from the browser has to do.
    const isRevocable = lastingLogin.get()?.name === name && client.state === "online";
    if (isRevocable) await client.removeDevice(deviceId()).catch(() => {});
    client.close();
  }

  let side = new AbortController();
  /** @param {Chat} shown */
  function show(shown) {
    if (signal.aborted) return;
    side.abort();
    side = new AbortController();
    const network = address && { address, other: () => (shown === chat ? address.chat : chat), show };
    messengerView(shown, { name, logOut }, AbortSignal.any([signal, side.signal]), network);
  }
  const ended = () => {
    clearHash();
    show(chat);
  };
  const address = AddressSession && new AddressSession(chat, ended, signal);
  show(chat);
}

async function resume() {
  const saved = savedLogin();
  if (!saved) return showEntrance();
  const signal = switchTo("resuming");
  const chat = createChat(saved.credentials);
  showConnection("connecting");
  claim(saved.name);
  addEventListener("storage", () => otherTab(saved.name) && showPaused(saved.name), { signal });
  signal.addEventListener("abort", () => chat.client.state !== "online" && chat.client.close());
  try {
    await chat.client.connect();
  } catch (error) {
    if (!(error instanceof TimError)) throw error;
    return void (signal.aborted || showEnded(saved.name, error));
  }
  showMessenger(chat, saved.name);
}

// Without a choice, the page follows the operating system.
document.documentElement.dataset.theme = theme.get() ?? "";
translateDocument();
byId("not-started").remove();
// The page works without the worker. Notifications have their own registration, which a logout removes.
if (isWebApp) navigator.serviceWorker?.register(workerUrl, { scope: "chat" }).catch(() => {});
const { name } = savedLogin() ?? {};
const other = name && otherTab(name);
if (other && (other.isBusy || document.hidden)) showPaused(name);
else resume();
