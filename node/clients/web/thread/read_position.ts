// The read position that covers what a user has seen, and no mention that an edit has added out of sight. No DOM.

import type { ConversationSummary } from "@timcluster/client";

/**
 * An edit's mention has a position of its own, among the messages that were sent at the time of the edit.
 * `seen` is the newest `mid` that has been in view, and `seenMentions` has the `readMid`s of such mentions.
 */
export function readPosition(
  { unseenMentions = [], readMid, preview }: Pick<ConversationSummary, "unseenMentions" | "readMid" | "preview">,
  seen: number,
  seenMentions: ReadonlySet<number>,
  items: readonly { mid: number }[],
): number {
  const hasSeenAll = Math.max(seen, readMid) >= (preview?.mid || Infinity);
  let position = seen;
  for (const mention of unseenMentions.filter((each) => each.readMid !== each.mid)) {
    if (!seenMentions.has(mention.readMid)) {
      const before = items.findLast(({ mid }) => mid > 0 && mid < mention.readMid)?.mid ?? 0;
      return position < mention.readMid ? position : before;
    }
    if (hasSeenAll) position = Math.max(position, mention.readMid);
  }
  return position;
}
