// What a block changes in the events of shared rooms. The server sends all members the same, so the client has to do it.

import type { Event } from "./model.ts";

/** Drops a blocked account's typing and its mentions. Its messages stay. */
export async function withoutBlocked(
  event: Event,
  hasBlocked: (account: string) => Promise<boolean>,
): Promise<Event | undefined> {
  const [name, value] = event;
  if (name === "typing") return value.conversation.room && (await hasBlocked(value.account)) ? undefined : event;
  if ((name !== "message" && name !== "edited") || !value.conversation.room) return event;
  const { mentions, addedMentions, ...rest } = value as typeof value & { mentions?: unknown };
  return (mentions || addedMentions) && (await hasBlocked(value.from)) ? ([name, rest] as Event) : event;
}
