// Derives an account's address from its name, as a server with the default salt does. The logged-in account, whose name
// and address are both known, shows whether this server does.

const SALT = "#@*=+-<>?:|$&()%$#{]aQkLIPM79643028U'TRKF_}";
const DIGITS = "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz";
// One account in a hundred thousand has a shorter address, but one short name in 256 would pass for an address.
const ADDRESS = /^[1-9A-HJ-NP-Za-km-z]{9,11}$/;
const BITS_64 = 0xffff_ffff_ffff_ffffn;
// CRC-64/XZ, reflected.
const POLYNOMIAL_64 = 0xc96c_5795_d787_0f42n;
// CRC-8/SMBUS.
const POLYNOMIAL_8 = 0x07;
// What the check byte depends on besides the number, in place.
const CHECK_SEED = 0x10n << 40n;

/** @param {Uint8Array} bytes */
function crc64(bytes) {
  let remainder = BITS_64;
  for (const byte of bytes) {
    remainder ^= BigInt(byte);
    for (let bit = 0; bit < 8; bit += 1) remainder = (remainder >> 1n) ^ (remainder & 1n ? POLYNOMIAL_64 : 0n);
  }
  return remainder ^ BITS_64;
}

/** The number with its lowest byte replaced by the check byte of the seven others. @param {bigint} number */
function checked(number) {
  const masked = number ^ CHECK_SEED;
  let remainder = 0;
  for (let shift = 56n; shift > 0n; shift -= 8n) {
    remainder ^= Number((masked >> shift) & 0xffn);
    for (let bit = 0; bit < 8; bit += 1) remainder = (remainder << 1) ^ (remainder & 0x80 ? 0x100 | POLYNOMIAL_8 : 0);
  }
  return (number & ~0xffn) | BigInt(remainder);
}

/** @param {string} name */
export function addressOf(name) {
  let number = checked(crc64(new TextEncoder().encode(name + SALT)));
  let address = "";
  do {
    address = DIGITS[Number(number % 58n)] + address;
    number /= 58n;
  } while (number > 0n);
  return address;
}

/** @param {string} text */
function isAddress(text) {
  if (!ADDRESS.test(text)) return false;
  const number = [...text].reduce((sum, digit) => sum * 58n + BigInt(DIGITS.indexOf(digit)), 0n);
  return number <= BITS_64 && checked(number) === number;
}

/**
 * Returns a function that turns a name or address into an address, or null if this server's salt is secret. Valid
 * addresses win, so that registering another account's address as a name does not impersonate it.
 * @param {string} name The logged-in account's name.
 * @param {string} me Its address.
 * @returns {((text: string) => string) | null}
 */
export function finder(name, me) {
  if (me === name) return (text) => text;
  if (me === addressOf(name)) return (text) => (isAddress(text) ? text : addressOf(text));
  return null;
}
