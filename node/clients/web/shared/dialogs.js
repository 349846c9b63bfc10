// Modal dialogs: confirmations, small forms, menus and the picture viewer.

import { arrowKeys, button, byId, element, icon, onSubmit, setText } from "./dom.js";
import { describe } from "./errors.js";
import { t } from "./i18n.js";
import { select } from "./navigation.js";

/** @typedef {{label: string, run: () => unknown, danger?: boolean, pressed?: boolean}} Action */
/**
 * @typedef {object} Field
 * @property {string} name
 * @property {string} label
 * @property {string} [value]
 * @property {boolean} [optional]
 * @property {number} [maxLength]
 * @property {boolean} [checkbox]
 * @property {boolean} [required] For a checkbox.
 * @property {string} [password] The `autocomplete` value of a password field.
 */

const MENU_MARGIN_PX = 8;

/**
 * The dialog belongs to the current view, so a logout removes it.
 * @param {string} className
 * @param {string} label
 * @param {...Node} children
 */
function show(className, label, ...children) {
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
  const dialog = show("sheet", title, bar, element("div", { className: "fields" }, ...children));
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
  const dialog = show("", question, form);
  return new Promise((resolve) => dialog.addEventListener("close", () => resolve(dialog.returnValue === "yes")));
}

/**
 * Shows a form. If `submit` fails, the form stays open with its input and shows the error.
 * @param {{title: string, label: string, fields: Field[], content?: Node[], below?: Node[], context?: string, danger?: boolean}} form
 * @param {(value: (name: string) => string, show: typeof select) => Promise<unknown>} submit `show` opens a
 *   conversation, unless the user has closed the form meanwhile.
 * @returns {Promise<boolean>} Whether it was submitted, once it has closed.
 */
export function showForm({ title, label, fields, content = [], below = [], context, danger }, submit) {
  const labels = fields.map(
    ({ name, label, value = "", optional, checkbox, required = false, password, maxLength = 400 }) => {
      if (checkbox) {
        return element("label", { className: "switch" }, label, element("input", { name, type: "checkbox", required }));
      }
      const properties = { name, value, required: !optional, maxLength, autocapitalize: "none", spellcheck: false };
      const field = element("input", properties);
      if (password) Object.assign(field, { type: "password", autocomplete: password });
      return element("label", {}, label, field);
    },
  );
  const error = element("p", { className: "error", role: "alert" });
  const ok = element("button", { className: danger ? "danger" : "primary" }, label);
  const cancel = button(t`Cancel`, () => dialog.close());
  const buttons = element("p", { className: "buttons" }, cancel, ok);
  const form = element("form", { className: "fields", autocomplete: "off" }, element("h2", {}, title));
  form.append(...content, ...labels, ...below, error, buttons);
  const dialog = show("", title, form);
  onSubmit(form, async () => {
    if (form.ariaBusy) return;
    const values = new FormData(form);
    form.ariaBusy = "true";
    setText(error, "");
    /** @param {string} name */
    const read = (name) => {
      const value = String(values.get(name) ?? "");
      return fields.some((field) => field.name === name && field.password) ? value : value.trim();
    };
    try {
      await submit(read, (...target) => dialog.open && select(...target));
      dialog.close("submitted");
    } catch (cause) {
      setText(error, describe(cause, context));
    }
    form.ariaBusy = null;
  });
  return new Promise((resolve) => dialog.addEventListener("close", () => resolve(dialog.returnValue === "submitted")));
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
  const dialog = show("menu", anchor.ariaLabel ?? t`Actions`, row, options);
  const { offsetWidth: width, offsetHeight: height } = dialog;
  const y = bottom + height + MENU_MARGIN_PX < innerHeight ? bottom : Math.max(MENU_MARGIN_PX, top - height);
  dialog.style.setProperty("--x", `${Math.min(left, innerWidth - width - MENU_MARGIN_PX)}px`);
  dialog.style.setProperty("--y", `${y}px`);
  dialog.addEventListener("click", ({ target }) => target === dialog && dialog.close());
  arrowKeys(dialog, "button");
}

/**
 * @param {string} url
 * @param {string} name
 */
export function showPicture(url, name) {
  const close = button(icon("close"), () => dialog.close(), { className: "icon", ariaLabel: t`Close` });
  const dialog = show("viewer", name, close, element("img", { src: url, alt: name }));
  dialog.addEventListener("click", () => dialog.close());
}
