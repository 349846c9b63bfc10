// Mentions in a room: the suggestions after `@`, and the accounts that a text names.

import { drawAvatar, element, render } from "./dom.js";
import { t } from "./i18n.js";
import { splitMentions } from "./markup.js";

/** @import { Chat } from "./chat.js" */
/** @import { Conversation } from "./sdk/index.js" */

/** Every page understands both, whatever its language. */
export const EVERYONE = ["everyone", "所有人"];
const SUGGESTIONS_MAX = 6;
/** The server's limit. */
const MENTIONS_MAX = 50;
const TYPED = /(?<!\w)@([^\s@]{0,64})$/;

/** Returns accounts by name. Private names stay out of messages. @param {Chat} chat @param {Conversation} conversation */
function candidates(chat, conversation) {
  const { members, items } = chat.thread(conversation);
  const accounts = (members ?? items.map(({ from }) => from)).filter((account) => account !== chat.me);
  return new Map(accounts.map((account) => [chat.people.publicName(account), account]));
}

/** @param {string} text @param {Chat} chat @param {Conversation} conversation @returns {string[] | "everyone" | undefined} */
export function mentionsIn(text, chat, conversation) {
  if (conversation.account !== undefined || !text.includes("@")) return undefined;
  const accounts = candidates(chat, conversation);
  const names = splitMentions(text, [...EVERYONE, ...accounts.keys()]).filter((_, index) => index % 2 === 1);
  if (names.some((name) => EVERYONE.includes(name))) return "everyone";
  const mentioned = new Set(names.flatMap((name) => accounts.get(name) ?? []));
  return mentioned.size > 0 ? [...mentioned].slice(0, MENTIONS_MAX) : undefined;
}

/** @param {HTMLTextAreaElement} field @param {Chat} chat @param {Conversation} conversation */
export function suggestions(field, chat, conversation) {
  if (conversation.account !== undefined) return { draw() {}, handle: () => false };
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
    if (start !== undefined) field.setRangeText(`@${shown[index]?.[0]} `, start, field.selectionEnd, "end");
    field.dispatchEvent(new Event("input"));
  }

  /** @param {[name: string, account: string]} candidate @param {number} index */
  function option([name, account], index) {
    const avatar = element("span");
    drawAvatar(avatar, account ? chat.people.subject(account) : { id: "", name, symbol: "group" });
    const row = element("li", { id: `suggestion-${index}`, role: "option", ariaSelected: String(index === active) });
    // The field keeps the focus.
    row.addEventListener("mousedown", (event) => event.preventDefault());
    row.addEventListener("click", () => choose(index));
    row.append(avatar, element("bdi", {}, name));
    return row;
  }

  function draw() {
    const isOpen = document.activeElement === field && beforeCaret() !== dismissed;
    const typed = isOpen ? TYPED.exec(beforeCaret())?.[1]?.toLowerCase() : undefined;
    /** @type {typeof shown} */
    const all = field.value.includes("@") ? [...candidates(chat, conversation), [t`everyone`, ""]] : [];
    shown = typed === undefined ? [] : all.filter(([name]) => name.toLowerCase().includes(typed));
    shown = shown.slice(0, SUGGESTIONS_MAX);
    if (active >= shown.length) active = 0;
    list.hidden = shown.length === 0;
    render(list, [shown, active], () => shown.map(option));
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
