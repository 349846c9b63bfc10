// The JSON encoding of the protocol's frames, as specified in docs/clients/frames.md.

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

export type Bytes = Uint8Array<ArrayBuffer>;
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

export const encode = (command: number, payload?: object): Bytes =>
  join(command, new TextEncoder().encode(payload ? JSON.stringify(payload) : ""));

export const confirmation = (syncId: Bytes): Bytes => join(Command.Ack, syncId);

/** Throws if the payload is malformed. The payload of an unknown command is ignored. */
export function decode(bytes: Bytes): Frame {
  const [first = 0] = bytes;
  const command = first & ~HIGH_BIT;
  const syncId = first & HIGH_BIT ? bytes.slice(1, 5) : undefined;
  const text = JSON_COMMANDS.has(command) ? new TextDecoder().decode(bytes.subarray(syncId ? 5 : 1)) : "";
  return { command, syncId, payload: (text && JSON.parse(quoteLargeIntegers(text))) || {} };
}

function quoteLargeIntegers(json: string): string {
  let inString = false;
  return json.replace(/\\.|"|-?\d[\d.eE+-]{15,}/g, (token) => {
    if (token === '"') inString = !inString;
    return !inString && /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token)) ? `"${token}"` : token;
  });
}

export const toMillis = (nanoseconds: Int64) => Number(BigInt(nanoseconds) / 1_000_000n);

export const toBase64 = (bytes: Uint8Array) => btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));

export const fromBase64 = (text: string) => Uint8Array.from(atob(text), (character) => character.charCodeAt(0));
