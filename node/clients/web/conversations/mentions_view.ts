// The dialog that lists the messages that mention the user, newest first.

import type { HistoryMessage } from "@timcluster/client";
import type { Chat } from "../chat.js";
import { button, element, setText } from "../shared/dom.js";
import { describe } from "../shared/errors.js";
import { excerpt, listTime } from "../shared/format.js";
import { t } from "../shared/i18n.js";
import { select } from "../shared/navigation.js";
import { type Choice, showChoices } from "./pickers.js";
import { keyOf } from "./summaries.js";

const PAGE_SIZE = 30;
/** A page can be empty although more follow. Each request counts towards the rate limit of searches. */
const REQUESTS_MAX = 10;

type Place = Pick<HistoryMessage, "conversation" | "mid">;

const placeOf = ({ conversation, mid }: Place) => `${keyOf(conversation)} ${mid}`;

function toChoice(chat: Chat, message: HistoryMessage): Choice {
  const { conversation, mid, from, timestamp } = message;
  const summary = chat.summary(conversation);
  return {
    key: placeOf(message),
    subject: chat.subject(summary),
    time: listTime(timestamp),
    isNew: chat.unseenMentions(summary).some((each) => each.mid === mid),
    text: [`${chat.author(from, message.backend)}: ${excerpt(message)}`],
    run: () => select(conversation, mid),
  };
}

export function showMentions(chat: Chat): void {
  const found = new Map<string, HistoryMessage>();
  let token: string | undefined;
  const state = element("p", { className: "hint", role: "status" });
  const more = button("", proceed, { hidden: true });
  const everListed = new Set<string>();
  /** A conversation leaves the list when the user loses access to it. */
  function choices(): Choice[] {
    const listed = new Set(chat.conversations.map(({ conversation }) => keyOf(conversation)));
    for (const key of listed) everListed.add(key);
    const isGone = (key: string) => everListed.has(key) && !listed.has(key);
    const shown = [...found.values()].filter(({ conversation }) => !isGone(keyOf(conversation)));
    return shown.map((message) => toChoice(chat, message));
  }
  const dialog = showChoices(chat, t`Mentions`, choices, { below: [state, more] });

  async function proceed(): Promise<void> {
    const enough = found.size + PAGE_SIZE;
    more.hidden = true;
    setText(state, t`Searching…`);
    try {
      for (let requests = 0; requests < REQUESTS_MAX && found.size < enough && dialog.open; requests++) {
        const { messages, next } = await chat.messenger.mentions({ token, limit: PAGE_SIZE });
        for (const message of messages) found.set(placeOf(message), message);
        token = next;
        chat.changed();
        if (!token) break;
      }
      setText(state, found.size > 0 || token ? "" : t`Nobody has mentioned you yet.`);
      Object.assign(more, { hidden: !token, textContent: t`Search further back` });
    } catch (error) {
      setText(state, describe(error));
      Object.assign(more, { hidden: false, textContent: t`Retry` });
    }
  }

  const erased = (place: Place) => found.delete(placeOf(place)) && chat.changed();
  const listeners = [
    chat.client.on("revoked", erased),
    chat.client.on("burned", erased),
    chat.client.on("rewind", () => dialog.close()),
  ];
  dialog.addEventListener("close", () => {
    for (const stop of listeners) stop();
  });
  void proceed();
}
