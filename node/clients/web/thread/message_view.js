// One message: its bubble, reactions and receipt.

import { isPrivate, keyOf, SYSTEM } from "../conversations/summaries.js";
import { botMark, button, buttonList, colourOf, drawAvatar, element, icon, render, setText } from "../shared/dom.js";
import { attempt, whyFailed, whyUnreadable } from "../shared/errors.js";
import { callRecords, clock, dateAndTime, dayLabel, excerpt, fileSize } from "../shared/format.js";
import { t } from "../shared/i18n.js";
import { late } from "../shared/late.js";
import { clip, LABEL_LENGTH_MAX } from "../shared/limits.js";
import { EVERYONE } from "../text/mentions.js";
import { openPerson, panels } from "../on_demand.js";
import { BACKEND, isOwnMessage, mentionsAccount } from "@timcluster/client";
import { textView } from "../text/text_view.js";

/** @import { Chat } from "../chat.js" */
/** @import { Conversation, ConversationSummary } from "@timcluster/client" */
/** @import { Item, Marker } from "./thread.js" */

/**
 * @typedef {object} Row A message in its context.
 * @property {Item} item
 * @property {ConversationSummary} summary
 * @property {boolean} startsDay
 * @property {boolean} startsRun Whether it is the first of consecutive messages from one sender.
 * @property {boolean} startsUnread
 * @property {boolean} isLast
 */

/**
 * @typedef {object} Host The thread view.
 * @property {Chat} chat
 * @property {Conversation} conversation
 * @property {() => boolean} canWrite
 * @property {boolean} mayEraseOthers
 * @property {boolean} burnsUnmarked
 * @property {(mode: "reply" | "edit", item: Item) => void} compose
 * @property {(mid: number) => void} jumpTo
 * @property {() => void} stay Keeps the scroll position after the user has resized a message.
 */

const NAMES_MAX = 10;
const CHIPS_MAX = 20;
/** Each is parsed again at every redraw. Further ones stay plain until they are stored. */
const FORMATTED_STREAMS_MAX = 3;
const RETIRED = t`From a removed device, an earlier identity or a former member`;
const CHANGES = { edit: t`Edit message`, reaction: t`Reaction`, revocation: t`Delete` };

export const attachments = late(() => import("../media/attachment_view.js"));

/**
 * @param {Host} host
 * @param {Item} first Its first version.
 */
export function messageView(host, first) {
  let item = first;
  const { chat, conversation } = host;
  const thread = chat.thread(conversation);
  const isMine = isOwnMessage(item, chat.me);
  const showsSender = !isMine && conversation.account === undefined;
  /** @param {string} className */
  const part = (className) => element("div", { className });
  const [day, avatar, quote, media] = [part("day"), part(""), part("reply"), part("media")];
  const [meta, reactions, note] = [part("meta"), part("reactions"), part("note")];
  const [author, divider, forwarded, controls] = [part("author"), part("divider"), part("forwarded"), part("controls")];
  const showAuthor = () => item.from !== BACKEND && attempt(openPerson(chat, item.from));
  // A keyboard reaches the person through the message's menu.
  const authorButton = showsSender && button("", showAuthor, { className: "person-name", tabIndex: -1 });
  if (showsSender) avatar.addEventListener("click", showAuthor);
  const size = { isExpanded: item.mid > 0 && thread.expanded.has(item.mid) };
  const text = textView(size, () => {
    thread.expanded[size.isExpanded ? "add" : "delete"](item.mid);
    host.stay();
  });
  /** @type {() => unknown} */
  const showMenu = () => attempt(panels().then(({ showActions }) => node.isConnected && showActions(host, item, more)));
  const more = button(icon("more"), showMenu, { className: "icon more" });
  const body = element("div", { className: "body" }, text.node, text.toggle, controls, meta);
  const bubble = element("div", { className: "bubble" }, author, forwarded, quote, media, body);
  const line = element("div", { className: "row" }, ...(showsSender ? [avatar] : []), bubble, more);
  const node = element("li", {}, day, divider, line, reactions, note);
  const drawReactions = reactionsView(host, reactions);

  /** @param {Row} row */
  function update({ item: current, summary, startsDay, startsRun, startsUnread, isLast }) {
    item = current;
    const name = chat.author(item.from, item.backend);
    node.className = `${isMine ? "mine" : "theirs"}${startsRun ? " first" : ""}`;
    node.classList.toggle("unreadable", Boolean(item.unreadable));
    node.classList.toggle("mentioned", item.state === "sent" && mentionsAccount(item, chat.me));
    // Screen readers get the finished message instead of each piece.
    node.ariaBusy = item.state === "growing" ? "true" : null;
    setText(divider, startsUnread ? t`Unread messages` : "");
    setText(
      forwarded,
      item.change ? CHANGES[item.change] : item.forwarded && item.state === "sent" ? t`Forwarded` : "",
    );
    Object.assign(node.dataset, { state: item.state, mid: item.mid });
    setText(day, startsDay ? dayLabel(item.timestamp) : "");
    if (showsSender) drawAvatar(avatar, chat.people.subject(item.from));
    author.className = showsSender && startsRun ? `author ${colourOf(item.from)}` : "unseen";
    if (authorButton) setText(authorButton, name);
    render(author, (authorButton && startsRun) || name, () => [authorButton && startsRun ? authorButton : name]);
    drawQuote(host, item, quote);
    drawMedia(host, item, media);
    const erased = item.queued ? t`Deleting…` : t`This message was deleted.`;
    const absent = item.state === "erased" ? erased : item.unreadable && whyUnreadable(item.unreadable);
    const shown =
      absent ?? callRecords.text?.(item) ?? (item.text || (media.firstChild || item.change ? "" : excerpt(item)));
    const named = [item.mentions ?? [], item.addedMentions ?? []].flatMap((mentions) =>
      mentions === "everyone" ? EVERYONE : mentions.flatMap((account) => chat.people.aliases(account)),
    );
    const isGrowing = item.state === "growing";
    const streams = isGrowing ? thread.items.filter(({ state }) => state === "growing") : [];
    text.update(
      shown,
      named,
      streams.indexOf(item) >= FORMATTED_STREAMS_MAX ? "plain" : isGrowing ? "growing" : "fixed",
    );
    render(controls, isGrowing, () => (isGrowing && !isMine ? [stopButton(host, item)] : []));
    drawMeta(host, item, summary, meta, item.bot || chat.people.profile(item.from)?.bot);
    drawReactions(item);
    const failure = item.state === "failed" && t`Not sent. ${whyFailed(item, conversation)}`;
    setText(
      note,
      [failure, item.unsaved && t`Keep this page open: a reload would lose this.`].filter(Boolean).join(" "),
    );
    more.hidden =
      item.state === "erased" ||
      item.state === "growing" ||
      item.from === SYSTEM ||
      (item.state === "sending" && !item.upload && (chat.client.state === "online" || isPrivate(conversation)));
    more.ariaLabel = t`Actions for message from ${name} at ${clock.format(item.timestamp)}`;
    // The arrow keys reach the others.
    more.tabIndex = isLast ? 0 : -1;
  }
  return { node, update };
}

/** @param {Host} host @param {Item} item */
function stopButton({ chat, conversation }, item) {
  const { from, id = "" } = item;
  const stop = () => attempt(chat.client.stopStream({ conversation, from, id }));
  return button(t`Stop`, stop, { ariaLabel: t`Stop this reply` });
}

/** @param {Chat} chat @param {Marker} marker */
export function membershipView(chat, { from, state }) {
  const node = element("li", { className: "membership" });
  const update = () => {
    const name = chat.people.name(from);
    // The server does not tell other members whether one has left, or was removed or banned.
    setText(node, state === "joined" ? t`${name} joined` : t`${name} is no longer a member`);
  };
  return { node, update };
}

/** @type {(host: Host, item: Item, target: HTMLElement) => void} */
function drawQuote({ chat, conversation, jumpTo }, { replyTo }, target) {
  const original = replyTo ? chat.thread(conversation).timeline.lookUp(replyTo) : undefined;
  const name = original?.state === "sent" ? chat.author(original.from, original.backend) : t`Reply`;
  // After a reload, a deleted message cannot be told from a hidden or expired one.
  const absent = original === null ? "…" : t`Deleted or unavailable message`;
  const text = original?.state === "sent" ? excerpt(original) : absent;
  render(target, replyTo && [name, text], () => {
    if (!replyTo) return [];
    const quote = button(element("strong", {}, name), () => jumpTo(replyTo), { className: "quote" });
    quote.append(" ", element("span", { dir: "auto" }, text));
    return [quote];
  });
}

/** @type {(host: Host, item: Item, target: HTMLElement) => void} */
function drawMedia({ chat, conversation }, { attachment, upload, mid, state, voiceMillis, thumbnail }, target) {
  const view = (attachment || upload) && attachments.get();
  render(target, view && [attachment?.id, upload?.percent, state], () => {
    if (view && attachment)
      return [view.attachmentView(chat.client, conversation, mid, attachment, { voiceMillis, thumbnail })];
    if (!view || !upload) return [];
    const progress = element("progress", { max: 100, value: upload.percent, ariaLabel: t`Upload` });
    return [view.fileLabel(upload.name, fileSize(upload.size ?? 0)), ...(state === "sending" ? [progress] : [])];
  });
}

/** @type {(host: Host, item: Item, summary: ConversationSummary, target: HTMLElement, isBot?: boolean) => void} */
function drawMeta({ chat, conversation }, item, { peerReadMid }, target, isBot) {
  const { from, mid, state, timestamp, editedAt, encrypted, incomplete, queued, unsaved, extend, backend } = item;
  const { visibleTo, attachment } = item;
  const { receipts, pins } = chat.thread(conversation).snapshot;
  let [symbol, receipt] = ["", ""];
  const isMine = isOwnMessage({ from, backend }, chat.me);
  if (isMine && state !== "erased" && state !== "growing") {
    const readers = Object.entries(receipts).flatMap(([account, read]) =>
      account !== from && read >= mid ? account : [],
    );
    const isRead = conversation.account !== from && (readers.length > 0 || peerReadMid >= mid);
    if (unsaved && state !== "failed") [symbol, receipt] = ["info", t`Not saved`];
    else if (state !== "sent") [symbol, receipt] = [state, state === "sending" ? t`Sending` : t`Failed`];
    else if (queued) [symbol, receipt] = ["sending", t`Waiting to send`];
    else if (!isRead) [symbol, receipt] = ["sent", t`Sent`];
    else
      [symbol, receipt] = ["read", conversation.account === undefined ? t`Read by ${names(chat, readers)}` : t`Read`];
  }
  const isPinned = state === "sent" && pins.some((pin) => pin.mid === mid);
  const waiting = chat.waiting.find((one) => one.conversation && keyOf(one.conversation) === keyOf(conversation));
  const labels = [
    backend && t`automatic`,
    visibleTo && t`only visible to you`,
    isMine && state === "sent" && mid >= (waiting?.firstMid ?? Infinity) && t`on one server only`,
    attachment && chat.isFileStranded.get(attachment.id) && t`file on a server that is down`,
    state === "growing" && t`writing…`,
    state === "sent" && incomplete && t`incomplete`,
    editedAt && !callRecords.text?.({ extend }) && t`edited`,
  ];
  render(target, [timestamp, labels, receipt, encrypted, isPinned, isBot], () => [
    isBot ? botMark() : "",
    ...labels.map((label) => (label ? element("span", {}, label) : "")),
    encrypted?.retired ? element("span", { title: RETIRED }, t`old key`) : "",
    isPinned ? icon("pinned", t`Pinned message`) : "",
    encrypted ? icon("lock", t`Encrypted`) : "",
    element("time", { title: dateAndTime.format(timestamp) }, clock.format(timestamp)),
    receipt && element("span", { className: `receipt ${symbol}`, title: receipt }, icon(symbol, receipt)),
  ]);
}

/** @type {(host: Host, target: HTMLElement) => (item: Item) => void} */
function reactionsView({ chat, conversation }, target) {
  const drawChips = buttonList(target);
  /** @type {HTMLElement | undefined} */
  let others;
  return (item) => {
    /** @type {Map<string, string[]>} */
    const groups = new Map();
    for (const { account, text } of item.reactions) {
      if (groups.has(text)) groups.get(text)?.push(account);
      else if (text) groups.set(text, [account]);
    }
    const more = new Map(item.moreReactions?.map(({ text, count }) => [text, count]));
    for (const text of more.keys()) if (text && !groups.has(text)) groups.set(text, []);
    const own = ownReaction(chat, item);
    const shown = [...groups].filter(([text], index) => index < CHIPS_MAX || text === own);
    drawChips(
      shown.map(([text, accounts]) => {
        const run = () => attempt(chat.thread(conversation).timeline.react(item.mid, text === own ? "" : text));
        const count = accounts.length + (more.get(text) ?? 0);
        const [label, title] = [`${clip(text, LABEL_LENGTH_MAX)} ${count}`, names(chat, accounts, count)];
        return { key: text, label, run, title, ariaLabel: `${label}: ${title}`, ariaPressed: String(text === own) };
      }),
    );
    if (groups.size === shown.length) others = void others?.remove();
    else {
      others ??= target.insertBefore(element("span", { className: "hint" }), null);
      setText(others, `+${groups.size - shown.length}`);
    }
  };
}

/** @param {Chat} chat @param {Item} item */
export const ownReaction = ({ me }, { reactions }) => reactions.find(({ account }) => account === me)?.text;

/** `count` includes the accounts that are not known. @type {(chat: Chat, accounts: string[], count?: number) => string} */
function names(chat, accounts, count = accounts.length) {
  const listed = accounts.slice(0, NAMES_MAX).map((account) => chat.author(account));
  return count > listed.length && listed.length > 0
    ? t`${listed.join(", ")} and ${count - listed.length} more`
    : listed.join(", ");
}
