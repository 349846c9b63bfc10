// The read position that covers what a user has seen, and no mention that has stayed out of sight. No I/O.

import type { ConversationSummary } from "../extension.ts";

/** What has been on the screen of one conversation. Discard it when the timeline's `rewinds` changes. */
export interface Seen {
  /** The newest message. */
  mid: number;
  /** The `readMid`s of the `unseenMentions` whose messages have been in view. */
  mentions: ReadonlySet<number>;
}

/**
 * Returns the argument for `markRead`. The server keeps one position, so it ends before the first mention that has not
 * been in view. It is 0 if none of the timeline's `items` precedes that mention.
 */
export function readPosition(
  { unseenMentions = [], readMid, preview }: Pick<ConversationSummary, "unseenMentions" | "readMid" | "preview">,
  seen: Seen,
  items: readonly { mid: number }[],
): number {
  const hasSeenAll = Math.max(seen.mid, readMid) >= (preview?.mid || Infinity);
  let position = seen.mid;
  for (const mention of unseenMentions) {
    if (!seen.mentions.has(mention.readMid)) {
      const before = items.filter(({ mid }) => mid > 0 && mid < mention.readMid).at(-1)?.mid ?? 0;
      return position < mention.readMid ? position : before;
    }
    // An edit's mention has a position of its own, which covers all messages that were sent before the edit.
    if (hasSeenAll) position = Math.max(position, mention.readMid);
  }
  return position;
}
