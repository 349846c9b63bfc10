// Lets a user check a new password, which only an administrator could reset.

import { element } from "./dom.js";
import { t } from "./i18n.js";

/** Returns the switch that shows a field's password. @param {HTMLInputElement} field */
export function passwordSwitch(field) {
  const box = element("input", { type: "checkbox", role: "switch" });
  /** @param {boolean} isShown */
  function show(isShown) {
    box.checked = isShown;
    Object.assign(field, { type: isShown ? "text" : "password", spellcheck: false, autocapitalize: "none" });
  }
  box.addEventListener("change", () => {
    show(box.checked);
    // A browser would otherwise store it among the texts that it suggests, and not as a password.
    field.form?.addEventListener("submit", () => show(false), { once: true });
  });
  return element("label", { className: "switch reveal" }, t`Show password`, box);
}
