// The menu of a message. It loads with the panels.

import { chooseEmoji } from "./composer.js";
import { showForward } from "../conversations/pickers.js";
import { isPrivate } from "../conversations/summaries.js";
import { confirmed, showMenu } from "../shared/dialogs.js";
import { copyLink, toast } from "../shared/dom.js";
import { attempt, watchRewinds } from "../shared/errors.js";
import { t } from "../shared/i18n.js";
import { ownReaction } from "./message_view.js";
import { messageLink } from "../shared/navigation.js";
import { openPerson, report } from "../on_demand.js";
import { BACKEND, isOwnMessage } from "@timcluster/client";

/** @import { Action } from "../shared/dialogs.js" */
/** @import { Host } from "./message_view.js" */
/** @import { Item } from "./thread.js" */

const REACTIONS = ["👍", "❤️", "😂", "😮", "😢", "🎉"];
const REMOVALS_MAX = 50;

/** @type {(host: Host, item: Item, anchor: HTMLElement) => void} */
export function showActions({ chat, conversation, canWrite, mayEraseOthers, burnsUnmarked, compose }, item, anchor) {
  const [{ id, text, upload, state }, { timeline }] = [item, chat.thread(conversation)];
  const discard = { label: t`Discard`, run: () => attempt(timeline.cancel(id)), danger: true };
  if (state === "sending") return showMenu(anchor, [upload ? { ...discard, label: t`Cancel upload` } : discard]);
  if (state === "failed")
    return showMenu(anchor, [{ label: t`Retry`, run: () => attempt(timeline.retry(id)) }, discard]);
  const isMine = isOwnMessage(item, chat.me);
  const isCurrent = watchRewinds(chat.thread(conversation));
  /** @param {Action[]} all */
  const guarded = (all) => all.map((action) => ({ ...action, run: () => isCurrent() && action.run() }));
  const erase = async () => {
    const question = isPrivate(conversation)
      ? t`Delete this message, and ask your contact’s devices to do the same?`
      : t`Delete this message for everyone? This cannot be undone.`;
    if (!(await confirmed(question, t`Delete`)) || !isCurrent()) return;
    // The protocol calls deleting a received direct message burning.
    await attempt(
      isMine || account === undefined ? timeline.revoke(mid) : chat.messenger.timeline(conversation).burn(mid),
    );
  };
  /** @type {Action[]} */
  const actions = [];
  if (canWrite()) actions.push({ label: t`Reply`, run: () => compose("reply", item) });
  if (canWrite() && isMine && !item.unreadable) actions.push({ label: t`Edit`, run: () => compose("edit", item) });
  if (text && isSecureContext)
    actions.push({ label: t`Copy`, run: () => attempt(navigator.clipboard.writeText(text)) });
  const [{ account, room }, { mid }, { moderator }] = [conversation, item, chat.summary(conversation)];
  const forward = () => showForward(chat, conversation, mid, isCurrent);
  const isOnServer = !isPrivate(conversation);
  const copy = async () => toast(await copyLink(messageLink(conversation, mid, chat.me)));
  if (isOnServer) actions.push({ label: t`Copy link`, run: copy });
  if (isOnServer && !item.unreadable) actions.push({ label: t`Forward`, run: forward });
  if (isOnServer && !chat.isAddress && (account === undefined ? moderator : canWrite())) {
    const isPinned = timeline.getSnapshot().pins.some((pin) => pin.mid === mid);
    actions.push({
      label: isPinned ? t`Unpin` : t`Pin`,
      run: () => attempt(chat.messenger.timeline(conversation).pin(mid, !isPinned), "pin"),
    });
  }
  if (account === undefined && item.from !== chat.me && item.from !== BACKEND) {
    actions.push({ label: t`View profile`, run: () => attempt(openPerson(chat, item.from)) });
  }
  const removals = item.reactions.flatMap(({ account: author, text }) => {
    if (!text || account !== undefined || !moderator || chat.isAddress) return [];
    return {
      label: `${chat.author(author)}: ${text}`,
      run: () => attempt(chat.client.removeReaction(room, mid, author)),
    };
  });
  if (removals.length > 0) {
    actions.push({ label: t`Remove a reaction`, run: () => showMenu(anchor, guarded(removals.slice(-REMOVALS_MAX))) });
  }
  if (isOnServer && !isMine) {
    actions.push({ label: t`Report`, run: () => attempt(report(chat, conversation, item, isCurrent)), danger: true });
  }
  const mayBurn = account !== undefined && isOnServer && (burnsUnmarked || (item.burnable && !chat.isAddress));
  if (isMine || (mayEraseOthers && (mayBurn || moderator))) {
    actions.push({ label: t`Delete`, run: erase, danger: true });
  }
  /** @param {string} emoji */
  const react = (emoji) => isCurrent() && attempt(timeline.react(mid, emoji));
  if (canWrite()) actions.unshift({ label: t`More reactions`, run: () => attempt(chooseEmoji(react)) });
  const reactions = REACTIONS.map((label) => {
    const pressed = ownReaction(chat, item) === label;
    return { label, pressed, run: () => attempt(timeline.react(item.mid, pressed ? "" : label)) };
  });
  if (canWrite() || actions.length > 0) showMenu(anchor, guarded(actions), canWrite() ? guarded(reactions) : []);
}
