// Dialogs that list messages or conversations: search results, pins, forwarding and hidden chats.

import { nameFilter } from "./name_filter.js";
import { isLocal } from "./summaries.js";
import { confirmed, showSheet } from "../shared/dialogs.js";
import { arrowKeys, button, drawAvatar, element, keyedList, onSubmit, render, setText, toast } from "../shared/dom.js";
import { attempt, describe } from "../shared/errors.js";
import { around, excerpt, listTime } from "../shared/format.js";
import { t } from "../shared/i18n.js";
import { select } from "../shared/navigation.js";
import { conversationId, TimError } from "@timcluster/client";

/** @import { Chat } from "../chat.js" */
/** @import { Conversation, ConversationSummary, HistoryMessage, SearchCursor } from "@timcluster/client" */

/**
 * @typedef {object} Choice
 * @property {string} key
 * @property {Parameters<typeof drawAvatar>[1]} subject
 * @property {string} [time]
 * @property {string[]} [text] The second of three parts is marked.
 * @property {() => unknown} run
 */

/** @typedef {HistoryMessage & {snippet: string[]}} Found */

const ROWS_MAX = 100;
const RESULTS_PER_PAGE = 30;
/** A search continues by itself for this many requests, each of which scans for up to half a second. */
const REQUESTS_MAX = 10;

/** @param {() => void} [chosen] Runs before the choice does. */
export function choiceList(chosen) {
  const node = element("ul", { className: "choices" });
  const draw = keyedList(
    node,
    (/** @type {Choice} */ { key }) => key,
    (first) => {
      /** @param {string} className */
      const part = (className) => element("span", { className });
      const [avatar, name, time, preview] = [part(""), part("name"), part("time"), part("preview")];
      const row = button(avatar, () => {
        chosen?.();
        first.run();
      });
      row.append(name, time, preview);
      /** @param {Choice} choice */
      function update({ subject, time: when = "", text: [before = "", match, after = ""] = [] }) {
        drawAvatar(avatar, subject);
        setText(name, subject.name);
        setText(time, when);
        render(preview, [before, match, after], () => [before, match ? element("mark", {}, match) : "", after]);
      }
      return { node: element("li", {}, row), update };
    },
  );
  return { node, draw };
}

/**
 * Shows a list that follows the chat, so that names and pictures appear when they arrive.
 * @param {Chat} chat
 * @param {string} title
 * @param {() => Choice[]} choices
 * @param {{above?: Node[], below?: Node[]}} [content]
 */
function showChoices(chat, title, choices, { above = [], below = [] } = {}) {
  const list = choiceList(() => dialog.close());
  const dialog = showSheet(title, ...above, list.node, ...below);
  const draw = () => list.draw(choices());
  chat.watchers.add(draw);
  dialog.addEventListener("close", () => chat.watchers.delete(draw));
  arrowKeys(dialog, "input, .choices button");
  draw();
  return dialog;
}

/** @param {Chat} chat @param {Conversation | undefined} scope Without one, all conversations. */
export function showSearch(chat, scope, text = "") {
  const title = scope ? t`Search this chat` : t`Search all chats`;
  // The server's limit is 256 bytes.
  const field = element("input", { type: "search", value: text, ariaLabel: title, maxLength: 80, required: true });
  const form = element("form", { className: "line" }, field, element("button", {}, t`Search`));
  const state = element("p", { className: "hint", role: "status" });
  /** @type {{text: string, found: Found[], cursor?: SearchCursor}} */
  let search = { text, found: [] };
  const more = button(t`Search further back`, proceed, { hidden: true });

  /** @param {Found} message @returns {Choice} */
  function toChoice({ conversation: { account, room = "" }, mid, from, timestamp, snippet }) {
    const conversation = account === undefined ? { room } : { account };
    const [before = "", ...rest] = snippet;
    return {
      key: `${conversationId(conversation)} ${mid}`,
      subject: scope ? chat.people.subject(from) : chat.subject(chat.summary(conversation)),
      time: listTime(timestamp),
      text: [scope ? before : `${chat.author(from)}: ${before}`, ...rest],
      run: () => select(conversation, mid),
    };
  }

  async function proceed() {
    const [mine, enough] = [search, search.found.length + RESULTS_PER_PAGE];
    more.hidden = true;
    setText(state, t`Searching…`);
    try {
      for (let requests = 0; requests < REQUESTS_MAX && mine.found.length < enough; requests++) {
        const options = { conversation: scope, cursor: mine.cursor, limit: RESULTS_PER_PAGE };
        const { messages, cursor } = await chat.client.search(mine.text, options);
        if (mine !== search || !dialog.open) return;
        for (const each of messages) mine.found.push({ ...each, snippet: around(each.text ?? "", mine.text) });
        mine.cursor = cursor;
        chat.changed();
        if (!cursor) break;
      }
      setText(state, mine.found.length > 0 || mine.cursor ? t`Found: ${mine.found.length}` : t`No messages found.`);
    } catch (error) {
      if (mine === search) setText(state, describe(error));
    }
    if (mine === search) more.hidden = !mine.cursor;
  }

  const dialog = showChoices(chat, title, () => search.found.map(toChoice), { above: [form, state], below: [more] });
  onSubmit(form, () => {
    search = { text: field.value.trim(), found: [] };
    chat.changed();
    if (search.text) proceed();
  });
  field.focus();
  if (text) proceed();
}

/** @param {Chat} chat @param {Conversation} conversation */
export function showPins(chat, conversation) {
  showChoices(chat, t`Pinned messages`, () =>
    chat.thread(conversation).snapshot.pins.map((item) => ({
      key: item.key,
      subject: chat.people.subject(item.from),
      time: listTime(item.timestamp),
      text: [excerpt(item)],
      run: () => select(conversation, item.mid),
    })),
  );
}

/**
 * @param {Chat} chat
 * @param {string} title
 * @param {() => ConversationSummary[]} summaries
 * @param {(summary: ConversationSummary) => unknown} choose
 */
function chooseConversation(chat, title, summaries, choose) {
  const label = t`Search chats`;
  const filter = element("input", { type: "search", placeholder: label, ariaLabel: label });
  const matcher = nameFilter(filter, () => chat.changed());
  const choices = () =>
    summaries()
      .map((each) => ({ key: conversationId(each.conversation), subject: chat.subject(each), run: () => choose(each) }))
      .filter(({ subject }) => matcher()(subject.name))
      .slice(0, ROWS_MAX);
  showChoices(chat, title, choices, { above: [filter] });
}

/** @param {Chat} chat @param {Conversation} from @param {number} mid @param {() => boolean} isCurrent */
export function showForward(chat, from, mid, isCurrent) {
  /** @param {ConversationSummary} target */
  async function forward(target) {
    const to = target.conversation;
    if (!isCurrent()) return;
    const message = await chat.client.forward(from, mid, to).catch(async (error) => {
      if (!(error instanceof TimError && error.reason === "plaintextForward")) throw error;
      const question = t`That chat is not encrypted, so the server could read this message. Forward it anyway?`;
      if ((await confirmed(question, t`Forward`)) && isCurrent())
        return chat.client.forward(from, mid, to, { allowPlaintext: true });
    });
    if (!message) return;
    toast(t`Forwarded to ${chat.subject(target).name}.`);
  }
  const targets = () =>
    chat.conversations.filter(({ conversation, contact = "friend", invited, closed, announcement, moderator }) => {
      const isOpen = !invited && !closed && (moderator || !announcement) && !isLocal(conversation.account);
      return isOpen && ["friend", "self", "none"].includes(contact);
    });
  chooseConversation(chat, t`Forward to`, targets, (target) => attempt(forward(target)));
}

/** @param {Chat} chat */
export async function showHidden(chat) {
  await chat.loadHidden();
  const hidden = chat.hidden ?? [];
  if (hidden.length === 0) return toast(t`No friend or room is hidden.`);
  chooseConversation(
    chat,
    t`Hidden chats`,
    () => hidden,
    ({ conversation }) => select(conversation),
  );
}
