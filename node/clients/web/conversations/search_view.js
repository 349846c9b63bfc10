// The dialog that searches messages.

import { showChoices } from "./pickers.js";
import { around } from "./snippet.ts";
import { button, element, onSubmit, setText } from "../shared/dom.js";
import { describe } from "../shared/errors.js";
import { listTime } from "../shared/format.js";
import { t } from "../shared/i18n.js";
import { select } from "../shared/navigation.js";
import { conversationId } from "@timcluster/client";

/** @import { Chat } from "../chat.js" */
/** @import { Choice } from "./pickers.js" */
/** @import { Conversation, HistoryMessage, SearchCursor } from "@timcluster/client" */

/** @typedef {HistoryMessage & {snippet: string[]}} Found */

const RESULTS_PER_PAGE = 30;
/** A search continues by itself for this many requests, each of which scans for up to half a second. */
const REQUESTS_MAX = 10;

/** @param {Chat} chat @param {Conversation | undefined} scope Without one, all conversations. */
export function showSearch(chat, scope, text = "") {
  const title = scope ? t`Search this chat` : t`Search all chats`;
  // The server's limit is 256 bytes.
  const field = element("input", { type: "search", value: text, ariaLabel: title, maxLength: 80, required: true });
  const form = element("form", { className: "line" }, field, element("button", {}, t`Search`));
  const state = element("p", { className: "hint", role: "status" });
  /** @type {{text: string, found: Found[], cursor?: SearchCursor}} */
  let search = { text, found: [] };
  const more = button(t`Search further back`, proceed, { hidden: true });

  /** @param {Found} message @returns {Choice} */
  function toChoice({ conversation: { account, room = "" }, mid, from, timestamp, snippet }) {
    const conversation = account === undefined ? { room } : { account };
    const [before = "", ...rest] = snippet;
    return {
      key: `${conversationId(conversation)} ${mid}`,
      subject: scope ? chat.people.subject(from) : chat.subject(chat.summary(conversation)),
      time: listTime(timestamp),
      text: [scope ? before : `${chat.author(from)}: ${before}`, ...rest],
      run: () => select(conversation, mid),
    };
  }

  async function proceed() {
    const [mine, enough] = [search, search.found.length + RESULTS_PER_PAGE];
    more.hidden = true;
    setText(state, t`Searching…`);
    try {
      for (let requests = 0; requests < REQUESTS_MAX && mine.found.length < enough; requests++) {
        const options = { conversation: scope, cursor: mine.cursor, limit: RESULTS_PER_PAGE };
        const { messages, cursor } = await chat.client.search(mine.text, options);
        if (mine !== search || !dialog.open) return;
        for (const each of messages) mine.found.push({ ...each, snippet: around(each, mine.text) });
        mine.cursor = cursor;
        chat.changed();
        if (!cursor) break;
      }
      setText(state, mine.found.length > 0 || mine.cursor ? t`Found: ${mine.found.length}` : t`No messages found.`);
    } catch (error) {
      if (mine === search) setText(state, describe(error));
    }
    if (mine === search) more.hidden = !mine.cursor;
  }

  const dialog = showChoices(chat, title, () => search.found.map(toChoice), { above: [form, state], below: [more] });
  onSubmit(form, () => {
    search = { text: field.value.trim(), found: [] };
    chat.changed();
    if (search.text) proceed();
  });
  field.focus();
  if (text) proceed();
}
