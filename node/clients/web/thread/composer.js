// The form under a thread: new messages, replies, edits and files.

import { button, drawnIcon, find, isComposing, isSendKey, onSubmit, setText, toast } from "../shared/dom.js";
import { attempt } from "../shared/errors.js";
import { excerpt } from "../shared/format.js";
import { t } from "../shared/i18n.js";
import { late } from "../shared/late.js";
import { addedTo, awaitedForMentions, mentionsIn } from "../text/mentions.js";
import { loaded } from "../on_demand.js";
import { isPrivate } from "../conversations/summaries.js";
import { isOwnMessage } from "@timcluster/client";

/** @import { Chat } from "../chat.js" */
/** @import { DraftTargets, Media } from "@timcluster/client/app" */
/** @import { Conversation } from "@timcluster/client" */
/** @import { Item } from "./thread.js" */

const SMILEY = "M12 3a9 9 0 1 0 0 18 9 9 0 0 0 0-18M8.5 14.5a4.5 4.5 0 0 0 7 0M9 10v0m6 0v0";
const MICROPHONE = "M9 6a3 3 0 0 1 6 0v5a3 3 0 0 1-6 0zm-3 5a6 6 0 0 0 12 0m-6 6v4";

const completion = late(() => import("../text/suggestions.js"));

/** @param {(emoji: string) => unknown} choose */
export const chooseEmoji = (choose) =>
  loaded(import("../text/emoji_picker.js")).then(({ pickEmoji }) => pickEmoji(choose));

/** Returns a button that ignores clicks until its action has ended. @type {(path: string, label: string, action: () => Promise<unknown>) => HTMLElement} */
function tool(path, ariaLabel, action) {
  let isBusy = false;
  async function run() {
    if (isBusy) return;
    isBusy = true;
    await attempt(action());
    isBusy = false;
  }
  return button(drawnIcon(path), run, { className: "icon tool", ariaLabel });
}

/** Spreadsheets add a picture to their text. File managers add the names to their files. @param {DataTransfer} data */
function pastedFiles(data) {
  const [files, text] = [[...data.files], data.getData("text/plain").trim()];
  const isNames = text.split(/[\r\n]+/).every((line) => files.some(({ name }) => name && line.endsWith(name)));
  return !text || isNames ? files : [];
}

/**
 * @param {HTMLElement} root The thread's element.
 * @param {Chat} chat
 * @param {Conversation} conversation
 * @param {() => void} sent
 */
export function composer(root, chat, conversation, sent) {
  const thread = chat.thread(conversation);
  const { timeline } = thread;
  const form = find(root, ".composer", HTMLFormElement);
  const field = find(form, "textarea", HTMLTextAreaElement);
  const picker = find(form, "[type=file]", HTMLInputElement);
  const context = find(form, ".context", HTMLElement);
  /** @type {ReturnType<typeof import("../text/suggestions.js").suggestions> | undefined} */
  let names;
  const voice = tool(MICROPHONE, t`Record a voice message`, record);
  /** The `mid` whose edit is in the field. @type {number | undefined} */
  let edited;

  /** @param {string} text */
  function fill(text) {
    field.value = text;
    resize();
  }

  function resize() {
    // The microphone needs HTTPS.
    voice.hidden = Boolean(field.value || edited || isPrivate(conversation) || !navigator.mediaDevices);
    field.style.height = "";
    if (field.scrollHeight > field.clientHeight) field.style.height = `${field.scrollHeight}px`;
  }

  /** Changes part of the draft. @param {DraftTargets & {text?: string}} change */
  function save(change) {
    const { draft, draftReplyTo, draftEdit } = thread.snapshot;
    const { text, ...targets } = { text: draft, replyTo: draftReplyTo, edit: draftEdit, ...change };
    timeline.setDraft(text, targets);
  }

  /** @param {DraftTargets} change */
  function setTargets(change) {
    save(change);
    draw();
    field.focus();
  }

  /** @param {"reply" | "edit"} mode @param {Item} item */
  const compose = (mode, { mid, text = "" }) =>
    setTargets(mode === "reply" ? { replyTo: mid, edit: undefined } : mid === edited ? {} : { edit: { mid, text } });
  const withoutTarget = () => (edited ? { edit: undefined } : { replyTo: undefined });
  const cancel = () => setTargets(withoutTarget());

  /** @returns {void} */
  function draw() {
    const { draft, draftReplyTo, draftEdit } = thread.snapshot;
    if (edited !== draftEdit?.mid) {
      edited = draftEdit?.mid;
      fill(draftEdit?.text ?? draft);
    }
    const mid = edited ?? draftReplyTo;
    const target = mid ? timeline.lookUp(mid) : undefined;
    if (target?.state === "erased") {
      save(withoutTarget());
      return draw();
    }
    context.hidden = !mid;
    const { from = chat.me } = target ?? {};
    const reply = from === chat.me ? t`Reply` : t`Reply to ${chat.author(from)}`;
    setText(find(context, "strong", HTMLElement), edited ? t`Edit message` : reply);
    setText(find(context, "span", HTMLElement), target ? excerpt(target) : "");
    // A draft is filled in before the field has a size.
    if (field.value && !field.style.height) resize();
    suggest();
  }

  function suggest() {
    if (conversation.account === undefined && field.value)
      names ??= completion.get()?.suggestions(field, chat, conversation);
    names?.draw();
  }

  /** @param {string | undefined} text @param {File} [file] @param {Media} [media] */
  async function send(text, file, media) {
    const replyTo = edited ? undefined : thread.snapshot.draftReplyTo;
    const mentions = mentionsIn(text ?? "", chat, conversation);
    const queued = attempt(chat.track(timeline.send({ ...media, text, file, replyTo, mentions })));
    if (replyTo) setTargets({ replyTo: undefined });
    sent();
    // The outbox is full.
    if (!(await queued) && text && !field.value) {
      save({ text });
      fill(text);
    }
  }

  /** After a failure the edit returns to the field, unless the user has written there since. @param {number} mid @param {string} text */
  async function edit(mid, text) {
    const { draft } = thread.snapshot;
    const [item, mentioned] = [timeline.lookUp(mid), mentionsIn(text, chat, conversation)];
    const content = item && {
      text,
      data: item.data,
      extend: item.extend,
      addedMentions: addedTo(item.mentions, mentioned),
    };
    const queued = await attempt(chat.track(timeline.edit(mid, content ?? text)));
    if (queued || thread.snapshot.draftEdit || thread.snapshot.draft !== draft) return;
    save({ edit: { mid, text } });
    chat.changed();
  }

  /** Returns the user's last message, unless it is unsent or not loaded. An earlier one is never meant. */
  function lastEditable() {
    const last = thread.items.findLast(
      (item) => isOwnMessage(item, chat.me) && item.state !== "erased" && !item.change,
    );
    return last?.state === "sent" && !last.unreadable && !thread.snapshot.hasNewer ? last : undefined;
  }

  async function record() {
    const { recordVoice } = await loaded(import("../media/voice_recorder.js"));
    await recordVoice(voice, (file, media) => send(undefined, file, media));
  }

  /** @param {string} text */
  function insert(text) {
    field.setRangeText(text, field.selectionStart, field.selectionEnd, "end");
    field.dispatchEvent(new Event("input"));
    field.focus();
  }

  /** @param {Event} event @param {File[]} files */
  function offerFiles(event, files) {
    if (files.length === 0) return;
    event.preventDefault();
    if (isPrivate(conversation)) toast(t`Files cannot be sent to a private contact.`);
    else if (!form.hidden)
      attempt(
        loaded(import("../media/file_preview.js")).then(({ previewFiles }) => previewFiles(files, conversation, send)),
      );
  }

  onSubmit(form, async () => {
    const [text, mid] = [field.value.trim(), edited];
    field.focus();
    // Meanwhile the text stays in the field, where the user can change it or submit it again.
    const parser = awaitedForMentions(text, conversation);
    if (parser && !((await attempt(parser)) && field.isConnected && field.value.trim() === text)) return;
    if (mid) {
      const item = timeline.lookUp(mid);
      if (!text && !item?.attachment) return;
      cancel();
      if (text !== item?.text) edit(mid, text);
    } else if (text) {
      save({ text: "" });
      fill("");
      send(text);
    }
  });
  field.addEventListener("input", () => {
    resize();
    suggest();
    // This starts to load the parser, so that sending need not wait for it.
    awaitedForMentions(field.value, conversation);
    if (edited) return save({ edit: { mid: edited, text: field.value } });
    save({ text: field.value });
    if (field.value && conversation.account !== chat.me) timeline.sendTyping();
  });
  field.addEventListener("keydown", (event) => {
    if (isComposing(event)) return;
    if (names?.handle(event)) return event.preventDefault();
    const last = event.key === "ArrowUp" && !field.value && lastEditable();
    if (isSendKey(event)) form.requestSubmit();
    else if (event.key === "Escape" && !context.hidden) cancel();
    else if (last) compose("edit", last);
    else return;
    event.preventDefault();
  });
  find(context, "button", HTMLElement).addEventListener("click", cancel);
  find(form, ".attach", HTMLElement).hidden = isPrivate(conversation);
  find(form, ".attach", HTMLElement).addEventListener("click", () => picker.click());
  picker.addEventListener("change", (event) => {
    offerFiles(event, [...(picker.files ?? [])]);
    picker.value = "";
  });
  field.addEventListener(
    "paste",
    (event) => event.clipboardData && offerFiles(event, pastedFiles(event.clipboardData)),
  );
  root.addEventListener("dragover", (event) => event.dataTransfer?.types.includes("Files") && event.preventDefault());
  /** @param {DragEvent} event */
  const dropped = (event) => offerFiles(event, [...(event.dataTransfer?.files ?? [])]);
  root.addEventListener("drop", dropped);
  field.after(
    tool(SMILEY, t`Emoji`, () => chooseEmoji(insert)),
    voice,
  );
  fill(thread.snapshot.draft);

  return { form, field, draw, dropped, compose };
}
