// The sidebar: friend requests and conversations.

import { keyOf } from "./chat.js";
import { arrowKeys, button, byId, drawAvatar, element, icon, input, keyedList, render, setText } from "./dom.js";
import { attempt } from "./errors.js";
import { excerpt, listTime } from "./format.js";
import { hashOf, selected } from "./navigation.js";

/** @import { Chat } from "./chat.js" */
/** @import { ConversationSummary } from "./sdk/index.js" */

const ROWS_PER_PAGE = 100;
const UNREAD_MAX = 99;

/** Returns the function that draws it. @param {Chat} chat */
export function listView(chat) {
  /** @param {ConversationSummary} summary */
  const key = ({ conversation }) => keyOf(conversation);
  const drawRequests = keyedList(byId("requests"), key, (summary) => requestRow(chat, summary));
  const drawConversations = keyedList(byId("conversations"), key, (summary) => conversationRow(chat, summary));
  let rows = ROWS_PER_PAGE;
  arrowKeys(byId("sidebar"), "#filter, #conversations a");
  input("filter").addEventListener("input", () => chat.changed());
  byId("more-conversations").addEventListener("click", () => {
    rows += ROWS_PER_PAGE;
    chat.changed();
  });

  return () => {
    const filter = input("filter").value.trim().toLowerCase();
    const all = chat.conversations.filter(({ contact, preview }) => contact !== "none" || preview);
    const found = filter ? all.filter((each) => chat.subject(each).name.toLowerCase().includes(filter)) : all;
    const requests = found.filter(({ contact }) => contact === "incoming");
    const others = found.filter(({ contact }) => contact !== "incoming");
    drawRequests(requests.slice(0, rows));
    drawConversations(others.slice(0, rows));
    byId("requests-title").hidden = requests.length === 0;
    byId("more-conversations").hidden = Math.max(requests.length, others.length) <= rows;
    byId("no-conversations").hidden = !chat.synced || all.length > (chat.isAddress ? 0 : 1);
    setText(byId("list-error"), chat.syncError);
  };
}

/** @type {(chat: Chat, summary: ConversationSummary) => string} */
function previewText(chat, summary) {
  const { conversation, contact } = summary;
  const preview = summary.encrypted ? chat.decryptedPreview(summary) : summary.preview;
  const applicants = chat.applicants(conversation.room).length;
  if (applicants > 0) return applicants === 1 ? "1 join request" : `${applicants} join requests`;
  if (contact === "outgoing") return "Friend request sent";
  if (contact === "blocked") return "Blocked";
  if (!preview && summary.encrypted) return "End-to-end encrypted";
  if (!preview) return contact === "self" ? "Keep notes and files here" : "No messages yet";
  const namesSender = contact !== "self" && (conversation.account === undefined || preview.from === chat.me);
  return `${namesSender ? `${chat.author(preview.from)}: ` : ""}${excerpt(preview)}`;
}

/** @param {Chat} chat @param {ConversationSummary} summary */
function conversationRow(chat, { conversation }) {
  /** @param {string} className */
  const part = (className) => element("span", { className });
  const [avatar, name, time, preview, marks] = [part(""), part("name"), part("time"), part("preview"), part("marks")];
  const link = element("a", { href: hashOf(conversation) }, avatar, name, time, preview, marks);

  /** @param {ConversationSummary} summary */
  function update(summary) {
    const { pinned, muted, timestamp } = summary;
    const isEncrypted = chat.keys.isEncrypted(summary);
    const [subject, typing, open] = [chat.subject(summary), chat.typing(conversation), selected()];
    const unread = summary.unread + chat.applicants(conversation.room).length;
    drawAvatar(avatar, subject);
    setText(name, subject.name);
    setText(time, timestamp > 0 ? listTime(timestamp) : "");
    setText(preview, typing || previewText(chat, summary));
    preview.classList.toggle("active", Boolean(typing));
    link.ariaCurrent = open && keyOf(open) === keyOf(conversation) ? "true" : null;
    render(marks, [isEncrypted, pinned, muted, unread], () => {
      const count = unread > UNREAD_MAX ? `${UNREAD_MAX}+` : String(unread);
      const badge = element("span", { className: muted ? "badge quiet" : "badge" }, count);
      badge.append(element("span", { className: "unseen" }, " unread"));
      return [
        isEncrypted ? icon("lock", "Encrypted") : "",
        muted ? icon("muted", "Muted") : "",
        pinned ? icon("pinned", "Pinned") : "",
        unread > 0 ? badge : "",
      ];
    });
  }
  return { node: element("li", {}, link), update };
}

/** @param {Chat} chat @param {ConversationSummary} summary */
function requestRow(chat, { conversation: { account = "" } }) {
  const { client } = chat;
  const [avatar, name] = [element("span"), element("span", { className: "name" })];
  const greeting = element("span", { className: "preview", dir: "auto" });
  const actions = [
    button("Accept", () => attempt(chat.apply(client.addFriend(account)), "friend"), { className: "primary" }),
    button("Decline", () => attempt(chat.apply(client.removeFriend(account)))),
    button("Block", () => attempt(chat.apply(client.block(account))), { className: "danger" }),
  ];

  /** @param {ConversationSummary} summary */
  function update(summary) {
    const subject = chat.subject(summary);
    drawAvatar(avatar, subject);
    setText(name, subject.name);
    name.title = account;
    setText(greeting, summary.preview?.text || "Wants to be your friend");
    for (const each of actions) each.ariaLabel = `${each.textContent} ${subject.name}`;
  }
  return {
    node: element("li", {}, avatar, name, greeting, element("p", { className: "buttons" }, ...actions)),
    update,
  };
}
