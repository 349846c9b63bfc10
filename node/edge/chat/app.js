// The entry point. Shows one of three views: the demo, the login form or the messenger.

import { demoView } from "./demo.js";
import { announce, byId, setText, toast } from "./dom.js";
import { describe } from "./errors.js";
import { createChat, loginView } from "./login.js";
import { messengerView } from "./messenger_view.js";
import { clearHash } from "./navigation.js";
import { AddressSession } from "./network.js";
import { about, checkServer } from "./server.js";
import { applyTheme } from "./settings_view.js";
import { lastName, session } from "./storage.js";

/** @import { Chat } from "./chat.js" */
/** @import { State } from "./sdk/index.js" */

/** @type {Record<State, string>} */
const CONNECTION = { connecting: "Connecting…", online: "Online", reconnecting: "Reconnecting…", closed: "" };

let view = new AbortController();

/** Ends the current view and removes its text. Returns the new view's lifetime. @param {string} name */
function switchTo(name) {
  view.abort();
  view = new AbortController();
  document.body.dataset.view = name;
  byId("to-login").hidden = name !== "demo";
  byId("to-demo").hidden = name !== "login" || !about.registration;
  announce("");
  toast("");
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
  const isDemo = wantsDemo && about.registration && !problem;
  const signal = switchTo(isDemo ? "demo" : "login");
  showConnection("closed");
  if (isDemo) demoView(signal);
  else loginView(problem, showMessenger);
  addEventListener("hashchange", () => showEntrance(), { signal });
}

/**
 * @param {Chat} chat It is logged in.
 * @param {string} name
 */
function showMessenger(chat, name) {
  const { client } = chat;
  if (client.state === "closed") return showEntrance("The session has ended. Log in again.");
  const signal = switchTo("messenger");
  showConnection(client.state ?? "connecting");
  client.on("state", ({ state, error }) => {
    showConnection(state);
    if (state === "online") checkServer(client.server);
    if (state !== "closed") return;
    session.set(undefined);
    clearHash();
    showEntrance(error && describe(error, "login") + (chat.hasUnsent ? " Unsent messages were lost." : ""));
    if (!error) toast("You are logged out.");
  });
  for (const event of ["online", "pageshow"]) addEventListener(event, () => client.reconnectNow(), { signal });
  signal.addEventListener("abort", () => client.close());
  let side = new AbortController();
  /** @param {Chat} shown */
  function show(shown) {
    if (signal.aborted) return;
    side.abort();
    side = new AbortController();
    const network = address && { address, other: () => (shown === chat ? address.chat : chat), show };
    messengerView(shown, name, AbortSignal.any([signal, side.signal]), network);
  }
  const ended = () => {
    clearHash();
    show(chat);
  };
  const address = about.federation ? new AddressSession(chat, ended, signal) : undefined;
  show(chat);
}

/** @param {{name: string, token: string}} credentials */
async function resume(credentials) {
  const chat = createChat(credentials);
  showConnection("connecting");
  try {
    await chat.client.connect();
  } catch (error) {
    session.set(undefined);
    return showEntrance(describe(error, "login"));
  }
  showMessenger(chat, credentials.name);
}

applyTheme();
byId("not-started").remove();
const saved = session.get();
if (saved) resume(saved);
else showEntrance();
