// Names this device for the account's list of devices.

import { t } from "../shared/i18n.js";

// The first match counts: a user agent also names the products that it derives from.
const BROWSERS = {
  Edge: /Edg/,
  Opera: /OPR|OPT/,
  Samsung: /SamsungBrowser/,
  WeChat: /MicroMessenger/,
  Firefox: /Firefox|FxiOS/,
  Chrome: /Chrom|CriOS/,
  Safari: /Safari/,
};
const SYSTEMS = {
  Windows: /Windows/,
  Android: /Android/,
  iPhone: /iPhone/,
  iPad: /iPad/,
  macOS: /Macintosh/,
  ChromeOS: /CrOS/,
  Linux: /Linux/,
};

/** Returns the browser and the system, in the page's language. @param {{userAgent: string, maxTouchPoints: number}} device */
export function deviceName({ userAgent, maxTouchPoints } = navigator) {
  // An iPad claims to be a Mac.
  const agent = maxTouchPoints > 1 ? userAgent.replace(/Macintosh/, "iPad") : userAgent;
  const [browser = t`Browser`, system] = [BROWSERS, SYSTEMS].map(
    (names) => Object.entries(names).find(([, pattern]) => pattern.test(agent))?.[0],
  );
  return system ? t`${browser} on ${system}` : browser;
}
