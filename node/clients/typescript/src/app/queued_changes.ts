// Shows queued edits, reactions and revocations as if the server had accepted them. No I/O.

import type { TimelineItem } from "./items.ts";
import { isShallowEqual } from "./observable.ts";

/** By the unchanged item, so that the result stays the same object. */
const results = new WeakMap<TimelineItem, { changes: TimelineItem[]; item: TimelineItem }>();

export const isQueuedChange = ({ change, state }: TimelineItem) => change !== undefined && state === "sending";

/** Applies the queued changes among the items to their targets, and leaves them out. */
export function withQueuedChanges(items: TimelineItem[]): TimelineItem[] {
  const byTarget = new Map<number | undefined, TimelineItem[]>();
  for (const each of items.filter(isQueuedChange)) {
    byTarget.set(each.replyTo, [...(byTarget.get(each.replyTo) ?? []), each]);
  }
  return items.flatMap((target) => {
    const [changes, known] = [byTarget.get(target.mid), results.get(target)];
    if (!changes) return isQueuedChange(target) ? [] : target;
    if (known && isShallowEqual(known.changes, changes)) return known.item;
    const item = changes.reduce(apply, target);
    results.set(target, { changes, item });
    return item;
  });
}

function apply(target: TimelineItem, queued: TimelineItem): TimelineItem {
  const { change, from, text, data, extend, addedMentions, timestamp } = queued;
  if (target.state !== "sent") return target;
  if (change === "edit")
    return { ...target, text, data, extend, addedMentions, editedAt: timestamp, forwarded: undefined };
  if (change === "reaction") {
    const others = target.reactions.filter(({ account }) => account !== from);
    const own = text ? [{ account: from, text, timestamp, timestampNs: `${timestamp}000000` }] : [];
    return { ...target, reactions: [...others, ...own] };
  }
  const { key, id, mid } = target;
  return {
    key,
    id,
    mid,
    from: target.from,
    backend: target.backend,
    timestamp: target.timestamp,
    state: "erased",
    reactions: [],
  };
}
