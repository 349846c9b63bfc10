// The list of members that appears after `@` in a room's composer.

import "../shared/styles.js";
import { drawAvatar, element, render } from "../shared/dom.js";
import { t } from "../shared/i18n.js";
import { nameMatcher } from "../shared/names.js";
import { candidates, mayMentionEveryone } from "./mentions.js";

/** @import { Chat } from "../chat.js" */
/** @import { Conversation } from "@timcluster/client" */

const SUGGESTIONS_MAX = 6;
/** Up to three words. A space at the end closes the list, as after a completion. */
const TYPED = /(?<!\w)[@＠]((?:[^\s@＠]{1,64}(?: [^\s@＠]{1,64}){0,2})?)$/;
/** In a name, these would be read as formatting. */
const MARKERS = /[*~`[|]|(?<![a-z\d_])_(?!_)/gi;

/**
 * Punctuation and words after a complete mention belong to the message, so Enter must send them.
 * @param {string} typed @param {string} name @param {boolean} startsHandle
 */
function completes(typed, name, startsHandle) {
  if (/[\p{P}\p{S}]$/u.test(typed) && !name.includes(typed)) return false;
  if (startsHandle) return true;
  const words = typed.split(" ");
  if (words.length === 1) return nameMatcher(typed)(name);
  const parts = name.split(" ");
  const startsPart = (/** @type {string} */ word, /** @type {number} */ index) => nameMatcher(word)(parts[index] ?? "");
  return typed !== name && words.every(startsPart);
}

/** @param {HTMLTextAreaElement} field @param {Chat} chat @param {Conversation} conversation */
export function suggestions(field, chat, conversation) {
  const { people } = chat;
  const list = element("ul", { id: "suggestions", role: "listbox", ariaLabel: t`Members`, hidden: true });
  field.before(list);
  field.ariaAutoComplete = "list";
  field.setAttribute("aria-controls", list.id);
  /** @type {[name: string, account: string][]} */
  let shown = [];
  let [active, dismissed] = [0, ""];
  const beforeCaret = () => field.value.slice(0, field.selectionStart);

  /** @param {number} index */
  function choose(index) {
    const start = TYPED.exec(beforeCaret())?.index;
    const name = shown[index]?.[0].replace(MARKERS, "\\$&");
    if (start !== undefined) field.setRangeText(`@${name} `, start, field.selectionEnd, "end");
    field.dispatchEvent(new Event("input"));
  }

  /** @param {string} account */
  const hasLeft = (account) => Number(people.profile(account)?.deactivated ?? false);
  /** @param {string} account */
  const detailsOf = (account) =>
    [hasLeft(account) && t`deactivated`, account && people.handleBeside(account)].filter(Boolean).join(" · ");

  /** @param {[name: string, account: string]} candidate @param {number} index */
  function option([name, account], index) {
    const avatar = element("span");
    drawAvatar(avatar, account ? people.subject(account) : { id: "", name, symbol: "group" });
    const row = element("li", { id: `suggestion-${index}`, role: "option", ariaSelected: String(index === active) });
    // The field keeps the focus.
    row.addEventListener("mousedown", (event) => event.preventDefault());
    row.addEventListener("click", () => choose(index));
    const details = element("span", {}, detailsOf(account));
    row.append(avatar, element("span", { className: "titles" }, element("bdi", {}, name), details));
    return row;
  }

  function draw() {
    const isOpen = document.activeElement === field && beforeCaret() !== dismissed;
    const typed = isOpen ? TYPED.exec(beforeCaret())?.[1] : undefined;
    const accounts = /[@＠]/.test(field.value) ? candidates(chat, conversation) : [];
    /** @type {typeof shown} */
    const all = accounts.map((account) => [people.publicName(account), account]);
    all.sort(([name, one], [otherName, other]) => hasLeft(one) - hasLeft(other) || name.localeCompare(otherName));
    if (typed !== undefined && mayMentionEveryone(chat, conversation)) all.push([t`everyone`, ""]);
    shown =
      typed === undefined
        ? []
        : all.filter(([name, account]) => completes(typed, name, people.hasHandle(account, typed)));
    shown = shown.slice(0, SUGGESTIONS_MAX);
    if (active >= shown.length) active = 0;
    list.hidden = shown.length === 0;
    render(list, [shown, active, shown.map(([, account]) => detailsOf(account))], () => shown.map(option));
    if (list.hidden) field.removeAttribute("aria-activedescendant");
    else field.setAttribute("aria-activedescendant", `suggestion-${active}`);
  }

  /** Returns whether the key was for the suggestions. @param {KeyboardEvent} event */
  function handle({ key, shiftKey }) {
    draw();
    if (shown.length === 0 || shiftKey) return false;
    if (key === "Enter" || key === "Tab") choose(active);
    else if (key === "ArrowDown") active = (active + 1) % shown.length;
    else if (key === "ArrowUp") active = (active || shown.length) - 1;
    else if (key === "Escape") dismissed = beforeCaret();
    else return false;
    draw();
    return true;
  }

  for (const name of ["blur", "click", "keyup"]) field.addEventListener(name, draw);
  return { draw, handle };
}
