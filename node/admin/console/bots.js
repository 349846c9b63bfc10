// The list of bots.

/** @import { View } from "./types.d.ts" */
import { accountRow } from "./accounts.js";
import { action, domainFields } from "./dialogs.js";
import { card, hashOf } from "./dom.js";
import { searchableList } from "./find.js";

/** @type {View} */
export async function botsView({ domain }) {
  const create = action("Create bot", "POST /bots", {
    title: "New bot",
    fields: [
      { name: "name", label: "Login name", required: true, hint: "Users find the bot by this name." },
      { name: "nickname", label: "Display name (optional)" },
      { name: "webhookUrl", label: "Webhook URL (optional)", type: "url" },
      ...domainFields(domain),
    ],
    body: (values) => values,
    secrets: ({ token, webhookSecret }) => ({ Credential: token, "Webhook secret": webhookSecret }),
    next: ({ account }) => hashOf("bots", { id: account }),
    done: "The bot is created.",
  });
  const list = await searchableList("bots", domain, (bot) => accountRow("bots", bot));
  return [card("Bots", [create], ...list)];
}
