// The actions for a room across clusters whose founder may be gone.

import type { Chat } from "../chat.js";
import { confirmed } from "../shared/dialogs.js";
import { toast } from "../shared/dom.js";
import { attempt } from "../shared/errors.js";
import { t } from "../shared/i18n.js";
import { select } from "../shared/navigation.js";

/** A room's ID is its founder's address and a suffix, which its continuations share. */
const SUFFIX_LENGTH = 8;

const founderOf = (room: string) => room.slice(0, -SUFFIX_LENGTH);

export function continuationActions(chat: Chat, room: string): { label: string; run: () => unknown }[] {
  const rooms = chat.conversations.flatMap(({ conversation }) => conversation.room ?? []);
  const related = rooms.filter((each) => each !== room && each.endsWith(room.slice(-SUFFIX_LENGTH)));
  const actions = related.map((each) => {
    const founder = founderOf(each);
    const label =
      founder === chat.me ? t`Open your part of this room` : t`Open ${chat.people.name(founder)}’s part of this room`;
    return { label, run: (): unknown => select({ room: each }) };
  });
  if ([room, ...related].some((each) => founderOf(each) === chat.me)) return actions;
  return [...actions, { label: t`Continue in a new room…`, run: () => attempt(continueRoom(chat, room)) }];
}

async function continueRoom(chat: Chat, earlier: string): Promise<void> {
  const question = t`You become the owner of a new room with the same members. This room and its history stay. Use this if its owner is gone or hands it over. If another member has done so already, that room opens instead.`;
  if (!(await confirmed(question, t`Continue`))) return;
  const { room, leftOut } = await chat.apply(chat.client.continueRoom(earlier));
  select({ room });
  const names = leftOut.map((account) => chat.people.name(account)).join(", ");
  if (names) toast(t`These members could not be added: ${names}`);
}
