// The elements of the dialog "Live drawing". They are not in index.html, which every start loads.

import { button, element, icon } from "../shared/dom.js";
import { t } from "../shared/i18n.js";

function line(id: string, label: string, field: Partial<HTMLInputElement>, action: string): HTMLElement {
  const input = element("input", { autocomplete: "off", required: true, ...field });
  const children = [element("label", {}, label, input), element("button", {}, action)];
  return element("form", { id, className: "line" }, ...children);
}

export function streamDialog(): HTMLDialogElement {
  const close = button(icon("close"), () => dialog.close(), { className: "icon", ariaLabel: t`Close` });
  const create = element("button", { type: "button", id: "stream-create" }, t`Start a stream`);
  const watched = { id: "stream-watched", autocapitalize: "none", spellcheck: false, maxLength: 64 };
  const push = line("stream-push", t`Text`, { id: "stream-text", maxLength: 1000 }, t`Push`);
  const ariaLabel = t`Drawing. Draw with the pointer or the arrow keys.`;
  const fields = element(
    "div",
    { className: "fields" },
    element("p", { className: "hint" }, t`Viewers see your strokes and text as you send them. Nothing is stored.`),
    element("p", {}, create, " ", element("code", { id: "stream-id" })),
    line("stream-subscribe", t`Stream ID`, watched, t`Watch`),
    element("p", { id: "stream-state", className: "hint", role: "status" }),
    element("canvas", { id: "stream-canvas", width: 640, height: 360, tabIndex: 0, role: "img", ariaLabel }),
    Object.assign(push, { hidden: true }),
    element("ul", { id: "stream-lines", ariaLabel: t`Text of the stream`, ariaLive: "polite" }),
  );
  const bar = element("div", { className: "bar" }, element("h2", {}, t`Live drawing`), close);
  const dialog = element("dialog", { id: "stream", ariaLabel: t`Live drawing` }, bar, fields);
  return dialog;
}
