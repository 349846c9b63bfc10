// Forms, and the buttons that change something. Every change goes through a dialog.

/** @import { Parameters, Routes } from "./types.d.ts" */
import { call, describe, may, permissions } from "./api.js";
import { actions, button, byId, element, errorNote, isolated } from "./dom.js";

const STATUS_MS = 5000;

/**
 * @typedef {{ name: string, label: string, hint?: string, options?: [value: string | number, label: string][] } & Partial<HTMLInputElement>} Field
 * @typedef {Record<string, string | undefined>} Values The fields of a form that are not empty.
 */

/**
 * @template Result
 * @typedef {object} Change
 * @property {Parameters} [ids] The parameters that do not depend on the form.
 * @property {string} title
 * @property {string} [subject] The name of the account or room that changes.
 * @property {string} [warning] Marks the change as destructive, and names its effect.
 * @property {Field[]} [fields]
 * @property {(values: Values) => Parameters | Promise<Parameters>} [parameters]
 * @property {(values: Values) => object | Promise<object>} [body]
 * @property {(values: Values, result: Result) => Promise<unknown>} [after] Further calls. If one fails, the user can repeat the whole change.
 * @property {(result: Result) => Values} [secrets] Values that are shown once, by their labels.
 * @property {(result: Result) => string} [next] The page to open. By default, the current one is reloaded.
 * @property {string} done
 */

/** Keeps a dialog open, and offers options. The next submission has the chosen one's value as `choice`. */
export class ChoiceNeeded extends Error {
  /** @param {string} question @param {[value: string, label: string][]} options */
  constructor(question, options) {
    super(question);
    this.options = options;
  }
}

/** @param {ChoiceNeeded} choice */
function choiceView({ message, options }) {
  const labels = options.map(([value, label]) => {
    const radio = Object.assign(element("input", ""), { type: "radio", name: "choice", value, required: true });
    return element("label", "", radio, isolated(label));
  });
  return element("fieldset", "", element("legend", "", message), ...labels);
}

/** @param {Field} field */
export function fieldView({ label, hint, options, ...properties }) {
  const choices = options?.map(([value, text]) => new Option(text, String(value)));
  const control = choices ? element("select", "", ...choices) : element("input", "");
  Object.assign(control, { autocomplete: "off", autocapitalize: "none", spellcheck: false }, properties);
  return element("label", "field", label, control, hint ? element("small", "", hint) : "");
}

/** @type {(form: HTMLFormElement) => Values} */
export function valuesOf(form) {
  const entries = [...new FormData(form)].map(([name, value]) => [
    name,
    name === "password" ? value : String(value).trim(),
  ]);
  return Object.fromEntries(entries.filter(([, value]) => value !== ""));
}

export const domainLabel = () => (permissions()?.tenantsEnabled ? "Tenant" : "Domain");

/**
 * A tenant's token has no choice.
 * @type {(value?: string) => Field[]}
 */
export const domainFields = (value = "") =>
  permissions()?.tenant === null ? [{ name: "domain", label: `${domainLabel()} (optional)`, value }] : [];

/** @type {(title: string, ...content: (Node | string)[]) => { dialog: HTMLDialogElement, form: HTMLFormElement }} */
function openDialog(title, ...content) {
  const form = element("form", "stack", element("h2", "", title), ...content);
  const dialog = Object.assign(element("dialog", "card", form), { ariaLabel: title });
  form.addEventListener("submit", (event) => event.preventDefault());
  dialog.addEventListener("close", () => dialog.remove());
  document.body.append(dialog);
  dialog.showModal();
  return { dialog, form };
}

/**
 * Shows a result until the user closes it.
 * @type {(title: string, text: string, ...fields: HTMLElement[]) => Promise<unknown>}
 */
function inform(title, text, ...fields) {
  const done = button("Done", () => dialog.close(), "primary");
  const { dialog, form } = openDialog(title, element("p", "", text), ...fields, actions(done));
  form.querySelector("input")?.select();
  return new Promise((resolve) => dialog.addEventListener("close", resolve));
}

/** @type {(title: string, secrets: Values) => Promise<unknown>} */
function reveal(title, secrets) {
  const fields = Object.entries(secrets).flatMap(([label, value]) =>
    value ? fieldView({ name: label, label, value, readOnly: true }) : [],
  );
  return inform(title, "Copy this now. It cannot be shown again.", ...fields);
}

/**
 * Returns what is pending if the response to a change names nodes that have not confirmed it.
 * @param {unknown} result
 */
function pendingNote(result) {
  const { missingNodes, untoldNodes } = /** @type {Record<string, string[] | undefined>} */ (result ?? {});
  const nodes = missingNodes ?? untoldNodes ?? [];
  if (nodes.length === 0) return "";
  const effect = "Until then, sessions there may stay open, and logins follow the previous state.";
  return `The change is stored, but ${nodes.join(", ")} did not respond. A node applies it within a minute once it works again. ${effect}`;
}

const reload = () => dispatchEvent(new HashChangeEvent("hashchange"));

/** @param {string} text */
function announce(text) {
  const note = element("p", "", text);
  byId("status").replaceChildren(note);
  setTimeout(() => note.remove(), STATUS_MS);
}

/** @type {<Route extends keyof Routes>(label: string, route: Route, change: Change<Routes[Route]>) => void} */
function ask(label, route, change) {
  const { title, subject, warning, fields = [], secrets, next, done } = change;
  const cancel = button("Cancel", () => dialog.close());
  const confirm = element("button", warning ? "danger" : "primary", label);
  const [choice, failure] = [element("div", ""), element("div", "")];
  const { dialog, form } = openDialog(
    title,
    subject ? element("strong", "", isolated(subject)) : "",
    warning ? element("p", "", warning) : "",
    ...fields.map(fieldView),
    choice,
    failure,
    actions(cancel, confirm),
  );
  // A second Enter must not confirm.
  if (warning && !form.querySelector("[required]")) cancel.focus();
  dialog.addEventListener("cancel", (event) => confirm.disabled && event.preventDefault());
  // A request that has failed may still have changed something, or have met another person's change.
  let hasFailed = false;
  dialog.addEventListener("close", () => hasFailed && reload());
  // The options are the results of the other fields.
  form.addEventListener("input", (event) => event.composedPath().includes(choice) || choice.replaceChildren());
  form.addEventListener("submit", async () => {
    confirm.disabled = cancel.disabled = true;
    failure.replaceChildren();
    try {
      const values = valuesOf(form);
      const all = { ...change.ids, ...(await change.parameters?.(values)) };
      const result = await call(route, all, { body: await change.body?.(values) });
      await change.after?.(values, result);
      hasFailed = false;
      dialog.close();
      const pending = pendingNote(result);
      if (secrets) await reveal(done, secrets(result));
      else if (pending) await inform("Not complete on every node", pending);
      else announce(done);
      if (next) history.pushState(null, "", next(result));
      reload();
    } catch (error) {
      hasFailed ||= !(error instanceof ChoiceNeeded);
      if (error instanceof ChoiceNeeded) choice.replaceChildren(choiceView(error));
      else failure.replaceChildren(errorNote(describe(error)));
      confirm.disabled = cancel.disabled = false;
      (choice.querySelector("input") ?? confirm).focus();
    }
  });
}

/**
 * Returns a button that asks and then calls a route, or nothing if the token may not call it.
 * @type {<Route extends keyof Routes>(label: string, route: Route, change: Change<Routes[Route]>) => HTMLElement | ""}
 */
export function action(label, route, change) {
  const className = change.warning ? "danger" : label.startsWith("Create") ? "primary" : "";
  return may(route) ? button(label, () => ask(label, route, change), className) : "";
}
