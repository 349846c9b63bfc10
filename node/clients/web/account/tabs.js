// A browser is one device, so one tab at a time has an account's connection. A login takes it from the previous tab.

import { button, byId, element } from "../shared/dom.js";
import { t } from "../shared/i18n.js";
import { activeTab, randomText } from "../shared/storage.js";

const THIS_TAB = randomText(12);

/** Returns the state of the tab that has the connection, unless it is this one. @param {string} name The login name. */
export function otherTab(name) {
  const active = activeTab(name).get();
  return active?.tab === THIS_TAB ? undefined : active;
}

/** Call it before a login. Returns a function that undoes it. @param {string} name */
export function claim(name) {
  const previous = otherTab(name);
  activeTab(name).set({ tab: THIS_TAB, isBusy: false });
  return () => otherTab(name) || activeTab(name).set(previous);
}

/** Other tabs do not take over by themselves while this one is busy. @param {string} name @param {boolean} isBusy */
export function setBusy(name, isBusy) {
  const active = activeTab(name).get();
  if (active?.tab === THIS_TAB && active.isBusy !== isBusy) activeTab(name).set({ tab: THIS_TAB, isBusy });
}

/** @param {string} name */
export function release(name) {
  if (!otherTab(name)) activeTab(name).set(undefined);
}

/**
 * Fills the view until the user returns to this tab.
 * @param {string} name
 * @param {() => void} resume
 * @param {AbortSignal} signal
 */
export function pausedView(name, resume, signal) {
  const text = t`Your chats are open in another tab. They move to the tab that you use.`;
  const use = button(t`Use here`, resume, { className: "primary" });
  byId("view").replaceChildren(element("div", { id: "paused", className: "card fields" }, element("p", {}, text), use));
  const returned = () => document.hidden || otherTab(name)?.isBusy || resume();
  addEventListener("focus", returned, { signal });
  document.addEventListener("visibilitychange", returned, { signal });
}
