// Chooses several people in a form, and adds them to a room.

import "../shared/styles.js";
import { botMark, drawAvatar, element, isComposing, keyedList, render, setText, toast } from "../shared/dom.js";
import { describe } from "../shared/errors.js";
import { peopleSearch } from "./directory_search.js";
import { t } from "../shared/i18n.js";
import { nameMatcher } from "../shared/names.js";
import { TimError } from "@timcluster/client";

/** @import { Chat } from "../chat.js" */

const ROWS_MAX = 100;
/** They are added one by one, within the server's rate limit. */
const CHOSEN_MAX = 50;

/**
 * It follows the chat until `close`, so that names and pictures appear when they arrive.
 * @param {Chat} chat
 * @param {string} [room] Its members are not offered. The search is then its form's only field, and Enter submits.
 */
export function contactPicker(chat, room) {
  /** Offers people beside the friends. */
  const search = chat.directory?.enabled ? peopleSearch(chat) : undefined;
  const { client, people } = chat;
  /** @type {Set<string>} */
  const chosen = new Set();
  /** @type {string[]} */
  let friends = [];
  const present = new Set([chat.me]);
  const label = search ? t`Search people` : t`Search friends`;
  const isOnlyField = room !== undefined;
  const filter = isOnlyField
    ? element("input", { autocapitalize: "none", spellcheck: false, maxLength: 400 })
    : element("input", { type: "search", placeholder: label, ariaLabel: label });
  const [list, state] = [element("ul"), element("p", { className: "hint", role: "status" })];
  const node = element("div", {
    className: "contacts",
    role: "group",
    ariaLabel: search ? t`People` : t`Friends`,
    hidden: !isOnlyField,
  });
  const field = isOnlyField ? element("label", {}, chat.isAddress ? t`Address` : t`Name or address`, filter) : filter;
  node.append(field, list, state);

  /** @param {string} account */
  function row(account) {
    const [avatar, name, mark] = [element("span"), element("bdi", { className: "name" }), element("span")];
    const [handle, box] = [element("span"), element("input", { type: "checkbox" })];
    const titles = element("span", { className: "titles" }, name, handle);
    box.addEventListener("change", () => {
      chosen[box.checked ? "add" : "delete"](account);
      draw();
    });
    function update() {
      const subject = people.subject(account);
      drawAvatar(avatar, subject);
      setText(name, subject.name);
      setText(handle, people.handleBeside(account));
      render(mark, subject.bot, () => (subject.bot ? [botMark()] : []));
      Object.assign(box, { checked: chosen.has(account), disabled: !chosen.has(account) && chosen.size >= CHOSEN_MAX });
    }
    return { node: element("li", {}, element("label", {}, avatar, titles, mark, box)), update };
  }

  const drawRows = keyedList(list, (/** @type {string} */ account) => account, row);
  function draw() {
    const matches = nameMatcher(filter.value);
    const listed = new Set(search?.found.map(({ account }) => account));
    const found = [...new Set([...friends, ...chosen, ...listed])]
      .filter((account) => !present.has(account))
      .map((account) => ({ account, name: people.name(account) }))
      .filter(({ account, name }) => listed.has(account) || matches(name) || people.hasHandle(account, filter.value))
      .sort((one, other) => one.name.localeCompare(other.name));
    drawRows(found.slice(0, ROWS_MAX).map(({ account }) => account));
    const none = search?.note(t`No person found.`) ?? t`No friend found.`;
    const hasMore = found.length > ROWS_MAX || search?.canProceed;
    const hint = search?.error ?? (hasMore ? t`Search to see more.` : found.length === 0 ? none : "");
    setText(state, `${t`Selected: ${chosen.size} of at most ${CHOSEN_MAX}.`} ${hint}`);
    node.hidden = !isOnlyField && !search && friends.every((account) => present.has(account));
  }

  async function load() {
    const [all, members] = await Promise.all([client.friends(), room === undefined ? [] : client.members(room)]);
    for (const account of members) present.add(account);
    friends = all;
    search?.start(filter.value);
    draw();
  }

  /**
   * Adds the chosen accounts and `others`. It throws if any is refused, and only those stay chosen.
   * @param {string} target
   * @param {string[]} others
   */
  async function addTo(target, ...others) {
    const [added, problems] = [/** @type {string[]} */ ([]), /** @type {string[]} */ ([])];
    for (const account of new Set([...others, ...chosen])) {
      try {
        await client.addMember(target, account);
        added.push(account);
        chosen.delete(account);
      } catch (error) {
        problems.push(`${people.name(account)}: ${describe(error, "member")}`);
        // Each of the others would wait for its own timeout.
        if (error instanceof TimError && error.kind !== "rejected" && error.kind !== "encryption") break;
      }
    }
    for (const account of added) present.add(account);
    draw();
    if (added.length > 0) {
      // Without the list, the page cannot tell who was only invited.
      const members = await chat.apply(client.members(target)).catch(() => added);
      if (added.some((account) => !members.includes(account)))
        toast(t`Invitation sent. They become a member once they accept it.`);
    }
    if (problems.length > 0) throw new Error(problems.join(" "));
  }

  filter.addEventListener("input", () => {
    search?.start(filter.value);
    draw();
  });
  // It would submit the form.
  filter.addEventListener("keydown", (event) => {
    if (event.key === "Enter" && !isComposing(event) && !isOnlyField) event.preventDefault();
  });
  chat.watchers.add(draw);
  load().catch((error) => {
    chat.watchers.delete(draw);
    node.hidden = false;
    setText(state, describe(error));
  });
  function close() {
    search?.stop();
    chat.watchers.delete(draw);
  }
  return { node, filter, hasResults: () => list.childElementCount > 0, chosen, addTo, close };
}
