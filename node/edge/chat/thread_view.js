// An open conversation: the scrolling messages, and below them the composer or the reason why there is none.

import { SYSTEM } from "./chat.js";
import { composer } from "./composer.js";
import { arrowKeys, button, find, keyedList, render, setText, template, toast } from "./dom.js";
import { compareFingerprints, prepareDevice } from "./encryption_forms.js";
import { attempt } from "./errors.js";
import { dateAndTime, daysAgo } from "./format.js";
import { messageView } from "./message_view.js";

/** @import { Chat } from "./chat.js" */
/** @import { Action } from "./dialogs.js" */
/** @import { Host, Row } from "./message_view.js" */
/** @import { Conversation, ConversationSummary } from "./sdk/index.js" */

const AT_END_PX = 24;
const LOAD_AHEAD_PX = 100;
const RUN_GAP_MS = 300_000;
const LOADED_MAX = 500;
const JUMP_PAGES_MAX = 10;
const TIMER_MS_MAX = 2 ** 31 - 1;

/**
 * Returns why this account cannot write, with the actions that change it.
 * @param {Chat} chat
 * @param {ConversationSummary} summary
 * @returns {{text: string, actions?: Action[]} | undefined}
 */
function restriction(chat, summary) {
  const {
    conversation: { account },
    contact,
    closed,
    mutedUntil = 0,
  } = summary;
  const { status = "ready", identities } = chat.keys;
  if (closed) return { text: "This room is closed." };
  if (mutedUntil > Date.now()) return { text: `You are muted until ${dateAndTime.format(mutedUntil)}.` };
  if (account === SYSTEM) return { text: "Announcements from the administrators. You cannot reply." };
  if (chat.keys.isEncrypted(summary) && status !== "ready") {
    const label = status === "notSetUp" ? "Set up encryption" : "Enter recovery key";
    const text =
      status === "removed"
        ? "This device was removed from your encryption keys."
        : "This device has no keys for this encrypted chat.";
    return { text, actions: [{ label, run: () => attempt(prepareDevice(chat)) }] };
  }
  if (account === undefined) return undefined;
  if (identities.get(account)?.trust === "changed") {
    const review = { label: "Review", run: () => attempt(compareFingerprints(chat, account)) };
    return { text: `The fingerprint of ${chat.people.name(account)} has changed.`, actions: [review] };
  }
  const remove = () => attempt(chat.apply(chat.client.removeFriend(account)));
  if (contact === "blocked")
    return { text: "You have blocked this account.", actions: [{ label: "Unblock", run: remove }] };
  // The server may allow messages between non-friends, so they get a composer.
  return undefined;
}

export class ThreadView {
  node = template("thread");
  #scroller = find(this.node, ".scroller", HTMLElement);
  #list = find(this.node, ".messages", HTMLElement);
  #newer = find(this.node, ".newer", HTMLElement);
  #chat;
  #conversation;
  #thread;
  #composer;
  #drawRows;
  #stop;
  #atEnd = true;
  /** The scroll position at the last measurement. */
  #top = 0;
  /** The newest `mid` that has been in view. */
  #seen = 0;
  /** The read position that was last sent. */
  #marked = 0;
  /** After a failure, only the button loads more. */
  #loadFailed = false;
  #muteTimer = 0;
  /** The list's `encrypted` flag when the keys were last checked. @type {boolean | undefined} */
  #checkedFlag;

  /**
   * @param {Chat} chat
   * @param {Conversation} conversation
   * @param {string} [label] Distinguishes the controls of several threads on one page.
   */
  constructor(chat, conversation, label = "") {
    this.#chat = chat;
    this.#conversation = conversation;
    this.#thread = chat.thread(conversation);
    this.#composer = composer(this.node, chat, conversation, () => this.#scrollToEnd());
    this.#composer.field.ariaLabel = `Message ${label}`.trim();
    this.#scroller.ariaLabel = `Messages ${label}`.trim();
    /** @type {Host} */
    const host = {
      chat,
      conversation,
      canWrite: () => !this.#composer.form.hidden,
      compose: (mode, item) => this.#composer.setTarget({ mode, item }),
      jumpTo: (mid) => this.#jumpTo(mid),
    };
    /** @param {Row} row */
    const keyOf = ({ item }) => item.key;
    this.#drawRows = keyedList(this.#list, keyOf, ({ item }) => messageView(host, item));
    arrowKeys(this.#list, ".more");
    this.#scroller.addEventListener("scroll", () => this.#scrolled());
    this.#newer.addEventListener("click", () => {
      this.#scrollToEnd();
      this.#scroller.focus();
    });
    find(this.node, ".older", HTMLElement).addEventListener("click", () => this.#load("older"));
    // The composer, a phone's keyboard and late fonts all change the space for messages.
    const resizes = new ResizeObserver(() => this.#atEnd && this.#scrollToEnd());
    for (const each of [this.#scroller, this.#list]) resizes.observe(each);
    const off = chat.client.on("state", ({ state }) => state === "online" && this.#load("newest"));
    this.#stop = () => {
      off();
      resizes.disconnect();
    };
    this.#load("newest");
  }

  close() {
    this.#stop();
    clearTimeout(this.#muteTimer);
    this.node.remove();
  }

  get field() {
    return this.#composer.field;
  }

  draw() {
    const summary = this.#chat.summary(this.#conversation);
    if (this.#chat.synced && this.#checkedFlag !== summary.encrypted) {
      this.#checkedFlag = summary.encrypted;
      this.#chat.checkKeys(this.#conversation);
    }
    if (this.#atEnd && this.#conversation.account !== SYSTEM) this.#thread.trim(LOADED_MAX);
    const { items, complete } = this.#thread;
    const last = items.findLast(({ state }) => state === "sent" || state === "failed");
    const rows = items.map((item, index) => {
      const previous = items[index - 1];
      const startsDay = !previous || daysAgo(previous.timestamp) !== daysAgo(item.timestamp);
      const follows = previous?.from === item.from && item.timestamp - previous.timestamp < RUN_GAP_MS;
      return { item, summary, startsDay, startsRun: startsDay || !follows, isLast: item === last };
    });
    this.#keepPosition(() => {
      find(this.node, ".older", HTMLElement).hidden = complete;
      this.#drawRows(rows);
      setText(find(this.node, ".typing", HTMLElement), this.#chat.typing(this.#conversation));
      this.#drawDock(summary);
    });
    this.#updateRead();
  }

  /** @param {ConversationSummary} summary */
  #drawDock(summary) {
    const { text = "", actions = [] } = restriction(this.#chat, summary) ?? {};
    const panel = find(this.node, ".restriction", HTMLElement);
    panel.hidden = !text;
    this.#composer.form.hidden = Boolean(text);
    this.#composer.field.placeholder = this.#chat.keys.isEncrypted(summary) ? "Encrypted message" : "Message";
    this.#composer.draw();
    setText(find(panel, "p", HTMLElement), text);
    render(find(panel, ".buttons", HTMLElement), [text, actions], () =>
      actions.map(({ label, run }) => button(label, run)),
    );
    clearTimeout(this.#muteTimer);
    const mutedMs = (summary.mutedUntil ?? 0) - Date.now();
    if (mutedMs > 0) this.#muteTimer = setTimeout(() => this.#chat.changed(), Math.min(mutedMs, TIMER_MS_MAX));
  }

  /** Keeps the end in view, or else the message that the user is reading. @param {() => void} change */
  #keepPosition(change) {
    this.#measure();
    const { top } = this.#scroller.getBoundingClientRect();
    const bubbles = this.#atEnd ? [] : [...this.#list.querySelectorAll(".bubble")];
    const anchor = bubbles.find((each) => each.getBoundingClientRect().bottom > top);
    const before = anchor?.getBoundingClientRect().bottom ?? 0;
    change();
    if (this.#atEnd) this.#scroller.scrollTop = this.#scroller.scrollHeight;
    else if (anchor?.isConnected) this.#scroller.scrollTop += anchor.getBoundingClientRect().bottom - before;
    this.#top = this.#scroller.scrollTop;
  }

  /** Only scrolling up leaves the end. Content that grows does not. */
  #measure() {
    if (!this.node.checkVisibility()) return;
    const { scrollTop, scrollHeight, clientHeight } = this.#scroller;
    this.#atEnd = scrollHeight - scrollTop - clientHeight < AT_END_PX || (this.#atEnd && scrollTop >= this.#top);
    this.#top = scrollTop;
  }

  #scrollToEnd() {
    this.#scroller.scrollTop = this.#scroller.scrollHeight;
    this.#top = this.#scroller.scrollTop;
    this.#atEnd = true;
    this.#updateRead();
  }

  #scrolled() {
    this.#measure();
    if (this.#scroller.scrollTop < LOAD_AHEAD_PX && !this.#atEnd && !this.#loadFailed) this.#load("older");
    this.#updateRead();
  }

  /** Messages count as read once the end of the thread is in view in a visible tab. */
  #updateRead() {
    const [chat, { newest, items }] = [this.#chat, this.#thread];
    const isReading = this.#atEnd && !document.hidden && this.node.checkVisibility();
    if (isReading) this.#seen = newest;
    const unseen = items.filter(({ from, mid }) => from !== chat.me && mid > this.#seen).length;
    this.#newer.hidden = this.#atEnd;
    setText(this.#newer, unseen > 0 ? `${unseen} new ↓` : "Latest ↓");

    const { readMid, unread } = chat.summary(this.#conversation);
    const hasNews = unread > 0 || items.some(({ from, mid }) => from !== chat.me && mid > readMid);
    if (!isReading || !hasNews || newest <= this.#marked) return;
    this.#marked = newest;
    // The next change tries again.
    chat.markRead(this.#conversation, newest).catch(() => {
      this.#marked = 0;
    });
  }

  /** @param {"newest" | "older"} which */
  async #load(which) {
    this.#loadFailed = !(await attempt(this.#chat.load(this.#conversation, which)));
  }

  /** @param {number} mid */
  async #jumpTo(mid) {
    const thread = this.#thread;
    this.#atEnd = false;
    for (let pages = 0; pages < JUMP_PAGES_MAX && !thread.complete && mid < (thread.oldest ?? 0); pages++) {
      await this.#load("older");
      if (this.#loadFailed) return;
    }
    const bubble = this.#list.querySelector(`[data-mid="${mid}"] .bubble`);
    if (!(bubble instanceof HTMLElement)) return toast("The original message was deleted or is further back.");
    bubble.scrollIntoView({ block: "center" });
    bubble.tabIndex = -1;
    bubble.focus({ preventScroll: true });
    this.#measure();
  }
}
