// The text forms of a network address, as specified in docs/protocols/network.md. The crate tim-address is the Rust twin.

import { TimError } from "./errors.ts";

const BASE32 = "abcdefghijklmnopqrstuvwxyz234567";
const BECH32 = "qpzry9x8gf2tvdw0s3jn54khce6mua7l";
const GENERATOR = [0x3b6a57b2, 0x26508e6d, 0x1ea119fa, 0x3d4233dd, 0x2a1462b3];
const BECH32M = 0x2bc830a3;
/** The prefix "timc" as the checksum reads it. */
const PREFIX_DIGITS = [3, 3, 3, 3, 0, 20, 9, 13, 3];
/** The last character holds one bit of the key and four zeros. */
const ID = /^tim1[a-z2-7]{51}[aq]$/;
/** An invitation may be the fragment of a chat page's link. */
const SCHEME = /^(https?:\/\/[^#]*#add=)?tim:/;
const CHECKSUMMED = /^timc1/i;
/** A shorter text with an address's prefix is taken for a name. */
const MISTYPED_LENGTH_MIN = 48;

/** Returns the account ID of an address or invitation in either form, or nothing if it is mistyped or something else. */
export function parseAddress(text: string): string | undefined {
  const { address } = split(text);
  if (ID.test(address)) return address;
  const lower = address === address.toUpperCase() && /^\w+$/.test(address) ? address.toLowerCase() : address;
  const id = `tim1${[...lower.slice(5, 57)].map((character) => BASE32[BECH32.indexOf(character)] ?? "?").join("")}`;
  return ID.test(id) && checksummed(id) === lower ? id : undefined;
}

/** Like `parseAddress`, but throws a `TimError` with the reason `mistypedAddress` or `malformedAddress`. */
export function readAddress(text: string): string {
  const id = parseAddress(text);
  if (id) return id;
  const [reason, message] = CHECKSUMMED.test(split(text).address)
    ? ["mistypedAddress", "mistyped: its checksum does not match; copy it again from its owner"]
    : ["malformedAddress", "incomplete or mistyped; expected timc1… (63 characters) or tim1… (56 characters)"];
  throw new TimError("encryption", `the address is ${message}`, { reason });
}

/** Whether a text is meant as an address or invitation, even if it is mistyped. */
export function isMeantAsAddress(text: string): boolean {
  const address = text.trim().replace(SCHEME, "");
  const isInvitation = address !== text.trim();
  const hasPrefix = address.startsWith("tim1") || CHECKSUMMED.test(address);
  return hasPrefix && (isInvitation || address.length >= MISTYPED_LENGTH_MIN);
}

/** Returns the account ID of a checksummed address, and other text unchanged. The server reports a mistyped one. */
export const toAccount = (text: string) => (CHECKSUMMED.test(text) && parseAddress(text)) || text;

/** Returns an address or invitation in the checksummed form, for users to read and copy. Other text is unchanged. */
export function displayAddress(text: string): string {
  const [id, { route }] = [parseAddress(text), split(text)];
  if (!id) return text;
  return route ? `tim:${checksummed(id)}${route}` : checksummed(id);
}

function split(text: string): { address: string; route: string } {
  const rest = text.trim().replace(SCHEME, "");
  const end = rest.includes("?") ? rest.indexOf("?") : rest.length;
  return { address: rest.slice(0, end), route: rest.slice(end) };
}

/** Both forms write the key in the same groups of five bits. The checksum is that of BIP 350. */
function checksummed(id: string): string {
  const digits = [...id.slice(4)].map((character) => BASE32.indexOf(character));
  let sum = 1;
  for (const digit of [...PREFIX_DIGITS, ...digits, 0, 0, 0, 0, 0, 0]) {
    const top = sum >> 25;
    sum = GENERATOR.reduce((all, one, bit) => ((top >> bit) & 1 ? all ^ one : all), ((sum & 0x1ffffff) << 5) ^ digit);
  }
  const checksum = [25, 20, 15, 10, 5, 0].map((shift) => ((sum ^ BECH32M) >> shift) & 31);
  return `timc1${[...digits, ...checksum].map((digit) => BECH32[digit]).join("")}`;
}
