// Modal dialogs: sheets, confirmations and menus.

import { arrowKeys, button, byId, element, icon } from "./dom.js";
import { t } from "./i18n.js";
// This puts the forms in the same file of the bundle, which saves a request at start-up.
import "./form_dialog.js";

/** @typedef {{label: string, run: () => unknown, danger?: boolean, pressed?: boolean}} Action */

const MENU_MARGIN_PX = 8;

/**
 * The dialog belongs to the current view, so a logout removes it.
 * @param {string} className
 * @param {string} label
 * @param {...Node} children
 */
export function showDialog(className, label, ...children) {
  const dialog = element("dialog", { className, ariaLabel: label }, ...children);
  dialog.addEventListener("close", () => dialog.remove());
  byId("view").append(dialog);
  dialog.showModal();
  return dialog;
}

/** Shows content under a title bar. @param {string} title @param {...Node} children */
export function showSheet(title, ...children) {
  const close = button(icon("close"), () => dialog.close(), { className: "icon", ariaLabel: t`Close` });
  const bar = element("div", { className: "bar" }, element("h2", {}, title), close);
  const dialog = showDialog("sheet", title, bar, element("div", { className: "fields" }, ...children));
  return dialog;
}

/**
 * @param {string} question
 * @param {string} label The confirming button.
 * @returns {Promise<boolean>}
 */
export function confirmed(question, label) {
  const [no, yes] = [element("button", {}, t`Cancel`), element("button", { value: "yes", className: "danger" }, label)];
  const buttons = element("p", { className: "buttons" }, no, yes);
  const form = element("form", { method: "dialog", className: "fields" }, element("p", {}, question), buttons);
  const dialog = showDialog("", question, form);
  return new Promise((resolve) => dialog.addEventListener("close", () => resolve(dialog.returnValue === "yes")));
}

/**
 * Shows actions next to `anchor`, or at the bottom of a phone's screen.
 * @param {HTMLElement} anchor
 * @param {Action[]} actions
 * @param {Action[]} reactions A row above the actions.
 */
export function showMenu(anchor, actions, reactions = []) {
  /** @param {Action} action */
  const choice = ({ label, run, danger, pressed }) => {
    const choose = () => {
      dialog.close();
      run();
    };
    return button(label, choose, { className: danger ? "danger" : "", ariaPressed: pressed?.toString() ?? null });
  };
  const row = element("div", { className: "emoji", hidden: reactions.length === 0 }, ...reactions.map(choice));
  const options = element("div", { className: "options" }, ...actions.map(choice));
  const { left, top, bottom } = anchor.getBoundingClientRect();
  const dialog = showDialog("menu", anchor.ariaLabel ?? t`Actions`, row, options);
  const { offsetWidth: width, offsetHeight: height } = dialog;
  const y = bottom + height + MENU_MARGIN_PX < innerHeight ? bottom : Math.max(MENU_MARGIN_PX, top - height);
  dialog.style.setProperty("--x", `${Math.min(left, innerWidth - width - MENU_MARGIN_PX)}px`);
  dialog.style.setProperty("--y", `${y}px`);
  dialog.addEventListener("click", ({ target }) => target === dialog && dialog.close());
  arrowKeys(dialog, "button");
}
