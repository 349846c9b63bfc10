// The entry point. Shows one of four views: the demo, the login form, the messenger, or a note that another tab has it.

import { announce, button, byId, element, setText, toast } from "./shared/dom.js";
import { attempt, describe } from "./shared/errors.js";
import { t } from "./shared/i18n.js";
import { alertWhileAway } from "./account/alerts.js";
import { eraseOtherHistories } from "./account/history.js";
import { messengerView } from "./messenger_view.js";
import { clearHash } from "./shared/navigation.js";
import { loaded, panels, signOn } from "./on_demand.js";
import { workerUrl } from "./account/push.js";
import { TimError } from "@timcluster/client";
import { about, checkServer, hideRewind, providers, tenant } from "./shared/server.js";
import {
  currentLogin,
  eraseStores,
  lastingLogin,
  lastName,
  savedAbout,
  savedSignOn,
  session,
  theme,
} from "./shared/storage.js";
import { connect, keepWork, ownerOf, savedLogin, stayLoggedIn } from "./account/session.js";
import { tabTurn } from "@timcluster/client/app";

/** @import { Chat } from "./chat.js" */
/** @import { State } from "@timcluster/client" */

/** @type {Record<State, string>} */
const CONNECTION = { connecting: t`Connecting…`, online: t`Online`, reconnecting: t`Reconnecting…`, closed: "" };

/** Most pages have no other tab, and know that within this time. */
const TAB_RESPONSE_MS = 500;

/** The server links a manifest if `chat_page.demo` is off. */
const isWebApp = document.querySelector("link[rel=manifest]") !== null;
const hasDemo = about.registration && !isWebApp && !tenant && providers.length === 0;

const federation = about.federation ? await import("./account/network.js") : undefined;
const signOns = providers.length > 0 ? await signOn() : undefined;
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

/** @param {State} state @param {string} [note] */
function showConnection(state, note = "") {
  setText(byId("connection"), state === "online" && note ? note : `${CONNECTION[state]} ${note}`.trim());
  byId("connection").className = state === "online" && !note ? "unseen" : "banner";
}

/** The browser keeps what an offline start needs for as long as it keeps a login. */
function updateOfflineData() {
  savedAbout.set(lastingLogin.get() && about);
  eraseOtherHistories();
  // The page works without the worker. Notifications have their own registration, which a logout removes.
  if (isWebApp || lastingLogin.get()) navigator.serviceWorker?.register(workerUrl, { scope: "chat" }).catch(() => {});
}

/** First-time visitors get the demo, and others the login form. */
function showEntrance(problem = "") {
  const wantsDemo = location.hash === "#try" || (location.hash === "" && !lastName.get());
  const isDemo = wantsDemo && hasDemo && !problem;
  const signal = switchTo(isDemo ? "demo" : "login");
  updateOfflineData();
  if (isDemo) attempt(loaded(import("./demo/demo.js")).then(({ demoView }) => demoView(signal)));
  else attempt(panels().then(({ loginView }) => signal.aborted || loginView(problem, showMessenger, resume)));
  addEventListener("hashchange", () => showEntrance(), { signal });
}

/** Waits until the user returns to this tab. @param {string} name @param {boolean} isLoading Whether the page has just been opened. */
function showPaused(name, isLoading = false) {
  const signal = switchTo("paused");
  const text = element("p", {}, t`Your chats are open in another tab. They move to the tab that you use.`);
  const use = button(t`Use here`, resume, { className: "primary" });
  const note = element("div", { id: "paused", className: "card fields" }, text, use);
  setTimeout(() => signal.aborted || byId("view").append(note), isLoading ? TAB_RESPONSE_MS : 0);
  tabTurn(name, signal, { now: isLoading }).then(resume, () => {});
}

/** Deletes the stored login, which no longer works. @param {string} [problem] */
async function discardLogin(problem) {
  const [login, stays] = [currentLogin(), !session.get()];
  (stays ? lastingLogin : session).set(undefined);
  if (!(await signOns?.renewSilently(login, stays))) showEntrance(problem);
}

/** @param {TimError} error @param {Chat} [chat] */
async function showEnded(error, chat) {
  // The device may be lost.
  chat?.history?.erase();
  switchTo("resuming");
  await chat?.erasure;
  const problem = await (await panels()).handleRefusal(error);
  if (problem) return discardLogin(problem);
  if (error.kind !== "timeout") session.set(undefined);
  showEntrance(describe(error, "login"));
}

/** @param {string} name */
function showLoggedOut(name) {
  if (lastingLogin.get()?.name === name) lastingLogin.set(undefined);
  session.set(undefined);
  clearHash();
  showEntrance();
  toast(t`You are logged out.`);
}

/**
 * @param {Chat} chat It is logged in.
 * @param {string} name
 */
function showMessenger(chat, name) {
  const { client, messenger } = chat;
  if (chat.ended === "otherTab") return showPaused(name);
  if (client.state === "closed") return showEntrance(t`The session has ended. Log in again.`);
  const signal = switchTo("messenger");
  showConnection(client.state ?? "connecting");
  alertWhileAway(chat, client);
  attempt(keepWork(chat));
  updateOfflineData();
  if (signOns) attempt(signOns.continueAfterSignOn(chat));
  // The next login repeats a failed check.
  Promise.all([panels(), messenger.online()])
    .then(([all]) => all.replaceTemporaryPassword(client, name))
    .catch(() => {});
  if (linkProblem) toast(linkProblem);
  linkProblem = "";
  /** @param {(chat: Chat) => boolean} holds */
  const eitherSide = (holds) => [chat, address?.chat].some((each) => each && holds(each));
  // Another tab that takes over would end a call, and lose the unsaved messages.
  chat.watchers.add(() => messenger.setBusy(eitherSide(({ inCall, unsaved }) => inCall || unsaved.length > 0)));
  addEventListener("beforeunload", (event) => eitherSide((it) => it.isSending) && event.preventDefault(), { signal });
  client.on("state", ({ state, error }) => {
    if (signal.aborted) return;
    showConnection(state);
    if (state === "online") checkServer(client.server);
    if (state !== "closed") return;
    if (chat.ended === "otherTab") return showPaused(name);
    if (error && chat.ended !== "loggedOut") return void attempt(showEnded(error, chat));
    eraseStores(ownerOf(name, chat.me, address?.chat?.me), "logout");
    showLoggedOut(name);
  });
  // The credential may be lost. Only a session that has used the password can replace it.
  const hasCredential = () => lastingLogin.get()?.name === name && !savedSignOn(name);
  client.on("rewind", () => void (hasCredential() && stayLoggedIn(client, name).catch(() => {})));
  for (const event of ["online", "pageshow"]) addEventListener(event, () => messenger.resume(), { signal });
  // Otherwise only missing ping responses would reveal it. A server on this computer is still reachable.
  const reconnect = () => {
    client.disconnect();
    client.reconnectNow();
  };
  addEventListener("offline", reconnect, { signal });
  signal.addEventListener("abort", () => client.close());

  async function logOut() {
    await address?.logOut();
    // Offline, deleting the credential from the browser has to do.
    const timeoutMs = client.state === "online" ? undefined : 1;
    const [saved, credential] = [savedSignOn(name), currentLogin()?.credential];
    const ended = saved && credential ? { credentials: { credential }, logoutHint: saved.logoutHint } : undefined;
    const options = { discardUnsent: true, keepKeys: true, timeoutMs, signOn: ended };
    const { providerUrl, deviceRemoved } = await messenger.logout(options);
    if (providerUrl) location.assign(providerUrl);
    else if (!deviceRemoved && !saved)
      toast(
        t`You are logged out. The server has not confirmed it, so remove this device in the settings on another one.`,
      );
    else if (saved) toast(t`You are logged out here. On a shared computer, log out at your provider too.`);
  }

  let side = new AbortController();
  /** @param {Chat} shown */
  function show(shown) {
    if (signal.aborted) return;
    side.abort();
    side = new AbortController();
    const network = address && { address, other: () => (shown === chat ? address.chat : chat), show };
    messengerView(shown, { name, logOut: () => attempt(logOut()) }, AbortSignal.any([signal, side.signal]), network);
  }
  const ended = () => {
    clearHash();
    show(chat);
  };
  /** @param {string} note */
  const showNote = (note) => signal.aborted || showConnection(client.state ?? "connecting", note);
  // After a login with the recovery key, the only session is the address's.
  if (chat.isAddress) federation?.watchHosts(chat, showNote);
  const address = chat.isAddress
    ? undefined
    : federation && new federation.AddressSession(chat, ended, showNote, signal);
  show(chat);
}

async function resume() {
  const saved = savedLogin();
  if (!saved) return showEntrance();
  switchTo("resuming");
  showConnection("connecting");
  /** @type {Chat | undefined} */
  let opened;
  /** @param {Chat} chat */
  const prepare = (chat) => {
    opened = chat;
  };
  try {
    showMessenger(await connect(saved.name, saved.credentials, { prepare, stays: !session.get() }), saved.name);
  } catch (error) {
    if (!(error instanceof TimError)) throw error;
    if (opened?.ended === "otherTab") showPaused(saved.name);
    else attempt(showEnded(error, opened));
  }
}

// Without a choice, the page follows the operating system.
document.documentElement.dataset.theme = theme.get() ?? "";
byId("not-started").remove();
const problem = await signOns?.returnFromProvider().then(() => "", describe);
const { name } = savedLogin() ?? {};
/** After a failed link, the earlier login continues, and shows this once. */
let linkProblem = name && problem;
if (name) showPaused(name, true);
// A sign-on of version 0.5.0 has no credential.
else if (currentLogin()?.tenant === tenant) discardLogin(problem);
else showEntrance(problem);
