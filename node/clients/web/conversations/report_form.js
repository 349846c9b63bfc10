// The dialog that reports a message, an account or a room to the administrators.

import { TimError } from "@timcluster/client";
import { showForm } from "../shared/form_dialog.js";
import { element, toast } from "../shared/dom.js";
import { t } from "../shared/i18n.js";

/** @import { Conversation, ReportReason } from "@timcluster/client" */

/** The server takes 2,000 bytes, and a UTF-16 unit needs at most three. */
const COMMENT_LENGTH_MAX = 666;
/** @type {Record<ReportReason, string>} */
const REASONS = {
  spam: t`Spam or fraud`,
  harassment: t`Harassment or hate`,
  violence: t`Violence or threats`,
  sexual: t`Sexual content`,
  illegal: t`Other illegal content`,
  other: t`Something else`,
};

/**
 * @param {import("../chat.js").Chat} chat
 * @param {Conversation} conversation
 * @param {{mid: number, text?: string, encrypted?: unknown}} [message] Without it, the peer or the room is reported.
 * @param {() => boolean} isCurrent Whether `mid` still names that message.
 */
export function showReport(chat, conversation, message, isCurrent = () => true) {
  const options = Object.entries(REASONS).map(([value, label]) => element("option", { value }, label));
  const reasons = element("select", { name: "reason", required: true }, element("option"), ...options);
  /** @type {import("../shared/form_dialog.js").Field[]} */
  const fields = [{ name: "comment", label: t`Comment (optional)`, optional: true, maxLength: COMMENT_LENGTH_MAX }];
  let scope = t`They get no messages with it.`;
  if (message) scope = t`They get this message, and no others.`;
  if (message?.encrypted) {
    scope = t`This message is encrypted, so they can read it only if you include its text.`;
    if (message.text) fields.push({ name: "disclose", label: t`Include the text, unencrypted`, checkbox: true });
  }
  // The author may edit or delete the message while the form is open.
  const shownText = message?.text;
  const seenText = message && (message.encrypted ? "" : (shownText ?? ""));
  const title = message ? t`Report this message` : t`Report ${chat.subject(chat.summary(conversation)).name}`;
  const content = [
    element("p", {}, t`Only the administrators see your report and who sent it.`, " ", scope),
    element("label", {}, t`Reason`, reasons),
  ];
  return showForm({ title, label: t`Send report`, fields, content, danger: true }, async (value) => {
    if (!isCurrent()) return;
    const reason = /** @type {ReportReason} */ (value("reason"));
    const disclosedText = value("disclose") ? shownText : undefined;
    try {
      await chat.messenger.report(conversation, {
        reason,
        mid: message?.mid,
        comment: value("comment"),
        disclosedText,
        seenText,
      });
    } catch (cause) {
      // Every rate limit has the same codes.
      if (!(cause instanceof TimError && cause.message.includes("reports.per_account_per_day"))) throw cause;
      throw new Error(t`You have sent too many reports today. Try again tomorrow.`, { cause });
    }
    toast(t`Your report was sent.`);
  });
}
