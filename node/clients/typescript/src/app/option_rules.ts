// Refuses invalid options of a `Messenger`. The chat page, whose options are fixed, leaves this module out.

import type { MessengerOptions } from "./options.ts";

export function checkOptions(options: MessengerOptions): void {
  // An omitted option is valid.
  const { storage, keep = "all", messagesMax = 1, pageMessages = 1, mediaCacheBytes = 0, resendWithinMs = 0 } = options;
  if (!storage?.read || !storage.write) throw new TypeError("the option storage needs the methods read and write");
  const rules = {
    'keep must be "all" or "drafts"': keep === "all" || keep === "drafts",
    "messagesMax must be at least 1": Number.isInteger(messagesMax) && messagesMax >= 1,
    "pageMessages must be from 1 to 100": Number.isInteger(pageMessages) && pageMessages >= 1 && pageMessages <= 100,
    "mediaCacheBytes and resendWithinMs must be at least 0": mediaCacheBytes >= 0 && resendWithinMs >= 0,
    'history needs keep: "drafts"': keep === "drafts" || !options.history,
    'durableEvents needs keep: "all"': keep === "all" || !options.durableEvents,
  };
  for (const [rule, holds] of Object.entries(rules)) if (!holds) throw new RangeError(rule);
}
