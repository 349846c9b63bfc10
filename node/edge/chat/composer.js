// The form under a thread: new messages, replies, edits and files.

import { find, onSubmit, setText } from "./dom.js";
import { attempt } from "./errors.js";
import { excerpt } from "./format.js";

/** @import { Chat } from "./chat.js" */
/** @import { Conversation } from "./sdk/index.js" */
/** @import { Item } from "./thread.js" */

/**
 * @param {HTMLElement} root The thread's element.
 * @param {Chat} chat
 * @param {Conversation} conversation
 * @param {() => void} sent
 */
export function composer(root, chat, conversation, sent) {
  const thread = chat.thread(conversation);
  const form = find(root, ".composer", HTMLFormElement);
  const field = find(form, "textarea", HTMLTextAreaElement);
  const picker = find(form, "[type=file]", HTMLInputElement);
  const context = find(form, ".context", HTMLElement);
  /** @type {{mode: "reply" | "edit", item: Item} | undefined} */
  let target;

  /** @param {string} text */
  function fill(text) {
    field.value = text;
    resize();
  }

  function resize() {
    field.style.height = "";
    if (field.scrollHeight > field.clientHeight) field.style.height = `${field.scrollHeight}px`;
  }

  /** @param {typeof target} next */
  function setTarget(next) {
    if (next?.mode === "edit") fill(next.item.text ?? "");
    else if (target?.mode === "edit") fill(thread.draft);
    target = next;
    draw();
    field.focus();
  }

  function draw() {
    if (target?.item.state === "erased") return setTarget(undefined);
    context.hidden = !target;
    const { from = chat.me } = target?.item ?? {};
    const reply = from === chat.me ? "Reply" : `Reply to ${chat.author(from)}`;
    setText(find(context, "strong", HTMLElement), target?.mode === "edit" ? "Edit message" : reply);
    setText(find(context, "span", HTMLElement), target ? excerpt(target.item) : "");
  }

  /** @param {{text?: string, file?: File}} content */
  function send(content) {
    chat.send(conversation, { ...content, replyTo: target?.mode === "reply" ? target.item.mid : undefined });
    if (target?.mode === "reply") setTarget(undefined);
    sent();
  }

  /** @param {Event} event @param {FileList | null | undefined} files */
  function sendFiles(event, files) {
    if (!files?.length) return;
    event.preventDefault();
    if (!form.hidden) for (const file of files) send({ file });
  }

  onSubmit(form, async () => {
    const [text, edited] = [field.value.trim(), target];
    field.focus();
    if (edited?.mode === "edit") {
      if (!text && !edited.item.attachment) return;
      // After a failure the text stays in the field.
      const isDone = text === edited.item.text || (await attempt(chat.edit(conversation, edited.item.mid, text)));
      if (isDone && target === edited) setTarget(undefined);
    } else if (text) {
      thread.draft = "";
      fill("");
      send({ text });
    }
  });
  field.addEventListener("input", () => {
    resize();
    if (target?.mode === "edit") return;
    thread.draft = field.value;
    if (field.value && conversation.account !== chat.me) chat.client.sendTyping(conversation);
  });
  field.addEventListener("keydown", (event) => {
    if (event.isComposing) return;
    const last = thread.items.findLast(({ from, state }) => from === chat.me && state === "sent");
    if (event.key === "Enter" && !event.shiftKey) form.requestSubmit();
    else if (event.key === "Escape" && target) setTarget(undefined);
    else if (event.key === "ArrowUp" && !field.value && last) setTarget({ mode: "edit", item: last });
    else return;
    event.preventDefault();
  });
  find(context, "button", HTMLElement).addEventListener("click", () => setTarget(undefined));
  find(form, ".attach", HTMLElement).addEventListener("click", () => picker.click());
  picker.addEventListener("change", (event) => {
    sendFiles(event, picker.files);
    picker.value = "";
  });
  field.addEventListener("paste", (event) => sendFiles(event, event.clipboardData?.files));
  root.addEventListener("dragover", (event) => event.dataTransfer?.types.includes("Files") && event.preventDefault());
  root.addEventListener("drop", (event) => sendFiles(event, event.dataTransfer?.files));
  fill(thread.draft);

  return { form, field, draw, setTarget };
}
