// The wire format of calls: docs/protocols/calls.md. Whatever another account has sent is validated here.

import { RING } from "./encrypted_frames.ts";
import type { Content } from "./model.ts";

const CALL = "timcluster.call";
const SIGNAL_LENGTH_MAX = 100_000;
const ID_LENGTH_MAX = 64;
/** An uncompressed P-256 point in base64. */
const KEY_LENGTH = 88;
/** Limits the work that one call can cause, and keeps the nonce within its four bytes. */
export const MEDIA_SIGNALS_MAX = 1000;

const OUTCOMES = ["answered", "completed", "missed", "declined", "busy", "failed", "crossed"] as const;
const REASONS = ["hungUp", "declined", "busy", "failed"] as const;

/** `answered`: it has not ended, or its caller has vanished. `crossed`: both called at once, and the other call went on. */
export type Outcome = (typeof OUTCOMES)[number];

export type Signal =
  | { type: "invite"; id: string; video: boolean; key: string }
  | { type: "record"; id: string; video: boolean; outcome: Outcome; seconds?: number }
  | { type: "accept"; id: string; key: string }
  | { type: "end"; id: string; reason: (typeof REASONS)[number]; key?: string }
  | { type: "media"; id: string; to: string; number: number; data: string };

/** A call as its conversation shows it. Without an `outcome` it still rings, or its caller has vanished. */
export interface CallRecord {
  video: boolean;
  outcome?: Outcome;
  /** The duration of a completed call. */
  seconds?: number;
}

const isKey = (key: unknown) => typeof key === "string" && key.length === KEY_LENGTH;
const isCount = (value: unknown, max: number) => Number.isInteger(value) && Number(value) >= 0 && Number(value) <= max;

function isValid(signal: Signal): boolean {
  if (typeof signal.id !== "string" || !/^[\w-]+$/.test(signal.id) || signal.id.length > ID_LENGTH_MAX) return false;
  switch (signal.type) {
    case "invite":
      return typeof signal.video === "boolean" && isKey(signal.key);
    case "record":
      return (
        typeof signal.video === "boolean" &&
        OUTCOMES.includes(signal.outcome) &&
        isCount(signal.seconds ?? 0, 2 ** 32 - 1)
      );
    case "accept":
      return isKey(signal.key);
    case "end":
      return REASONS.includes(signal.reason) && (signal.key === undefined || isKey(signal.key));
    case "media":
      return isKey(signal.to) && isCount(signal.number, MEDIA_SIGNALS_MAX) && typeof signal.data === "string";
    default:
      return false;
  }
}

type Carrier = Pick<Content, "extend" | "forwarded">;

/** Returns nothing for any other message, and for a signal of a later version. */
export function toSignal({ extend, forwarded }: Carrier): Signal | undefined {
  const text = extend?.[CALL];
  if (!text || forwarded || text.length > SIGNAL_LENGTH_MAX) return undefined;
  try {
    const signal = JSON.parse(text);
    return isValid(signal) ? signal : undefined;
  } catch {
    return undefined;
  }
}

/** Returns the call that a message, an edit or a preview stands for, if any. */
export function callRecord(message: Carrier): CallRecord | undefined {
  const signal = toSignal(message);
  if (signal?.type === "invite") return { video: signal.video };
  if (signal?.type !== "record") return undefined;
  return { video: signal.video, outcome: signal.outcome, seconds: signal.seconds };
}

/** Formats a duration as `1:05` or `1:00:05`. */
export function formatDuration(seconds: number): string {
  const [hours, minutes] = [Math.floor(seconds / 3600), Math.floor(seconds / 60) % 60];
  const padded = (value: number) => String(value).padStart(2, "0");
  return `${hours > 0 ? `${hours}:${padded(minutes)}` : minutes}:${padded(seconds % 60)}`;
}

/** The text is for clients without calls. */
export function toContent(signal: Signal): Content {
  const extend = { [CALL]: JSON.stringify(signal) };
  if (signal.type !== "invite" && signal.type !== "record") return { extend };
  const name = signal.video ? "Video call" : "Voice call";
  if (signal.type === "invite") return { text: name, extend: { ...extend, [RING]: "1" } };
  const { outcome, seconds = 0 } = signal;
  return { text: `${name} (${outcome === "completed" ? formatDuration(seconds) : outcome})`, extend };
}
