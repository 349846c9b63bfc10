// The writes that only one of an address's hosts is known to have. No I/O.

import { fromTarget } from "./extension.ts";
import type { WaitingWrites } from "./network.ts";
import type { Request } from "./outbox.ts";

/** In Base64 characters. Beyond this, a write is listed as waiting, but cannot be handed over. */
const CHARS_MAX = 1_400_000;
const ENTRIES_MAX = 1024;
const REPEATS_MAX = 64;
/** A host gives up on its peer after the same time. */
const AGE_MS_MAX = 30 * 24 * 3_600_000;

/** A host between two rewinds. Positions in a log are valid only there. The home's `url` is empty. */
export interface Place {
  url: string;
  epoch: number;
}

/** A conversation, or without a field the account. */
export interface Subject {
  peer?: string;
  room?: string;
}

export interface SignedEvent {
  position: number;
  mid: number;
  data?: string;
}

/** The payload of a write that is no event. With its `checkpoint`, a repetition yields to later changes. */
export type Repeat = Request["payload"];

/** A write that a host has just confirmed. */
export interface Confirmed {
  repeat: Repeat;
  /** Unset if it was handed over. It may then be older than the writes that the device has made at this host. */
  isNew?: boolean;
}

/** The response to the request `outbox`. */
export interface Owed {
  events?: SignedEvent[];
  first?: number;
  lacksState?: boolean;
  checkpoint?: string;
  lost?: boolean;
}

export interface Entry extends Place, Subject {
  /** When it last grew. */
  changedMs: number;
  events: SignedEvent[];
  repeats: Repeat[];
  /** The host checks with it that it still has these writes. */
  checkpoint?: string;
}

/** Oldest first. Functions return a new ledger, and never change an entry. */
export type Ledger = readonly Entry[];

export const isAt = (one: Place, other: Place) => one.url === other.url && one.epoch === other.epoch;
export const isSame = (one: unknown, other: unknown) => JSON.stringify(one) === JSON.stringify(other);
export const positionOf = ({ events }: Entry) => events.at(-1)?.position ?? 0;
const isAbout = (one: Subject, other: Subject) => one.peer === other.peer && one.room === other.room;

/** Returns an entry, which may be empty. */
export function held(ledger: Ledger, { url, epoch }: Place, { peer, room }: Subject): Entry {
  const empty = { url, epoch, peer, room, changedMs: 0, events: [], repeats: [] };
  return ledger.find((entry) => isAt(entry, empty) && isAbout(entry, empty)) ?? empty;
}

/** Changes the stored counterpart of `earlier`, and deletes it once it is empty. */
export function change(ledger: Ledger, earlier: Entry, changes: (entry: Entry) => Partial<Entry>): Ledger {
  const entry = held(ledger, earlier, earlier);
  const all = ledger.includes(entry) ? ledger : [...ledger, entry];
  const changed = all.map((each) => (each === entry ? { ...entry, ...changes(entry) } : each));
  return changed.filter(({ events, repeats }) => events.length + repeats.length > 0).slice(-ENTRIES_MAX);
}

/** Applies a host's response. It releases only what was held before the request, which is `earlier`. */
export function update(ledger: Ledger, earlier: Entry, owed: Owed, now: number): Ledger {
  const { first = Infinity, lacksState } = owed;
  let chars = ledger.flatMap(({ events }) => events).reduce((sum, { data = "" }) => sum + data.length, 0);
  return change(ledger, earlier, (entry) => {
    // A response that another has overtaken has an older checkpoint.
    const isLatest = entry.checkpoint === earlier.checkpoint;
    // No host has a negative epoch, so the entry is handed over.
    if (owed.lost) return isLatest ? { epoch: -now } : {};
    const events = entry.events.filter(({ position }) => position > positionOf(earlier) || position >= first);
    const added = (owed.events ?? []).filter(({ position }) => position > positionOf(entry));
    for (const { position, mid, data } of added) {
      chars += data?.length ?? 0;
      const last = events.at(-1);
      if (data && chars <= CHARS_MAX) events.push({ position, mid, data });
      else if (last && !last.data) events.splice(-1, 1, { ...last, position });
      else events.push({ position, mid });
    }
    const repeats = entry.repeats.filter((one) => lacksState || !earlier.repeats.some((each) => isSame(each, one)));
    const { checkpoint } = isLatest || added.length > 0 ? owed : entry;
    return { events, repeats, checkpoint, changedMs: added.length > 0 ? now : entry.changedMs };
  });
}

/** Gives a write the checkpoint that has followed its original. With an empty one, it yields to every other change. */
export const dated = (repeat: Repeat, checkpoint = ""): Repeat => ({
  ...repeat,
  checkpoint: repeat.checkpoint ?? checkpoint,
});

/** Keeps a write if the other host lacks it. `owed` is the first response after the write. */
export function add(ledger: Ledger, entry: Entry, write: Confirmed, owed: Owed, now: number): Ledger {
  if (!owed.lacksState) return ledger;
  const repeat = dated(write.repeat, owed.checkpoint);
  const isOutdated = (earlier: Repeat) => isSame(repeat, earlier) || (write.isNew && replaces(repeat, earlier));
  return change(ledger, entry, ({ repeats }) => ({
    repeats: [...repeats.filter((earlier) => !isOutdated(earlier)), repeat].slice(-REPEATS_MAX),
    changedMs: now,
  }));
}

export const expire = (ledger: Ledger, now: number) => ledger.filter(({ changedMs }) => now - changedMs < AGE_MS_MAX);

export function waiting(ledger: Ledger): WaitingWrites[] {
  const subjects = ledger.filter((entry) => entry === ledger.find((first) => isAbout(first, entry)));
  return subjects.map((subject) => {
    const mids = ledger.filter((entry) => isAbout(entry, subject)).flatMap(({ events }) => events[0]?.mid ?? []);
    return {
      ...((subject.peer ?? subject.room) && { conversation: fromTarget(subject) }),
      ...(mids.length > 0 && { firstMid: Math.min(...mids) }),
    };
  });
}

/** Whether `earlier` has no effect once `later` is repeated. */
function replaces(later: Repeat, earlier: Repeat): boolean {
  if (!later.op) return false;
  const covers = (field: string) => later[field] !== undefined || earlier[field] === undefined;
  const isAlike = later.op === earlier.op && later.device === earlier.device;
  return isAlike && (later.mid ?? 0) >= (earlier.mid ?? 0) && ["pinned", "muted", "markedUnread"].every(covers);
}
