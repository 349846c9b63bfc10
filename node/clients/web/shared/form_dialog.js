// A small form in a modal dialog. It is apart from the other dialogs because showing the chats does not need it.

import { showDialog } from "./dialogs.js";
import { button, element, onSubmit, setText } from "./dom.js";
import { describe } from "./errors.js";
import { t } from "./i18n.js";
import { select } from "./navigation.js";
import { passwordSwitch } from "./password_switch.js";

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
 * @property {{label: string, read: (file: File) => Promise<string>}} [file] Offers to take the value from a file.
 */

/**
 * Shows a form. If `submit` fails, the form stays open with its input and shows the error.
 * @param {{title: string, label: string, fields: Field[], content?: Node[], below?: Node[], context?: string, danger?: boolean}} form
 * @param {(value: (name: string) => string, show: typeof select) => Promise<unknown>} submit `show` opens a
 *   conversation, unless the user has closed the form meanwhile.
 * @returns {Promise<boolean>} Whether it was submitted, once it has closed.
 */
export function showForm({ title, label, fields, content = [], below = [], context, danger }, submit) {
  /** @type {HTMLInputElement[]} */
  const requiredTexts = [];
  const labels = fields.flatMap(
    ({ name, label, value = "", optional, checkbox, required = false, password, maxLength = 400, file }) => {
      if (checkbox) {
        return element("label", { className: "switch" }, label, element("input", { name, type: "checkbox", required }));
      }
      const properties = { name, value, required: !optional, maxLength, autocapitalize: "none", spellcheck: false };
      const field = element("input", properties);
      if (password) Object.assign(field, { type: "password", autocomplete: password });
      else if (!optional) requiredTexts.push(field);
      if (password === "new-password") return [element("label", {}, label, field), passwordSwitch(field)];
      if (!file) return element("label", {}, label, field);
      const picker = element("input", { type: "file" });
      picker.addEventListener("change", async () => {
        setText(error, "");
        try {
          for (const chosen of picker.files ?? []) field.value = await file.read(chosen);
        } catch (cause) {
          setText(error, describe(cause));
        }
      });
      return [element("label", {}, label, field), element("label", {}, file.label, picker)];
    },
  );
  const error = element("p", { className: "error", role: "alert" });
  const ok = element("button", { className: danger ? "danger" : "primary" }, label);
  const cancel = button(t`Cancel`, () => dialog.close());
  const buttons = element("p", { className: "buttons" }, cancel, ok);
  const form = element("form", { className: "fields", autocomplete: "off" }, element("h2", {}, title));
  form.append(...content, ...labels, ...below, error, buttons);
  const dialog = showDialog("", title, form);
  onSubmit(form, async () => {
    if (form.ariaBusy) return;
    // To the browser, spaces and invisible characters fill a required field.
    const blank = requiredTexts.find(({ value }) => /^[\s\p{DI}]*$/u.test(value));
    if (blank) return Object.assign(blank, { value: "" }).reportValidity();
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
