// The sidebar: friend requests, invitations and conversations.

import { nameFilter } from "./name_filter.js";
import { byRecency, hasPlaceholder, isPrivate, keyOf } from "./summaries.js";
import {
  arrowKeys,
  button,
  byId,
  drawAvatar,
  element,
  icon,
  input,
  keyedList,
  render,
  setText,
} from "../shared/dom.js";
import { attempt } from "../shared/errors.js";
import { excerpt, listTime } from "../shared/format.js";
import { openPerson, report } from "../on_demand.js";
import { t } from "../shared/i18n.js";
import { hashOf, select, selected } from "../shared/navigation.js";
import { displayAddress } from "@timcluster/client";

/** @import { Chat } from "../chat.js" */
/** @import { Conversation, ConversationSummary } from "@timcluster/client" */

const ROWS_PER_PAGE = 100;
const UNREAD_MAX = 99;

/** @param {ConversationSummary} summary */
const isRequest = ({ contact, invited }) => contact === "incoming" || invited;

/**
 * Returns the function that draws it.
 * @param {Chat} chat
 * @param {() => Chat | undefined} [other] The user's other session, whose chats share the list.
 */
export function listView(chat, other) {
  /** @param {ConversationSummary} summary */
  const key = ({ conversation }) => keyOf(conversation);
  let ofOther = new Set();
  /** @param {ConversationSummary} summary */
  const chatOf = (summary) => (ofOther.has(summary) && other?.()) || chat;
  const drawRequests = keyedList(byId("requests"), key, (each) => requestRow(chatOf(each), each));
  const drawConversations = keyedList(byId("conversations"), key, (each) => conversationRow(chatOf(each), each));
  let rows = ROWS_PER_PAGE;
  arrowKeys(byId("sidebar"), "#filter, #conversations a, #find, #search-all");
  const matcher = nameFilter(input("filter"), () => chat.changed());
  byId("more-conversations").addEventListener("click", () => {
    rows += ROWS_PER_PAGE;
    chat.changed();
  });

  return () => {
    const filter = input("filter").value.trim();
    const matches = matcher();
    ofOther = new Set(other?.()?.conversations);
    const all = [...chat.conversations, ...ofOther].filter(({ contact, preview }) => contact !== "none" || preview);
    if (ofOther.size > 0) all.sort(byRecency);
    const found = filter ? all.filter((each) => chatOf(each).isNamed(each, filter, matches)) : all;
    const requests = found.filter(isRequest);
    const others = found.filter((each) => !isRequest(each));
    byId("find").hidden = !chat.directory?.enabled;
    byId("show-mentions").hidden = chat.isAddress;
    setText(byId("no-conversations"), chat.needsIds ? t`Use + to add a friend or create a room.` : "");
    byId("search-all").hidden = !filter;
    drawRequests(requests.slice(0, rows));
    drawConversations(others.slice(0, rows));
    byId("requests-title").hidden = requests.length === 0;
    byId("more-conversations").hidden = Math.max(requests.length, others.length) <= rows;
    byId("no-conversations").hidden = !chat.synced || all.length > 1;
    setText(byId("list-error"), chat.syncError);
  };
}

/** @type {(chat: Chat, summary: ConversationSummary) => string} */
function previewText(chat, summary) {
  const { conversation, contact } = summary;
  const decrypted = chat.previews.get(keyOf(conversation));
  const isNewest = decrypted?.mid === summary.preview?.mid && decrypted?.id === summary.preview?.id;
  const preview = hasPlaceholder(summary) ? isNewest && decrypted : summary.preview;
  const applicants = chat.applicants.of(conversation.room).length;
  if (applicants > 0) return applicants === 1 ? t`1 join request` : t`${applicants} join requests`;
  if (contact === "outgoing") return t`Friend request sent`;
  if (contact === "blocked") return t`Blocked`;
  if (!preview && isPrivate(conversation)) return chat.private?.restriction(conversation) ?? t`No messages yet`;
  if (!preview && summary.encrypted) return t`End-to-end encrypted`;
  if (!preview) return contact === "self" ? t`Keep notes and files here` : t`No messages yet`;
  const namesSender = contact !== "self" && (conversation.account === undefined || preview.from === chat.me);
  return `${namesSender ? `${chat.author(preview.from, preview.backend)}: ` : ""}${excerpt(preview)}`;
}

/** Returns the text that is waiting for the user. @type {(chat: Chat, conversation: Conversation) => string} */
function unfinishedText({ messenger }, conversation) {
  /** @param {{conversation: Conversation}} entry */
  const isHere = (entry) => keyOf(entry.conversation) === keyOf(conversation);
  const draft = messenger.drafts.getSnapshot().find(isHere);
  const written = { text: (draft?.edit ?? draft)?.text.trim() };
  if (written.text) return t`Draft: ${excerpt(written)}`;
  const failed = messenger.unsent.getSnapshot().findLast((each) => each.item.state === "failed" && isHere(each))?.item;
  return failed ? t`Not sent: ${failed.upload?.name ?? excerpt(failed)}` : "";
}

/** @param {Chat} chat @param {ConversationSummary} summary */
function conversationRow(chat, { conversation }) {
  /** @param {string} className */
  const part = (className) => element("span", { className });
  const [avatar, name, time, preview, marks] = [part(""), part("name"), part("time"), part("preview"), part("marks")];
  const link = element("a", { href: hashOf(conversation) }, avatar, name, time, preview, marks);
  // A link cannot hold another. The keyboard reaches a mention through the thread's button.
  link.addEventListener("click", (event) => {
    const [first] = chat.unseenMentions(chat.summary(conversation));
    if (!first || !(event.target instanceof Element && event.target.matches(".at"))) return;
    event.preventDefault();
    select(conversation, first.mid);
  });

  /** @param {ConversationSummary} summary */
  function update(summary) {
    const { pinned, muted, markedUnread, timestamp } = summary;
    const mentions = chat.unseenMentions(summary).length;
    const isEncrypted = chat.keys.isEncrypted(summary);
    const [subject, typing, open] = [chat.subject(summary), chat.typingText(conversation), selected()];
    const unread = summary.unread + chat.applicants.of(conversation.room).length;
    drawAvatar(avatar, subject);
    setText(name, subject.name);
    setText(time, timestamp > 0 ? listTime(timestamp) : "");
    const isOpen = open && keyOf(open) === keyOf(conversation);
    const activity = typing || (isOpen ? "" : unfinishedText(chat, conversation));
    setText(preview, activity || previewText(chat, summary));
    preview.classList.toggle("active", Boolean(activity));
    link.ariaCurrent = isOpen ? "true" : null;
    render(marks, [isEncrypted, pinned, muted, unread, mentions, markedUnread], () => {
      const count = unread > UNREAD_MAX ? `${UNREAD_MAX}+` : String(unread || "");
      const badge = element("span", { className: muted && !markedUnread ? "badge quiet" : "badge" }, count);
      badge.append(element("span", { className: "unseen" }, t` unread`));
      const tag = isPrivate(conversation) ? t`Private` : chat.isAddress && t`Network`;
      return [
        tag ? element("span", { className: "tag" }, tag) : "",
        isEncrypted ? icon("lock", t`Encrypted`) : "",
        muted ? icon("muted", t`Muted`) : "",
        pinned ? icon("pinned", t`Pinned`) : "",
        mentions > 0 ? element("span", { className: "at", role: "img", ariaLabel: t`Mentions: ${mentions}` }, "@") : "",
        unread > 0 || markedUnread ? badge : "",
      ];
    });
  }
  return { node: element("li", {}, link), update };
}

/** @param {Chat} chat @param {ConversationSummary} summary */
function requestRow(chat, { conversation: { account, room = "" } }) {
  const { client } = chat;
  const avatar = element("span");
  const name = account
    ? button("", () => attempt(openPerson(chat, account)), { className: "name person-name" })
    : element("span", { className: "name" });
  const greeting = element("span", { className: "preview", dir: "auto" });
  const accept = () => (account ? client.addFriend(account) : client.acceptInvitation(room));
  const decline = () => (account ? client.removeFriend(account) : client.declineInvitation(room));
  const block = () => (account ? client.block(account) : client.leaveRoom(room, { block: true }));
  const actions = [
    button(t`Accept`, () => attempt(chat.apply(accept()), account && "friend"), { className: "primary" }),
    button(t`Decline`, () => attempt(chat.apply(decline()))),
    button(t`Block`, () => attempt(chat.apply(block())), { className: "danger" }),
    button(t`Report`, () => attempt(report(chat, account ? { account } : { room })), { className: "danger" }),
  ];

  /** @param {ConversationSummary} summary */
  function update(summary) {
    const subject = chat.subject(summary);
    drawAvatar(avatar, subject);
    setText(name, subject.name);
    name.title = chat.needsIds ? displayAddress(subject.id) : (chat.people.profile(account ?? "")?.handle ?? "");
    const invitation = summary.invitedBy ? t`${chat.people.name(summary.invitedBy)} invites you` : t`You are invited`;
    setText(greeting, account ? summary.preview?.text || t`Wants to be your friend` : invitation);
    for (const each of actions) each.ariaLabel = `${each.textContent} ${subject.name}`;
  }
  return {
    node: element("li", {}, avatar, name, greeting, element("p", { className: "buttons" }, ...actions)),
    update,
  };
}
