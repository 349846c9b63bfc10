// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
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
export const encode = (command, payload) => join(command, new TextEncoder().encode(payload ? JSON.stringify(payload) : ""));
export const confirmation = (syncId) => join(Command.Ack, syncId);
export function decode(bytes) {
const [first = 0] = bytes;
const command = first & ~HIGH_BIT;
const syncId = first & HIGH_BIT ? bytes.slice(1, 5) : undefined;
const text = JSON_COMMANDS.has(command) ? new TextDecoder().decode(bytes.subarray(syncId ? 5 : 1)) : "";
return { command, syncId, payload: (text && JSON.parse(quoteLargeIntegers(text))) || {} };
}
function quoteLargeIntegers(json) {
let inString = false;
return json.replace(/\\.|"|-?\d[\d.eE+-]{15,}/g, (token) => {
if (token === '"')
inString = !inString;
return !inString && /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token)) ? `"${token}"` : token;
});
}
export const toMillis = (nanoseconds) => Number(BigInt(nanoseconds) / 1000000n);
export const toBase64 = (bytes) => btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
export const fromBase64 = (text) => Uint8Array.from(atob(text), (character) => character.charCodeAt(0));
