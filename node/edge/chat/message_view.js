// One message: its bubble, reactions, receipt and menu.

import { attachmentView, fileLabel } from "./attachment_view.js";
import { SYSTEM } from "./chat.js";
import { confirmed, showMenu } from "./dialogs.js";
import { button, colourOf, drawAvatar, element, icon, render, setText } from "./dom.js";
import { attempt } from "./errors.js";
import { clock, dateAndTime, dayLabel, excerpt, fileSize, splitLinks } from "./format.js";

/** @import { Chat } from "./chat.js" */
/** @import { Action } from "./dialogs.js" */
/** @import { Conversation, ConversationSummary } from "./sdk/index.js" */
/** @import { Item } from "./thread.js" */

/**
 * @typedef {object} Row A message in its context.
 * @property {Item} item
 * @property {ConversationSummary} summary
 * @property {boolean} startsDay
 * @property {boolean} startsRun Whether it is the first of consecutive messages from one sender.
 * @property {boolean} isLast
 */

/**
 * @typedef {object} Host The thread view.
 * @property {Chat} chat
 * @property {Conversation} conversation
 * @property {() => boolean} canWrite
 * @property {(mode: "reply" | "edit", item: Item) => void} compose
 * @property {(mid: number) => void} jumpTo
 */

const REACTIONS = ["👍", "❤️", "😂", "😮", "😢", "🎉"];
const NAMES_MAX = 10;
const RETIRED = "From a removed device, an earlier identity or a former member";

/**
 * @param {Host} host
 * @param {Item} item
 */
export function messageView(host, item) {
  const { chat, conversation } = host;
  const isMine = item.from === chat.me;
  const showsSender = !isMine && conversation.account === undefined;
  /** @param {string} className */
  const part = (className) => element("div", { className });
  const [day, avatar, quote, media] = [part("day"), part(""), part("reply"), part("media")];
  const [meta, reactions, note] = [part("meta"), part("reactions"), part("note")];
  const author = part("author");
  const text = element("p", { className: "text", dir: "auto" });
  const more = button(icon("more"), () => showActions(host, item, more), { className: "icon more" });
  const body = element("div", { className: "body" }, text, meta);
  const bubble = element("div", { className: "bubble" }, author, quote, media, body);
  const line = element("div", { className: "row" }, ...(showsSender ? [avatar] : []), bubble, more);
  const node = element("li", {}, day, line, reactions, note);

  /** @param {Row} row */
  function update({ summary, startsDay, startsRun, isLast }) {
    const name = chat.author(item.from);
    node.className = `${isMine ? "mine" : "theirs"}${startsRun ? " first" : ""}`;
    node.classList.toggle("unreadable", Boolean(item.unreadable));
    Object.assign(node.dataset, { state: item.state, mid: item.mid });
    setText(day, startsDay ? dayLabel(item.timestamp) : "");
    if (showsSender) drawAvatar(avatar, { id: item.from, name });
    author.className = showsSender && startsRun ? `author ${colourOf(item.from)}` : "unseen";
    setText(author, name);
    drawQuote(host, item, quote);
    drawMedia(host, item, media);
    const absent = item.state === "erased" ? "This message was deleted." : item.unreadable?.explanation;
    const shown = absent ?? (item.text || (media.firstChild ? "" : excerpt(item)));
    render(text, shown, () => splitLinks(shown).map(({ text, isLink }) => (isLink ? link(text) : text)));
    drawMeta(host, item, summary, meta);
    drawReactions(host, item, reactions);
    setText(note, item.state === "failed" ? `Not sent. ${item.note}` : "");
    more.hidden = item.state === "erased" || item.from === SYSTEM || (item.state === "sending" && !item.upload);
    more.ariaLabel = `Actions for message from ${name} at ${clock.format(item.timestamp)}`;
    // The arrow keys reach the others.
    more.tabIndex = isLast ? 0 : -1;
  }
  return { node, update };
}

/** @param {string} href */
const link = (href) => element("a", { href, target: "_blank", rel: "noopener noreferrer", dir: "ltr" }, href);

/** @type {(host: Host, item: Item, target: HTMLElement) => void} */
function drawQuote({ chat, conversation, jumpTo }, { replyTo }, target) {
  const thread = chat.thread(conversation);
  const original = replyTo ? thread.find(replyTo) : undefined;
  const isOlder = !original && !thread.complete && (replyTo ?? 0) < (thread.oldest ?? Infinity);
  const name = original ? chat.author(original.from) : "Reply";
  const text =
    original?.state === "sent" ? excerpt(original) : isOlder ? "Show the earlier message" : "Deleted message";
  render(target, replyTo && [name, text], () => {
    if (!replyTo) return [];
    const quote = button(element("strong", {}, name), () => jumpTo(replyTo), { className: "quote" });
    quote.append(" ", element("span", { dir: "auto" }, text));
    return [quote];
  });
}

/** @type {(host: Host, item: Item, target: HTMLElement) => void} */
function drawMedia({ chat, conversation }, { attachment, upload, mid, state }, target) {
  render(target, [attachment?.id, upload?.percent, state], () => {
    if (attachment) return [attachmentView(chat.client, conversation, mid, attachment)];
    if (!upload) return [];
    const progress = element("progress", { max: 100, value: upload.percent, ariaLabel: "Upload" });
    return [fileLabel(upload.file.name, fileSize(upload.file.size)), ...(state === "sending" ? [progress] : [])];
  });
}

/** @type {(host: Host, item: Item, summary: ConversationSummary, target: HTMLElement) => void} */
function drawMeta(
  { chat, conversation },
  { from, mid, state, timestamp, editedAt, encrypted },
  { peerReadMid },
  target,
) {
  let receipt = "";
  if (from === chat.me && state !== "erased") {
    const positions = [...chat.thread(conversation).receipts];
    const readers = positions.flatMap(([account, position]) => (account !== from && position >= mid ? account : []));
    if (state !== "sent") receipt = state === "sending" ? "Sending" : "Failed";
    else if (conversation.account === undefined && readers.length > 0) receipt = `Read by ${names(chat, readers)}`;
    else receipt = conversation.account !== from && (readers.length > 0 || peerReadMid >= mid) ? "Read" : "Sent";
  }
  render(target, [timestamp, editedAt, receipt, encrypted], () => {
    const time = element("time", { title: dateAndTime.format(timestamp) }, clock.format(timestamp));
    const symbol = receipt.startsWith("Read") ? "read" : receipt.toLowerCase();
    const mark = receipt && element("span", { className: `receipt ${symbol}`, title: receipt }, icon(symbol, receipt));
    const retired = encrypted?.retired ? element("span", { title: RETIRED }, "old key") : "";
    return [editedAt ? "edited " : "", retired, encrypted ? icon("lock", "Encrypted") : "", time, mark];
  });
}

/** @type {(host: Host, item: Item, target: HTMLElement) => void} */
function drawReactions({ chat, conversation }, item, target) {
  /** @type {Map<string, string[]>} */
  const groups = new Map();
  for (const [account, { text }] of item.reactions) if (text) groups.set(text, [...(groups.get(text) ?? []), account]);
  const chips = [...groups].map(([text, accounts]) => {
    return { text, count: accounts.length, title: names(chat, accounts), isMine: accounts.includes(chat.me) };
  });
  render(target, chips, () =>
    chips.map(({ text, count, title, isMine }) => {
      const toggle = () => attempt(chat.react(conversation, item.mid, isMine ? "" : text));
      const label = `${text} ${count}`;
      return button(label, toggle, { title, ariaLabel: `${label}: ${title}`, ariaPressed: String(isMine) });
    }),
  );
}

/** @type {(chat: Chat, accounts: string[]) => string} */
function names(chat, accounts) {
  const listed = accounts.slice(0, NAMES_MAX).map((account) => chat.author(account));
  return listed.join(", ") + (accounts.length > NAMES_MAX ? ` and ${accounts.length - NAMES_MAX} more` : "");
}

/** @type {(host: Host, item: Item, anchor: HTMLElement) => void} */
function showActions({ chat, conversation, canWrite, compose }, item, anchor) {
  const { text, upload } = item;
  if (item.state === "sending") {
    return showMenu(anchor, [{ label: "Cancel upload", run: () => upload?.abort.abort(), danger: true }]);
  }
  if (item.state === "failed") {
    const discard = () => {
      chat.thread(conversation).discard(item);
      chat.changed();
    };
    return showMenu(anchor, [
      { label: "Retry", run: () => chat.retry(conversation, item) },
      { label: "Discard", run: discard, danger: true },
    ]);
  }
  const isMine = item.from === chat.me;
  const erase = async () => {
    const question = "Delete this message for everyone? This cannot be undone.";
    if (await confirmed(question, "Delete")) await attempt(chat.erase(conversation, item));
  };
  /** @type {Action[]} */
  const actions = [];
  if (canWrite()) actions.push({ label: "Reply", run: () => compose("reply", item) });
  if (canWrite() && isMine && !item.unreadable) actions.push({ label: "Edit", run: () => compose("edit", item) });
  if (text && isSecureContext) actions.push({ label: "Copy", run: () => attempt(navigator.clipboard.writeText(text)) });
  if (isMine || conversation.account !== undefined || chat.summary(conversation).moderator) {
    actions.push({ label: "Delete", run: erase, danger: true });
  }
  const reactions = REACTIONS.map((label) => {
    const pressed = item.reactions.get(chat.me)?.text === label;
    return { label, pressed, run: () => attempt(chat.react(conversation, item.mid, pressed ? "" : label)) };
  });
  if (canWrite() || actions.length > 0) showMenu(anchor, actions, canWrite() ? reactions : []);
}
