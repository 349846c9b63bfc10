// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
import { TimError } from "./errors.js";
const BASE32 = "abcdefghijklmnopqrstuvwxyz234567";
const BECH32 = "qpzry9x8gf2tvdw0s3jn54khce6mua7l";
const GENERATOR = [0x3b6a57b2, 0x26508e6d, 0x1ea119fa, 0x3d4233dd, 0x2a1462b3];
const BECH32M = 0x2bc830a3;
const PREFIX_DIGITS = [3, 3, 3, 3, 0, 20, 9, 13, 3];
const ID = /^tim1[a-z2-7]{51}[aq]$/;
const CHECKSUMMED = /^timc1/i;
const MISTYPED_LENGTH_MIN = 48;
export function parseAddress(text) {
const { address } = split(text);
if (ID.test(address))
return address;
const lower = address === address.toUpperCase() && /^\w+$/.test(address) ? address.toLowerCase() : address;
const id = `tim1${[...lower.slice(5, 57)].map((character) => BASE32[BECH32.indexOf(character)] ?? "?").join("")}`;
return ID.test(id) && checksummed(id) === lower ? id : undefined;
}
export function readAddress(text) {
const id = parseAddress(text);
if (id)
return id;
const [reason, message] = CHECKSUMMED.test(split(text).address)
? ["mistypedAddress", "mistyped: its checksum does not match; copy it again from its owner"]
: ["malformedAddress", "incomplete or mistyped; expected timc1… (63 characters) or tim1… (56 characters)"];
throw new TimError("encryption", `the address is ${message}`, { reason });
}
export function isMeantAsAddress(text) {
const address = text.trim().replace(/^tim:/, "");
const isInvitation = address !== text.trim();
const hasPrefix = address.startsWith("tim1") || CHECKSUMMED.test(address);
return hasPrefix && (isInvitation || address.length >= MISTYPED_LENGTH_MIN);
}
export const toAccount = (text) => (CHECKSUMMED.test(text) && parseAddress(text)) || text;
export function displayAddress(text) {
const [id, { route }] = [parseAddress(text), split(text)];
if (!id)
return text;
return route ? `tim:${checksummed(id)}${route}` : checksummed(id);
}
function split(text) {
const rest = text.trim().replace(/^tim:/, "");
const end = rest.includes("?") ? rest.indexOf("?") : rest.length;
return { address: rest.slice(0, end), route: rest.slice(end) };
}
function checksummed(id) {
const digits = [...id.slice(4)].map((character) => BASE32.indexOf(character));
let sum = 1;
for (const digit of [...PREFIX_DIGITS, ...digits, 0, 0, 0, 0, 0, 0]) {
const top = sum >> 25;
sum = GENERATOR.reduce((all, one, bit) => ((top >> bit) & 1 ? all ^ one : all), ((sum & 0x1ffffff) << 5) ^ digit);
}
const checksum = [25, 20, 15, 10, 5, 0].map((shift) => ((sum ^ BECH32M) >> shift) & 31);
return `timc1${[...digits, ...checksum].map((digit) => BECH32[digit]).join("")}`;
}
