// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
import { fromUtf8, toUtf8 } from "./platform.js";
export { fromBase64, toBase64 } from "./platform.js";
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
};
const HIGH_BIT = 0x80;
const JSON_COMMANDS = new Set(Object.values(Command));
function join(command, payload) {
const frame = new Uint8Array(1 + payload.length);
frame[0] = command | HIGH_BIT;
frame.set(payload, 1);
return frame;
}
export const encode = (command, payload) => join(command, toUtf8(payload ? JSON.stringify(payload) : ""));
export const confirmation = (syncId) => join(Command.Ack, syncId);
export function decode(bytes) {
const [first = 0] = bytes;
const command = first & ~HIGH_BIT;
const syncId = first & HIGH_BIT ? bytes.slice(1, 5) : undefined;
const text = JSON_COMMANDS.has(command) ? fromUtf8(bytes.subarray(syncId ? 5 : 1)) : "";
return { command, syncId, payload: (text && JSON.parse(quoteLargeIntegers(text))) || {} };
}
function quoteLargeIntegers(json) {
let inString = false;
return json.replace(/\\.|"|[:,[\s]-?\d{16,20}(?![\d.eE])/g, (token) => {
if (token === '"')
inString = !inString;
if (inString || token === '"')
return token;
const digits = token.slice(1);
return Number.isSafeInteger(Number(digits)) ? token : `${token[0]}"${digits}"`;
});
}
export function toMillis(nanoseconds) {
if (!/^-?\d+$/.test(String(nanoseconds)))
throw new TypeError(`invalid timestamp: ${nanoseconds}`);
return Number(String(nanoseconds).slice(0, -6)) || 0;
}
