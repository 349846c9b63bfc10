// Sends messages, and keeps drafts and unconfirmed text across reloads. No DOM.

import { describe } from "../shared/errors.js";
import { excerpt } from "../shared/format.js";
import { t } from "../shared/i18n.js";
import { newMessageId, TimError } from "@timcluster/client";
import { submit } from "../../typescript/src/submission.ts";
import { savedWork } from "../shared/storage.js";
import { isPrivate } from "../conversations/summaries.js";

/** @import { Chat } from "../chat.js" */
/** @import { Conversation } from "@timcluster/client" */
/** @import { Slot, Work } from "../shared/storage.js" */
/** @import { Item } from "./thread.js" */

const SAVED_UNSENT_MAX = 100;

export class Unsent {
  /** @type {Slot<Work> | undefined} */
  #saved;
  #chat;

  /** @param {Chat} chat */
  constructor(chat) {
    this.#chat = chat;
  }

  /** Whether any message exists only in this page. */
  get isSending() {
    return this.#chat.threads.all.some(({ thread }) => thread.items.some(({ state }) => state === "sending"));
  }

  get isUploading() {
    const isUpload = (/** @type {Item} */ { state, upload }) => state === "sending" && upload;
    return this.#chat.threads.all.some(({ thread }) => thread.items.some(isUpload));
  }

  /** Restores the status, drafts and unsent texts, and saves them from now on. */
  restore() {
    this.#saved = savedWork(this.#chat.me);
    const { status = "", threads = [], rewindEpoch = 0 } = this.#saved.get() ?? {};
    if (status) this.#chat.people.setStatus(status);
    for (const { conversation, draft, unsent } of threads) {
      const thread = Object.assign(this.#chat.thread(conversation), { draft });
      for (const { note = t`The page was closed before the server confirmed it.`, ...content } of unsent) {
        // Sending it unasked could be days too late.
        Object.assign(thread.queue({ ...content, from: this.#chat.me }), { state: "failed", note });
      }
      if (rewindEpoch !== this.#chat.client.rewindEpoch && !isPrivate(conversation)) thread.rewound();
    }
  }

  /** A closed client saves nothing, because another tab may have taken over. */
  save() {
    if (this.#chat.client.state === "closed") return;
    const threads = this.#chat.threads.all.flatMap(({ conversation, thread: { draft, items } }) => {
      const unsent = items
        .filter(({ state, upload }) => (state === "sending" || state === "failed") && !upload)
        .slice(-SAVED_UNSENT_MAX)
        // A private contact's messages are numbered anew after a reload.
        .map(({ id, text, replyTo, mentions, note }) => ({
          id,
          text,
          mentions,
          note,
          ...(!isPrivate(conversation) && { replyTo }),
        }));
      return draft || unsent.length > 0 ? { conversation, draft, unsent } : [];
    });
    const { status } = this.#chat.people;
    const { rewindEpoch } = this.#chat.client;
    this.#saved?.set(status || threads.length > 0 ? { status, threads, rewindEpoch } : undefined);
  }

  /** Deletes what `save` has stored. */
  forget() {
    this.#saved?.set(undefined);
    this.#saved = undefined;
  }

  /** Returns the text that is waiting to be sent, for the list. @param {Conversation} conversation */
  unfinished(conversation) {
    const thread = this.#chat.threads.loaded(conversation);
    const failed = thread?.items.findLast(({ state }) => state === "failed");
    const draft = { text: thread?.draft.trim() };
    if (draft.text) return t`Draft: ${excerpt(draft)}`;
    return failed ? t`Not sent: ${failed.upload?.file.name ?? excerpt(failed)}` : "";
  }

  /**
   * Shows the message at once. The thread records whether it was stored.
   * @param {Conversation} conversation
   * @param {Pick<Item, "text" | "replyTo" | "mentions" | "data" | "extend"> & {file?: File}} content
   */
  send(conversation, { file, ...content }) {
    const upload = file && { file, name: file.name, percent: 0, abort: new AbortController() };
    return this.#submit(conversation, { ...content, id: newMessageId(), upload });
  }

  /**
   * Sends a failed message again. It keeps its ID and its uploaded file, because the server may have stored it.
   * @param {Conversation} conversation
   * @param {Item} item
   */
  async retry(conversation, item) {
    const { id, text, replyTo, mentions, upload, data, extend, state } = item;
    if (state !== "failed") return;
    await this.#submit(conversation, { id, text, replyTo, mentions, upload, data, extend });
  }

  /**
   * @param {Conversation} conversation
   * @param {Pick<Item, "id" | "text" | "replyTo" | "mentions" | "upload" | "data" | "extend">} content
   */
  async #submit(conversation, content) {
    const { upload } = content;
    const thread = this.#chat.thread(conversation);
    const item = thread.queue({ ...content, from: this.#chat.me });
    this.save();
    this.#chat.changed();
    try {
      const channel = await this.#chat.channel(conversation);
      const echo = await submit(thread, item, {
        upload: ({ file, abort: { signal } }, onProgress) =>
          this.#chat.client.upload(conversation, file, { signal, onProgress }),
        uploading: () => this.#chat.changed(),
        send: (fields, options) => channel.send(conversation, fields, options),
      });
      if (echo.excluded?.length)
        this.#chat.on.notice(t`Some members cannot read this message. The room's details show why.`);
    } catch (error) {
      if (error instanceof TimError && error.kind === "encryption") this.#chat.checkKeys(conversation);
      const note = describe(error, conversation.account === undefined ? "room" : "direct");
      if (upload?.abort.signal.aborted) thread.discard(item);
      else thread.fail(item, note);
      if (item.state === "failed" && this.#chat.client.state !== "closed") this.#chat.on.message(t`Not sent. ${note}`);
    }
    this.save();
    this.#chat.changed();
  }
}
