// The dialog that finds people and open rooms, and the same results inside a form. It loads on demand.

import { choiceList } from "../conversations/pickers.js";
import { showSheet } from "../shared/dialogs.js";
import { showForm } from "../shared/form_dialog.js";
import { arrowKeys, button, drawAvatar, element, setText, toast } from "../shared/dom.js";
import { attempt } from "../shared/errors.js";
import { t } from "../shared/i18n.js";
import { select } from "../shared/navigation.js";
import { peopleSearch, roomSearch } from "./directory_search.js";
import { safeName } from "./people.js";
import { openPerson } from "../on_demand.js";

/** @import { OpenRoom } from "@timcluster/client" */
/** @import { Chat } from "../chat.js" */
/** @import { Choice } from "../conversations/pickers.js" */
/** @import { DirectorySearch } from "./directory_search.js" */

/**
 * @typedef {object} Results
 * @property {HTMLElement} node
 * @property {(field: HTMLInputElement) => void} follow Searches for the field's text until its dialog closes.
 */

/** @type {<Item>(chat: Chat, search: DirectorySearch<Item>, texts: {title: string, none: string}, toChoice: (item: Item) => Choice) => Results} */
function results(chat, search, { title, none }, toChoice) {
  const list = choiceList();
  const note = element("p", { role: "status" });
  const more = button("", () => search.proceed());
  const node = element("div", { className: "results", role: "group", ariaLabel: title });
  node.append(element("h3", {}, title), list.node, note, more);
  function draw() {
    list.draw(search.found.map(toChoice));
    list.node.ariaBusy = search.isBusy ? "true" : null;
    note.className = search.error ? "error" : "hint";
    setText(note, search.note(none));
    setText(more, search.error ? t`Retry` : t`Show more`);
    more.hidden = !search.canProceed;
  }
  /** @param {HTMLInputElement} field */
  function follow(field) {
    function start() {
      search.start(field.value);
      draw();
    }
    field.addEventListener("input", start);
    field.closest("dialog")?.addEventListener("close", () => {
      search.stop();
      chat.watchers.delete(draw);
    });
    chat.watchers.add(draw);
    start();
  }
  return { node, follow };
}

/** @param {Chat} chat @param {(account: string) => unknown} choose */
export const foundPeople = (chat, choose) =>
  results(chat, peopleSearch(chat), { title: t`People`, none: t`No person found.` }, ({ account }) => ({
    key: account,
    subject: chat.subject(chat.summary({ account })),
    text: [chat.people.profile(account)?.handle ?? ""],
    run: () => choose(account),
  }));

/** @param {number} members */
const sizeText = (members) => (members === 1 ? t`1 member` : t`${members} members`);

/** @param {OpenRoom} room */
const subjectOf = ({ room, topic }) => ({ id: room, name: safeName(topic), symbol: "group" });

/** @param {Chat} chat @param {string} room */
function isMember(chat, room) {
  const summary = chat.summary({ room });
  return Boolean(summary.key ? !summary.invited : chat.hidden?.includes(summary));
}

/** @param {Chat} chat @param {(id: string, room: OpenRoom) => unknown} choose */
function foundRooms(chat, choose) {
  // Without the hidden rooms, the server reports the membership when the user tries to join.
  if (!chat.hidden) chat.loadHidden().catch(() => {});
  return results(chat, roomSearch(chat), { title: t`Open rooms`, none: t`No open room found.` }, (found) => ({
    key: found.room,
    subject: subjectOf(found),
    time: isMember(chat, found.room) ? t`Joined` : "",
    text: [sizeText(found.members)],
    run: () => choose(found.room, found),
  }));
}

/** Joins a room or asks to, and shows it to a member. @type {(chat: Chat, room: string, show: typeof select, text?: string) => Promise<void>} */
export async function enterRoom(chat, room, show, text) {
  if (!isMember(chat, room)) {
    await chat.client.joinRoom(room, text);
    // Only the list tells a join from a request.
    await chat.client.syncConversations();
  }
  if (isMember(chat, room)) show({ room });
  else toast(t`Request sent. The room appears once a manager accepts it.`);
}

/** @param {Chat} chat @param {OpenRoom} room */
function confirmJoin(chat, room) {
  const [avatar, subject] = [element("span"), subjectOf(room)];
  drawAvatar(avatar, subject);
  const name = element("strong", { dir: "auto" }, subject.name);
  const size = element("p", { className: "hint" }, sizeText(room.members));
  const content = [element("div", { className: "profile" }, avatar, name, size)];
  return showForm({ title: t`Join a room`, label: t`Join`, content, fields: [], context: "join" }, (_, show) =>
    enterRoom(chat, room.room, show),
  );
}

/** @param {Chat} chat */
export function showDirectory(chat, text = "") {
  const label = t`Name of a person or room`;
  const field = element("input", { type: "search", value: text, placeholder: label, ariaLabel: label });
  const people = foundPeople(chat, (account) => attempt(openPerson(chat, account, () => dialog.close())));
  const rooms = foundRooms(chat, async (room, found) => {
    if (isMember(chat, room)) select({ room });
    else if (!(await confirmJoin(chat, found))) return;
    dialog.close();
  });
  const dialog = showSheet(t`Find people and rooms`, field, people.node, rooms.node);
  arrowKeys(dialog, "input, .results button");
  people.follow(field);
  rooms.follow(field);
  field.focus();
}
