// Chooses several friends in a form, and adds them to a room.

import "../shared/styles.js";
import { botMark, drawAvatar, element, isComposing, keyedList, render, setText, toast } from "../shared/dom.js";
import { describe } from "../shared/errors.js";
import { t } from "../shared/i18n.js";
import { TimError } from "@timcluster/client";

/** @import { Chat } from "../chat.js" */

const ROWS_MAX = 100;
/** They are added one by one, within the server's rate limit. */
const CHOSEN_MAX = 50;

/**
 * It follows the chat until `close`, so that names and pictures appear when they arrive.
 * @param {Chat} chat
 * @param {string} [room] Its members are not offered.
 */
export function contactPicker(chat, room) {
  const { client, people } = chat;
  /** @type {Set<string>} */
  const chosen = new Set();
  /** @type {string[]} */
  let friends = [];
  const filter = element("input", { type: "search", placeholder: t`Search friends`, ariaLabel: t`Search friends` });
  const [list, state] = [element("ul"), element("p", { className: "hint", role: "status" })];
  const node = element("div", { className: "contacts", role: "group", ariaLabel: t`Friends`, hidden: true });
  node.append(filter, list, state);

  /** @param {string} account */
  function row(account) {
    const [avatar, name, mark] = [element("span"), element("bdi", { className: "name" }), element("span")];
    const box = element("input", { type: "checkbox" });
    box.addEventListener("change", () => {
      chosen[box.checked ? "add" : "delete"](account);
      draw();
    });
    function update() {
      const subject = people.subject(account);
      drawAvatar(avatar, subject);
      setText(name, subject.name);
      render(mark, subject.bot, () => (subject.bot ? [botMark()] : []));
      Object.assign(box, { checked: chosen.has(account), disabled: !chosen.has(account) && chosen.size >= CHOSEN_MAX });
    }
    return { node: element("li", {}, element("label", {}, avatar, name, mark, box)), update };
  }

  const drawRows = keyedList(list, (/** @type {string} */ account) => account, row);
  function draw() {
    const wanted = filter.value.trim().toLowerCase();
    const found = friends
      .map((account) => ({ account, name: people.name(account) }))
      .filter(({ name }) => name.toLowerCase().includes(wanted))
      .sort((one, other) => one.name.localeCompare(other.name));
    drawRows(found.slice(0, ROWS_MAX).map(({ account }) => account));
    const hint = found.length > ROWS_MAX ? t`Search to see more.` : found.length === 0 ? t`No friend found.` : "";
    setText(state, `${t`Selected: ${chosen.size} of at most ${CHOSEN_MAX}.`} ${hint}`);
    node.hidden = friends.length === 0;
  }

  async function load() {
    const [all, members] = await Promise.all([client.friends(), room === undefined ? [] : client.members(room)]);
    const present = new Set([chat.me, ...members]);
    friends = all.filter((account) => !present.has(account));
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
    friends = friends.filter((account) => !added.includes(account));
    draw();
    if (added.length > 0) {
      const members = await chat.apply(client.members(target));
      if (added.some((account) => !members.includes(account)))
        toast(t`Invitation sent. They become a member once they accept it.`);
    }
    if (problems.length > 0) throw new Error(problems.join(" "));
  }

  filter.addEventListener("input", draw);
  // It would submit the form.
  filter.addEventListener("keydown", (event) => event.key === "Enter" && !isComposing(event) && event.preventDefault());
  chat.watchers.add(draw);
  load().catch((error) => {
    chat.watchers.delete(draw);
    node.hidden = false;
    setText(state, describe(error));
  });
  return { node, chosen, addTo, close: () => chat.watchers.delete(draw) };
}
