// The JSON encoding of the protocol's frames, as specified in docs/protocols/frames.md.

import { type Bytes, fromUtf8, toUtf8 } from "./platform.ts";

export { type Bytes, fromBase64, toBase64 } from "./platform.ts";

export const Command = {
  Ack: 12,
  Ping: 13,
  Register: 14,
  Token: 15,
  Login: 16,
  Offline: 17,
  OfflineEnd: 18,
  Broadcast: 19,
  Logout: 20,
  History: 21,
  VirtualRoom: 22,
  Business: 41,
  Nodes: 42,
  Message: 90,
  Presence: 91,
  Revoke: 92,
  Burn: 93,
  Stream: 94,
  Extension: 98,
} as const;

/** Decoded as a decimal string where a number would lose precision. */
export type Int64 = number | string;

/** The fields of all structs that the server sends. The command determines which are set. */
export interface Payload {
  ok?: boolean;
  timType?: number;
  error?: { code?: number; info?: string };
  t?: Int64;
  t2?: Int64;
  n?: string;
  msType?: number;
  odType?: number;
  bnType?: number;
  id?: Int64;
  mid?: number;
  timestamp?: Int64;
  fromTid?: { node: string };
  toTid?: { node: string };
  roomTid?: { node: string };
  dataString?: string;
  dataBinary?: string;
  udtype?: number;
  udshow?: number;
  extra?: Record<string, string>;
  extend?: Record<string, string>;
  isOffline?: boolean;
  messageList?: Payload[];
  ntype?: number;
  nodelist?: string[];
  usermap?: Record<string, object>;
  roommap?: Record<string, object>;
  offline?: boolean;
  subStatus?: number;
  show?: number;
  status?: string;
  VNode?: string;
  fromNode?: string;
  dtype?: number;
  body?: string;
}

export interface Frame {
  command: number;
  syncId?: Bytes;
  payload: Payload;
}

/** Marks JSON in a client frame, and a sync id in a server frame. */
const HIGH_BIT = 0x80;
const JSON_COMMANDS = new Set<number>(Object.values(Command));

function join(command: number, payload: Uint8Array): Bytes {
  const frame = new Uint8Array(1 + payload.length);
  frame[0] = command | HIGH_BIT;
  frame.set(payload, 1);
  return frame;
}

/** A `messageId` may be a decimal string, because a number cannot hold every 64-bit ID. The server needs it unquoted. */
export function encode(command: number, payload?: object): Bytes {
  const json = payload ? JSON.stringify(payload) : "";
  const isQuoted = typeof (payload as { messageId?: unknown } | undefined)?.messageId === "string";
  return join(command, toUtf8(isQuoted ? json.replace(/"messageId":"(-?\d+)"/, '"messageId":$1') : json));
}

export const confirmation = (syncId: Bytes): Bytes => join(Command.Ack, syncId);

/** Throws if the payload is malformed. The payload of an unknown command is ignored. */
export function decode(bytes: Bytes): Frame {
  const [first = 0] = bytes;
  const command = first & ~HIGH_BIT;
  const syncId = first & HIGH_BIT ? bytes.slice(1, 5) : undefined;
  const text = JSON_COMMANDS.has(command) ? fromUtf8(bytes.subarray(syncId ? 5 : 1)) : "";
  return { command, syncId, payload: (text && JSON.parse(quoteLargeIntegers(text))) || {} };
}

/** The pattern has no unbounded repetition, because a message of digits would overflow the engine's stack. */
function quoteLargeIntegers(json: string): string {
  let inString = false;
  return json.replace(/\\.|"|[:,[\s]-?\d{16,20}(?![\d.eE])/g, (token) => {
    if (token === '"') inString = !inString;
    if (inString || token === '"') return token;
    const digits = token.slice(1);
    return Number.isSafeInteger(Number(digits)) ? token : `${token[0]}"${digits}"`;
  });
}

/** Without `BigInt`, which mini-programs lack. */
export function toMillis(nanoseconds: Int64): number {
  if (!/^-?\d+$/.test(String(nanoseconds))) throw new TypeError(`invalid timestamp: ${nanoseconds}`);
  return Number(String(nanoseconds).slice(0, -6)) || 0;
}
