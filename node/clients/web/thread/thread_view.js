// An open conversation: the scrolling messages, and below them the composer or the reason why there is none.

import { isPrivate, SYSTEM } from "../conversations/summaries.js";
import { TimError, isOwnMessage } from "@timcluster/client";
import { composer } from "./composer.js";
import { arrowKeys, buttonList, find, keyedList, setText, template, toast, watchIdle } from "../shared/dom.js";
import { attempt } from "../shared/errors.js";
import { dateAndTime, daysAgo } from "../shared/format.js";
import { t } from "../shared/i18n.js";
import { membershipView, messageView } from "./message_view.js";
import { panels } from "../on_demand.js";
import { readPosition } from "@timcluster/client/app";
import { about, mayEraseOthers } from "../shared/server.js";

/** @import { Chat } from "../chat.js" */
/** @import { Action } from "../shared/dialogs.js" */
/** @import { Host, Row } from "./message_view.js" */
/** @import { Conversation, ConversationSummary } from "@timcluster/client" */
/** @import { Item, Marker } from "./thread.js" */

const AT_END_PX = 24;
const LOAD_AHEAD_PX = 100;
const RUN_GAP_MS = 300_000;
const LOADED_MAX = 500;
/** The server counts no further. */
const UNREAD_MAX = 100;
const UNREAD_PAGES_MAX = 10;
const DIVIDER_MARGIN_PX = 48;
const MARK_INTERVAL_MS = 500;
const TIMER_MS_MAX = 2 ** 31 - 1;

/**
 * Returns why this account cannot write, with the actions that change it.
 * @param {Chat} chat
 * @param {ConversationSummary} summary
 * @returns {{text: string, actions?: Action[]} | undefined}
 */
function restriction(chat, summary) {
  const { conversation, contact, closed, announcement, moderator, mutedUntil = 0 } = summary;
  const { account } = conversation;
  const { status = "ready", identities } = chat.keys;
  if (closed) return { text: t`This room is closed.` };
  if (mutedUntil > Date.now()) return { text: t`You are muted until ${dateAndTime.format(mutedUntil)}.` };
  if (announcement && !moderator) return { text: t`Only the owner and managers can write here.` };
  if (account === SYSTEM) return { text: t`Announcements from the administrators. You cannot reply.` };
  if (chat.keys.isEncrypted(summary) && status !== "ready") {
    const label = status === "notSetUp" ? t`Set up encryption` : t`Enter recovery key`;
    const text =
      status === "removed"
        ? t`This device was removed from your encryption keys.`
        : t`This device has no keys for this encrypted chat.`;
    return {
      text,
      actions: [{ label, run: () => attempt(panels().then(({ prepareDevice }) => prepareDevice(chat))) }],
    };
  }
  if (account === undefined) return undefined;
  if (isPrivate(conversation)) return { text: chat.private ? (chat.private.restriction(conversation) ?? "") : "…" };
  if (chat.people.isDeleted(account)) return { text: t`This account was deleted.` };
  if (identities.get(account)?.trust === "changed") {
    const review = {
      label: t`Review`,
      run: () => attempt(panels().then((all) => all.compareFingerprints(chat, account))),
    };
    return { text: t`The fingerprint of ${chat.people.name(account)} has changed.`, actions: [review] };
  }
  const remove = () => attempt(chat.apply(chat.client.removeFriend(account)));
  if (contact === "blocked")
    return { text: t`You have blocked this account.`, actions: [{ label: t`Unblock`, run: remove }] };
  if (chat.directory?.nonFriendMessages ?? about.nonFriendMessages) return undefined;
  const add = () => attempt(chat.apply(chat.client.addFriend(account)), "friend");
  if (contact === "outgoing") return { text: t`Your friend request is pending. You can write once it is accepted.` };
  if (contact === "incoming") return { text: t`Wants to be your friend`, actions: [{ label: t`Accept`, run: add }] };
  // After an offline start, the tenant's settings are unknown.
  if (contact !== "none" || !chat.synced) return undefined;
  return { text: t`Only friends can message each other.`, actions: [{ label: t`Send request`, run: add }] };
}

export class ThreadView {
  node = template("thread");
  #scroller = find(this.node, ".scroller", HTMLElement);
  #list = find(this.node, ".messages", HTMLElement);
  #newer = find(this.node, ".newer", HTMLElement);
  #toMention = find(this.node, ".to-mention", HTMLElement);
  #drawRemedies = buttonList(find(this.node, ".restriction .buttons", HTMLElement));
  #chat;
  #conversation;
  #thread;
  #composer;
  #drawRows;
  #stop;
  #isClosed = false;
  #atEnd = true;
  /** The scroll position at the last measurement. */
  #top = 0;
  /** The number of moves in progress. Meanwhile, what is in view is not what the user is reading. */
  #moves = 0;
  /** Whether messages may have arrived while the thread was out of sight. */
  #wasAway = false;
  /** The `mid` below the divider. @type {number | undefined} */
  #firstUnread;
  /** The message to show, until that has succeeded or it is known to be gone. @type {{mid: number, isIdle: () => boolean} | undefined} */
  #jump;
  /** Whether `onWaiting` has last got a message. */
  #isWaiting = false;
  #onWaiting;
  /** Whether the user has looked at the thread since opening it. A later "Mark as unread" must stay. */
  #hasLooked = false;
  /** The position that covers what the user has seen. */
  #read = 0;
  /** The read position that was last sent. */
  #marked = 0;
  /** Set during the interval after sending it. */
  #markTimer = 0;
  /** After a failure, only the button loads more. */
  #loadFailed = false;
  #muteTimer = 0;
  /** The list's `encrypted` flag when the keys were last checked. @type {boolean | undefined} */
  #checkedFlag;
  /** The thread's count that the positions above belong to. */
  #rewinds;

  /**
   * @param {Chat} chat
   * @param {Conversation} conversation
   * @param {{author?: string, mid?: number, onWaiting?: (mid?: number) => void}} [options] `author` distinguishes
   *   several threads on one page. `mid` is the message to open at, instead of the first unread one. `onWaiting` gets
   *   the message that waits for the server, and nothing once none does.
   */
  constructor(chat, conversation, { author, mid, onWaiting } = {}) {
    this.#onWaiting = onWaiting;
    this.#chat = chat;
    this.#conversation = conversation;
    this.#thread = chat.thread(conversation);
    const closeThread = this.#thread.open();
    this.#rewinds = this.#thread.rewinds;
    this.#composer = composer(this.node, chat, conversation, () => this.#showLatest());
    this.#composer.field.ariaLabel = author ? t`Message as ${author}` : t`Message`;
    this.#scroller.ariaLabel = author ? t`Messages as ${author}` : t`Messages`;
    /** @type {Host} */
    const host = {
      chat,
      conversation,
      canWrite: () => !this.#composer.form.hidden,
      mayEraseOthers,
      burnsUnmarked: about.burnUnmarkedMessages === true,
      compose: this.#composer.compose,
      jumpTo: (mid) => this.jumpTo(mid),
      stay: () => {
        this.#atEnd = false;
        this.#scrolled();
      },
    };
    /** @param {Row | Marker} row */
    const keyOf = (row) => ("item" in row ? row.item : row).key;
    this.#drawRows = keyedList(this.#list, keyOf, (first) => {
      if (!("item" in first)) return membershipView(chat, first);
      const { node, update } = messageView(host, first.item);
      return { node, update: (row) => "item" in row && update(row) };
    });
    arrowKeys(this.#list, ".more");
    this.#scroller.addEventListener("scroll", () => this.#scrolled());
    this.#newer.addEventListener("click", () => {
      this.#showLatest();
      this.#scroller.focus();
    });
    this.#toMention.addEventListener("click", () => this.jumpTo(this.#unseenMentions[0]?.mid ?? 0));
    const focused = () => this.#updateRead();
    addEventListener("focus", focused);
    find(this.node, ".older", HTMLElement).addEventListener("click", () => this.#load("older"));
    // The composer, a phone's keyboard and late fonts all change the space for messages.
    const resizes = new ResizeObserver(() => this.#atEnd && this.#scrollToEnd());
    for (const each of [this.#scroller, this.#list]) resizes.observe(each);
    const off = chat.client.on("state", ({ state }) => state === "online" && this.#catchUp());
    this.#stop = () => {
      off();
      removeEventListener("focus", focused);
      closeThread();
      resizes.disconnect();
    };
    if (mid) this.jumpTo(mid);
    else if (this.#thread.position?.rewinds === this.#rewinds) this.#returnToPosition();
    else this.#showFirstUnread();
  }

  close() {
    this.#isClosed = true;
    this.#stop();
    clearTimeout(this.#muteTimer);
    this.node.remove();
    if (this.#markTimer) this.#markRead();
  }

  get field() {
    return this.#composer.field;
  }

  /** @param {DragEvent} event */
  dropped(event) {
    this.#composer.dropped(event);
  }

  draw() {
    const summary = this.#chat.summary(this.#conversation);
    if (this.#rewinds !== this.#thread.rewinds) this.#startOver();
    if (this.#chat.synced && this.#checkedFlag !== summary.encrypted) {
      this.#checkedFlag = summary.encrypted;
      this.#chat.checkKeys(this.#conversation);
    }
    const [{ items, timeline }, { hasOlder }] = [this.#thread, this.#thread.snapshot];
    if (this.#atEnd && items.filter(({ mid }) => mid > 0).length > LOADED_MAX) timeline.showNewest(LOADED_MAX);
    const last = items.findLast(({ state }) => state === "sent" || state === "failed") ?? items.at(-1);
    /** @type {Item | undefined} */
    let previous;
    let isRun = false;
    const rows = this.#thread.rows.map((item) => {
      if ("after" in item) {
        isRun = false;
        return item;
      }
      const startsDay = !previous || daysAgo(previous.timestamp) !== daysAgo(item.timestamp);
      const follows =
        isRun &&
        previous?.from === item.from &&
        previous.backend === item.backend &&
        item.timestamp - previous.timestamp < RUN_GAP_MS;
      const startsUnread = item.mid === this.#firstUnread;
      [isRun, previous] = [true, item];
      return {
        item,
        summary,
        startsDay,
        startsUnread,
        startsRun: startsDay || startsUnread || !follows,
        isLast: item.key === last?.key,
      };
    });
    this.#keepPosition(() => {
      find(this.node, ".older", HTMLElement).hidden = !hasOlder;
      this.#drawRows(rows);
      setText(find(this.node, ".typing", HTMLElement), this.#chat.typingText(this.#conversation));
      this.#drawDock(summary);
    });
    this.#updateRead();
  }

  get #hasNewer() {
    return this.#thread.snapshot.hasNewer;
  }

  get #unseenMentions() {
    return this.#chat.unseenMentions(this.#chat.summary(this.#conversation));
  }

  /** @param {(mid: number) => unknown} isSeen */
  #seeMentions(isSeen) {
    for (const { mid, readMid } of this.#unseenMentions) {
      if (!isSeen(mid)) continue;
      this.#thread.seen.mentions.add(readMid);
      // The list and the title count them too.
      this.#chat.changed();
    }
  }

  /** @param {ConversationSummary} summary */
  #drawDock(summary) {
    const { text = "", actions = [] } = restriction(this.#chat, summary) ?? {};
    const panel = find(this.node, ".restriction", HTMLElement);
    panel.hidden = !text;
    this.#composer.form.hidden = Boolean(text);
    this.#composer.field.placeholder = this.#chat.keys.isEncrypted(summary) ? t`Encrypted message` : t`Message`;
    this.#composer.draw();
    setText(find(panel, "p", HTMLElement), text);
    this.#drawRemedies(actions.map(({ label, run }) => ({ key: label, label, run })));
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
    // A streamed message grows at its end.
    const edge = anchor?.closest("[data-state=growing]") ? "top" : "bottom";
    const before = anchor?.getBoundingClientRect()[edge] ?? 0;
    change();
    if (this.#atEnd) this.#scroller.scrollTop = this.#scroller.scrollHeight;
    else if (anchor?.isConnected) this.#scroller.scrollTop += anchor.getBoundingClientRect()[edge] - before;
    this.#top = this.#scroller.scrollTop;
  }

  /** Only scrolling up leaves the end. Content that grows does not. */
  #measure() {
    if (!this.node.checkVisibility()) return;
    const { scrollTop, scrollHeight, clientHeight } = this.#scroller;
    const isAtBottom = scrollHeight - scrollTop - clientHeight < AT_END_PX || (this.#atEnd && scrollTop >= this.#top);
    this.#atEnd = isAtBottom && !this.#hasNewer;
    this.#top = scrollTop;
  }

  #scrollToEnd() {
    this.#scroller.scrollTop = this.#scroller.scrollHeight;
    this.#top = this.#scroller.scrollTop;
    this.#atEnd = !this.#hasNewer;
    this.#updateRead();
  }

  #scrolled() {
    this.#measure();
    const { scrollTop, scrollHeight, clientHeight } = this.#scroller;
    if (!this.#loadFailed && !this.#thread.snapshot.isLoading && this.#moves === 0) {
      const nearsEnd = scrollHeight - scrollTop - clientHeight < LOAD_AHEAD_PX;
      if (nearsEnd && this.#hasNewer) this.#load("newer");
      else if (scrollTop < LOAD_AHEAD_PX && !this.#atEnd && this.#thread.snapshot.hasOlder) this.#load("older");
    }
    this.#updateRead();
  }

  /** A message counts as read once its end has been in view in the focused window. */
  #updateRead() {
    const [chat, { newest, items, seen }] = [this.#chat, this.#thread];
    const isVisible = !document.hidden && this.node.checkVisibility();
    const isLooking = isVisible && document.hasFocus();
    if (!isLooking) this.#wasAway = this.node.isConnected;
    else if (this.#wasAway) {
      this.#wasAway = false;
      if (this.#atEnd && this.#moves === 0 && newest > seen.mid) this.#showFirstUnread();
    }
    const summary = chat.summary(this.#conversation);
    const { readMid, unread, markedUnread, unseenMentions = [] } = summary;
    if (isVisible && this.#moves === 0) this.#thread.position = this.#atEnd ? undefined : this.#firstInView();
    let clearsMark = false;
    if (isLooking && this.#moves === 0) {
      seen.mid = Math.max(seen.mid, this.#atEnd ? newest : this.#lastInView());
      this.#seeMentions((mid) => this.#isInView(mid));
      clearsMark = Boolean(markedUnread) && !this.#hasLooked;
      this.#hasLooked ||= chat.synced || clearsMark;
    }
    this.#read = readPosition(summary, seen, items);

    const mentions = this.#unseenMentions.length;
    this.#toMention.hidden = mentions === 0 || !isLooking;
    setText(this.#toMention, t`Mentions: ${mentions}`);
    const others = items.filter((item) => !isOwnMessage(item, chat.me) && !item.silent && item.state === "sent");
    const unseen = this.#hasNewer ? unread : others.filter(({ mid }) => mid > Math.max(seen.mid, readMid)).length;
    this.#newer.hidden = this.#atEnd;
    setText(this.#newer, unseen > 0 ? t`${unseen < UNREAD_MAX ? unseen : "99+"} new ↓` : t`Latest ↓`);

    const isNews = (/** @type {number} */ position) => position > readMid && position <= this.#read;
    const hasNews =
      others.some(({ mid }) => isNews(mid)) ||
      unseenMentions.some((each) => isNews(each.readMid)) ||
      (unread > 0 && this.#atEnd);
    if (clearsMark) attempt(this.#thread.timeline.markRead(this.#read));
    if (!hasNews || this.#markTimer || this.#read <= this.#marked) return;
    this.#markRead();
    this.#markTimer = setTimeout(() => {
      this.#markTimer = 0;
      if (this.#read > this.#marked) this.#updateRead();
    }, MARK_INTERVAL_MS);
  }

  #markRead() {
    if (this.#read <= this.#marked || this.#rewinds !== this.#thread.rewinds) return;
    this.#marked = this.#read;
    // The next change tries again.
    this.#thread.timeline.markRead(this.#read).catch(() => {
      this.#marked = 0;
    });
  }

  /** @param {number} mid */
  #isInView(mid) {
    const [row, view] = [this.#row(mid)?.getBoundingClientRect(), this.#scroller.getBoundingClientRect()];
    return row && row.bottom > view.top && row.top < view.bottom;
  }

  #lastInView() {
    const { bottom } = this.#scroller.getBoundingClientRect();
    const rows = [...this.#list.querySelectorAll("[data-state=sent]")];
    return Number(rows.findLast((row) => row.getBoundingClientRect().bottom <= bottom)?.getAttribute("data-mid") ?? 0);
  }

  #firstInView() {
    const { top } = this.#scroller.getBoundingClientRect();
    const rows = [...this.#list.querySelectorAll("[data-state=sent]")];
    const row = rows.find((each) => each.getBoundingClientRect().bottom > top);
    return row && { mid: Number(row.getAttribute("data-mid")), offset: this.#offsetOf(row), rewinds: this.#rewinds };
  }

  /** @param {Element} row */
  #offsetOf(row) {
    return row.getBoundingClientRect().top - this.#scroller.getBoundingClientRect().top;
  }

  /** Puts a row at a distance from the top. Without one, it shows the end. @param {Element | null} row @param {number} offset */
  #scrollTo(row, offset) {
    if (!row) return this.#scrollToEnd();
    this.#scroller.scrollTop += this.#offsetOf(row) - offset;
    this.#atEnd = false;
    this.#measure();
  }

  /** Moves the timeline, and resolves to whether it has its messages. @param {"newest" | "older" | "newer" | number} which */
  async #load(which) {
    const [thread, { timeline }] = [this.#thread, this.#thread];
    const load = async () => {
      if (which === "older") timeline.loadOlder();
      else if (which === "newer") await timeline.loadNewer();
      else if (which === "newest") this.#hasNewer && timeline.showNewest();
      else {
        await thread.loaded().catch(() => {});
        if (!this.#isClosed && !thread.items.some(({ mid }) => mid > 0 && mid === which))
          await timeline.showAround(which);
      }
      await thread.loaded();
    };
    /** The view starts over after a rewind. @param {unknown} error */
    const unlessRewound = (error) => (error instanceof TimError && error.reason === "rewind") || Promise.reject(error);
    this.#loadFailed = this.#isClosed || !(await attempt(load().catch(unlessRewound)));
    return !this.#loadFailed;
  }

  /**
   * Loads messages, and then scrolls. Nothing is marked as read in between.
   * @param {() => Promise<unknown>} load
   * @param {() => void} scroll
   */
  async #move(load, scroll) {
    this.#moves++;
    await load();
    if (this.node.isConnected) {
      this.draw();
      scroll();
    }
    this.#moves--;
    if (this.node.isConnected) this.#scrolled();
  }

  /** @param {number | undefined} mid */
  #row(mid) {
    return this.#list.querySelector(`[data-mid="${mid}"]`);
  }

  /** A stored list would misplace the divider, and lacks the latest mentions, which the read position must not pass. */
  async #firstSync() {
    const { synced, client } = this.#chat;
    if (!synced && client.state === "online") await client.syncConversations().catch(() => {});
  }

  #showFirstUnread() {
    const [chat, thread] = [this.#chat, this.#thread];
    /** @type {number | undefined} */
    let first;
    const load = async () => {
      await this.#firstSync();
      const summary = chat.summary(this.#conversation);
      const isCounted = summary.unread < UNREAD_MAX;
      const isLoaded = await this.#load(isCounted ? "newest" : summary.readMid);
      if (!isLoaded || summary.unread === 0) return;
      const locate = () => thread.firstUnread(summary, summary.preview?.mid || thread.newest);
      // The count omits what the user had when it last wrote, and what predates its membership.
      for (let pages = 0; isCounted && !locate().isLoaded && pages < UNREAD_PAGES_MAX; pages++) {
        if (!(await this.#load("older"))) break;
      }
      first = isCounted
        ? locate().mid
        : thread.items.find((item) => item.mid > summary.readMid && !item.silent && !isOwnMessage(item, chat.me))?.mid;
      this.#firstUnread = first;
    };
    return this.#move(load, () => {
      // Messages can appear before the list, so the user may have scrolled up already.
      if (first || this.#atEnd || this.#hasNewer) this.#scrollTo(this.#row(first), DIVIDER_MARGIN_PX);
    });
  }

  #returnToPosition() {
    if (!this.#thread.position) return;
    const { mid, offset } = this.#thread.position;
    const shown = this.#row(mid);
    // The message may have been deleted since.
    const nearest = () => this.#row(this.#thread.items.find((item) => item.mid >= mid && item.state === "sent")?.mid);
    this.#move(
      () => this.#load(mid),
      () => shown?.isConnected || this.#scrollTo(nearest(), offset),
    );
  }

  #showLatest() {
    this.#endJump();
    this.#scrollToEnd();
    if (!this.#hasNewer) return;
    this.#move(
      () => this.#load("newest"),
      () => this.#scrollToEnd(),
    );
  }

  /** After an outage, a reader in the middle stays there, and one at the end continues with what is new. */
  #catchUp() {
    const chat = this.#chat;
    const [sync, jump] = [() => chat.client.syncConversations().catch(() => {}), this.#jump];
    if (jump) this.#move(sync, () => jump === this.#jump && this.jumpTo(jump.mid, jump.isIdle));
    else if (this.#atEnd) this.#move(sync, () => this.#showFirstUnread());
    else this.#returnToPosition();
  }

  /** Drops the positions that a rewind has invalidated, and loads the newest messages. */
  #startOver() {
    this.#rewinds = this.#thread.rewinds;
    this.#read = this.#marked = 0;
    this.#endJump();
    this.#firstUnread = this.#checkedFlag = undefined;
    this.#atEnd = true;
    this.#catchUp();
  }

  #endJump() {
    if (this.#isWaiting) this.#onWaiting?.();
    this.#isWaiting = false;
    this.#jump = undefined;
  }

  /** Shows a message, now or after the next login. @param {number} mid */
  jumpTo(mid, isIdle = watchIdle()) {
    const isOnline = () => this.#chat.client.state === "online";
    const [jump, wasOnline] = [{ mid, isIdle }, isOnline()];
    this.#jump = jump;
    const load = () => Promise.all([this.#load(mid), this.#firstSync()]);
    return this.#move(load, () => {
      if (jump !== this.#jump) return;
      const bubble = this.#row(mid)?.querySelector(".bubble");
      // Only the server knows that a message is gone.
      if (!bubble && (this.#loadFailed || !wasOnline || !isOnline())) {
        if (!isOnline()) toast(t`The message appears once you are online.`);
        this.#isWaiting = true;
        return this.#onWaiting?.(mid);
      }
      this.#endJump();
      if (!(bubble instanceof HTMLElement)) {
        // Its mention could otherwise never be seen.
        this.#seeMentions((each) => each === mid);
        return toast(t`This message is no longer available.`);
      }
      bubble.scrollIntoView({ block: "center" });
      bubble.tabIndex = -1;
      if (isIdle()) bubble.focus({ preventScroll: true });
      this.#atEnd = false;
      this.#measure();
    });
  }
}
