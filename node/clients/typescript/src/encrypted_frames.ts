// What a frame of an encrypted conversation shows without keys.

import { TimError } from "./errors.ts";
import { type Content, type Message, OdType, type Protection } from "./model.ts";

export const PLACEHOLDER = "[Encrypted message]";
export const KEY_EPOCH = "e2";
/** The key of `extend` that has the server wake devices promptly for a call. */
export const RING = "timcluster.ring";
const APPLICATION_TYPE_MIN = 31;

export type Kind = "message" | "edit" | "reaction" | "application";

export type Body = Omit<Content, "udtype"> & Pick<Message, "attachment" | "incomplete"> & Protection;

export interface Incoming {
  sender: string;
  mid: number;
  kind: Kind;
  body: Body;
  /** In history: the other `mid`s that the server names for the message. */
  twins?: string;
}

/** Clears the fields of a frame that its sender has not authenticated. */
export const EMPTY: Body = {
  text: undefined,
  data: undefined,
  extend: undefined,
  replyTo: undefined,
  attachment: undefined,
  mentions: undefined,
  addedMentions: undefined,
  forwarded: undefined,
  burnable: undefined,
  incomplete: undefined,
};

/** The result on a device without keys, which does not load the module. */
export const NOT_READY: Body = {
  ...EMPTY,
  unreadable: {
    reason: "deviceNotReady",
    explanation: "This device cannot read encrypted messages. Enter the recovery key.",
  },
};

export function ciphertextOf({ kind, body: { text, data, extend } }: Incoming): Uint8Array | undefined {
  // Reactions in history have no epoch.
  const hasEpoch = extend?.[KEY_EPOCH] !== undefined || kind === "reaction";
  return text === PLACEHOLDER && hasEpoch ? data : undefined;
}

export const hasCode = (error: unknown, timCode: string) => error instanceof TimError && error.timCode === timCode;

export function kindOf(odType: number): Kind | undefined {
  if (odType >= APPLICATION_TYPE_MIN) return "application";
  return (
    { [OdType.Message]: "message", [OdType.Edit]: "edit", [OdType.Reaction]: "reaction" } as Record<number, Kind>
  )[odType];
}
