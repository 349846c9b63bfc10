// Formats times, sizes and message text. No DOM.

import { flatten, parse } from "../text/formatting.js";
import { t } from "./i18n.js";
import { clip, LABEL_LENGTH_MAX } from "./limits.js";

const DAY_MS = 86_400_000;
export const EXCERPT_LENGTH = 200;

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

/** @param {number} seconds */
export const duration = (seconds) => `${Math.floor(seconds / 60)}:${String(Math.floor(seconds % 60)).padStart(2, "0")}`;

/** @param {number} bytes */
export function fileSize(bytes) {
  const power = Math.min(3, Math.floor(Math.log10(Math.max(bytes, 1)) / 3));
  return `${Number((bytes / 1000 ** power).toFixed(1))} ${["B", "kB", "MB", "GB"][power]}`;
}

/** @typedef {{extend?: Record<string, string>, forwarded?: boolean}} Marked */

/** Translates a call's record once call_button.js has loaded. @type {{text?: (message: Marked) => string | undefined}} */
export const callRecords = {};

/** One line that stands for a message. @param {{text?: string, attachment?: {name?: string}, unreadable?: object} & Marked} message */
export const excerpt = ({ text, attachment, unreadable, ...marks }) =>
  callRecords.text?.(marks) ||
  flatten(parse(text?.slice(0, EXCERPT_LENGTH) ?? "")).replace(/\s+/g, " ") ||
  clip(attachment?.name ?? "", LABEL_LENGTH_MAX) ||
  (unreadable ? t`Unreadable message` : t`Message without text`);
