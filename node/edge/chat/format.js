// Formats times, sizes and message text. No DOM.

import { t } from "./i18n.js";
import { flatten, parse } from "./markup.js";

const DAY_MS = 86_400_000;

export const clock = new Intl.DateTimeFormat(undefined, { timeStyle: "short" });
export const dateAndTime = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "short" });
const weekday = new Intl.DateTimeFormat(undefined, { weekday: "short" });
const shortDate = new Intl.DateTimeFormat(undefined, { dateStyle: "short" });
const longDate = new Intl.DateTimeFormat(undefined, { dateStyle: "long" });

/** @param {number} time */
const midnight = (time) => new Date(time).setHours(0, 0, 0, 0);

/** Counts calendar days in the local time zone. @param {number} time */
export const daysAgo = (time) => Math.round((midnight(Date.now()) - midnight(time)) / DAY_MS);

/** @param {number} time */
export const dayLabel = (time) => [t`Today`, t`Yesterday`][daysAgo(time)] ?? longDate.format(time);

/** @param {number} time */
export function listTime(time) {
  const days = daysAgo(time);
  return (days < 1 ? clock : days < 7 ? weekday : shortDate).format(time);
}

/** @param {number} bytes */
export function fileSize(bytes) {
  const power = Math.min(3, Math.floor(Math.log10(Math.max(bytes, 1)) / 3));
  return `${Number((bytes / 1000 ** power).toFixed(1))} ${["B", "kB", "MB", "GB"][power]}`;
}

/** One line that stands for a message. @param {{text?: string, attachment?: {name?: string}, unreadable?: object}} message */
export const excerpt = ({ text, attachment, unreadable }) =>
  flatten(parse(text?.slice(0, 200) ?? "")).replace(/\s+/g, " ") ||
  attachment?.name ||
  (unreadable ? t`Unreadable message` : t`Message without text`);
