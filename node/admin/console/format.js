// Formats numbers, times and names.

export const MISSING = "–";

export const integer = new Intl.NumberFormat("en", { maximumFractionDigits: 0 }).format;
export const decimal = new Intl.NumberFormat("en", { maximumFractionDigits: 1 }).format;
export const percent = new Intl.NumberFormat("en", { style: "percent", maximumSignificantDigits: 3 }).format;

/** @param {number} perSecond */
export const rate = (perSecond) => (perSecond < 100 ? decimal(perSecond) : integer(perSecond));

/**
 * Turns `readyToCutOver` into `Ready to cut over`.
 * @param {string} name
 */
export const words = (name) => name.charAt(0).toUpperCase() + name.slice(1).replace(/[A-Z]/g, " $&").toLowerCase();

/** @param {number} seconds */
export function duration(seconds) {
  const minutes = Math.floor(seconds / 60);
  if (minutes === 0) return `${seconds} s`;
  return minutes < 60 ? `${minutes} min ${seconds % 60} s` : `${Math.floor(minutes / 60)} h ${minutes % 60} min`;
}

/** @param {number} bytes */
export function size(bytes) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), units.length - 1);
  return `${decimal(bytes / 1024 ** power)} ${units[power]}`;
}

/** @param {number | null | undefined} unixMillis */
export const time = (unixMillis) =>
  unixMillis ? new Date(unixMillis).toLocaleString([], { dateStyle: "medium", timeStyle: "short" }) : MISSING;
