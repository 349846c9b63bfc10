// A dialog that chooses an emoji, by group or by name.

import "../shared/styles.js";
import { showSheet } from "../shared/dialogs.js";
import { button, element, isComposing, setText } from "../shared/dom.js";
import { language, t } from "../shared/i18n.js";
import { loaded } from "../on_demand.js";

/** In the order of the data. */
const GROUPS = [
  ["😀", t`Smileys`],
  ["👋", t`People and body`],
  ["🐻", t`Nature`],
  ["🍎", t`Food`],
  ["🚗", t`Travel`],
  ["⚽", t`Activities`],
  ["💡", t`Objects`],
  ["🔣", t`Symbols`],
  ["🏁", t`Flags`],
];
const FOUND_MAX = 200;

/** Makes a grid of buttons one stop for Tab, and lets the arrows, Home and End move in it. @param {HTMLElement} grid */
function roam(grid) {
  grid.addEventListener("focusin", ({ target }) => {
    for (const each of grid.querySelectorAll("button")) each.tabIndex = each === target ? 0 : -1;
  });
  grid.addEventListener("keydown", (event) => {
    const all = [...grid.querySelectorAll("button")];
    const index = all.findIndex(({ tabIndex }) => tabIndex === 0);
    const row = all.filter(({ offsetTop }) => offsetTop === all[0]?.offsetTop).length;
    const moves = { ArrowLeft: -1, ArrowRight: 1, ArrowUp: -row, ArrowDown: row, Home: -index, End: all.length };
    const move = new Map(Object.entries(moves)).get(event.key);
    if (move === undefined) return;
    event.preventDefault();
    all[Math.min(index + move, all.length - 1)]?.focus();
  });
}

/** @param {(emoji: string) => unknown} choose Called after the dialog has closed. */
export async function pickEmoji(choose) {
  const data = await loaded(language === "en" ? import("../vendor/emoji_en.js") : import("../vendor/emoji_zh.js"));
  const search = element("input", { type: "search", placeholder: t`Search emoji`, ariaLabel: t`Search emoji` });
  const groups = element("div", { className: "emoji-groups", role: "toolbar", ariaLabel: t`Categories` });
  const grid = element("div", { className: "emoji-grid", role: "toolbar" });
  const state = element("p", { className: "hint", role: "status" });
  let group = 0;

  /** @param {string} entry @param {number} index */
  function cell(entry, index) {
    const [emoji = "", name] = entry.split("|");
    const pick = () => {
      dialog.close();
      choose(emoji);
    };
    return button(emoji, pick, { ariaLabel: name, title: name, tabIndex: index === 0 ? 0 : -1 });
  }

  function draw() {
    const words = search.value.toLowerCase().split(/\s+/).filter(Boolean);
    /** @param {string} entry */
    const matches = (entry) => words.every((word) => entry.toLowerCase().includes(word));
    const shown = words.length > 0 ? data.default.flat().filter(matches).slice(0, FOUND_MAX) : data.default[group];
    grid.replaceChildren(...(shown ?? []).map(cell));
    Object.assign(grid, { scrollTop: 0, ariaLabel: words.length > 0 ? t`Search emoji` : GROUPS[group]?.[1] });
    for (const [index, each] of [...groups.children].entries()) {
      each.ariaPressed = String(words.length === 0 && index === group);
    }
    setText(state, shown?.length ? "" : t`No emoji found.`);
  }

  for (const [index, [emoji = "", name]] of GROUPS.entries()) {
    const show = () => {
      [group, search.value] = [index, ""];
      draw();
    };
    groups.append(button(emoji, show, { ariaLabel: name, title: name, tabIndex: index === 0 ? 0 : -1 }));
  }
  for (const each of [groups, grid]) roam(each);
  search.addEventListener("input", draw);
  search.addEventListener("keydown", (event) => {
    if (isComposing(event) || (event.key !== "Enter" && event.key !== "ArrowDown")) return;
    event.preventDefault();
    grid.querySelector("button")?.[event.key === "Enter" ? "click" : "focus"]();
  });
  draw();
  const dialog = showSheet(t`Emoji`, search, groups, state, grid);
  // Focusing the field would open a phone's keyboard.
  if (matchMedia("(pointer: fine)").matches) search.focus();
}
