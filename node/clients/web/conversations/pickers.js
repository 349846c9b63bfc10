// Dialogs that list messages or conversations: pins, forwarding and hidden chats.

import { nameFilter } from "./name_filter.js";
import { isLocal } from "./summaries.js";
import { confirmed, showSheet } from "../shared/dialogs.js";
import { arrowKeys, button, drawAvatar, element, keyedList, render, setText, toast } from "../shared/dom.js";
import { attempt } from "../shared/errors.js";
import { excerpt, listTime } from "../shared/format.js";
import { t } from "../shared/i18n.js";
import { select } from "../shared/navigation.js";
import { conversationId, TimError } from "@timcluster/client";

/** @import { Chat } from "../chat.js" */
/** @import { Conversation, ConversationSummary } from "@timcluster/client" */

/**
 * @typedef {object} Choice
 * @property {string} key
 * @property {Parameters<typeof drawAvatar>[1]} subject
 * @property {string} [time]
 * @property {boolean} [isNew]
 * @property {string[]} [text] The second of three parts is marked.
 * @property {() => unknown} run
 */

const ROWS_MAX = 100;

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
      function update({ subject, time: when = "", isNew, text: [before = "", match, after = ""] = [] }) {
        drawAvatar(avatar, subject);
        setText(name, subject.name);
        setText(time, isNew ? t`New · ${when}` : when);
        time.className = isNew ? "badge" : "time";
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
export function showChoices(chat, title, choices, { above = [], below = [] } = {}) {
  const list = choiceList(() => dialog.close());
  const dialog = showSheet(title, ...above, list.node, ...below);
  const draw = () => list.draw(choices());
  chat.watchers.add(draw);
  dialog.addEventListener("close", () => chat.watchers.delete(draw));
  arrowKeys(dialog, "input, .choices button");
  draw();
  return dialog;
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
      .filter((each) => chat.isNamed(each, filter.value, matcher()))
      .slice(0, ROWS_MAX)
      .map((each) => ({
        key: conversationId(each.conversation),
        subject: chat.subject(each),
        text: [chat.people.handleBeside(each.conversation.account ?? "")],
        run: () => choose(each),
      }));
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
