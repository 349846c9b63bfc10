// What platform.ts uses where a runtime lacks a browser's globals. The chat page's bundle omits it.

const BASE64 = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/** Returns one character per byte. */
export function encodeUtf8(text: string): string {
  // With the flag `u`, this matches only lone surrogates.
  return unescape(encodeURIComponent(text.replace(/[\ud800-\udfff]/gu, "\ufffd")));
}

export function encodeBase64(bytes: Uint8Array): string {
  let text = "";
  for (let start = 0; start < bytes.length; start += 3) {
    const bits = ((bytes[start] ?? 0) << 16) | ((bytes[start + 1] ?? 0) << 8) | (bytes[start + 2] ?? 0);
    for (let i = 0; i < 4; i++) text += start + i <= bytes.length ? BASE64[(bits >> (18 - 6 * i)) & 63] : "=";
  }
  return text;
}

export function decodeBase64(text: string): Uint8Array<ArrayBuffer> {
  const digit = (index: number) => BASE64.indexOf(text.charAt(index));
  return new Uint8Array((text.replace(/=+$/, "").length * 3) >> 2).map((_, index) => {
    const first = Math.floor((index * 4) / 3);
    return ((digit(first) << 6) | digit(first + 1)) >> (4 - 2 * (index % 3));
  });
}

export function parseUrl(url: string): string {
  const [, origin, rest = ""] = /^(\w+:\/\/[^/?#\s]+)\/?(\S*)$/.exec(url) ?? [];
  if (!origin) throw new TypeError(`invalid URL: ${url}`);
  return `${origin.toLowerCase()}/${rest}`;
}

export function joinUrl(path: string, base: string): string {
  return parseUrl(base).replace(/[^/?]*(\?.*)?$/, "") + path.replace(/^\.\//, "");
}
