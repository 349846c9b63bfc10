// The list of bots.

/** @import { View } from "./types.d.ts" */
import { accountList } from "./accounts.js";
import { action, domainFields } from "./dialogs.js";
import { card, hashOf } from "./dom.js";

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
  const list = await accountList("bots", domain);
  return [card("Bots", [create], ...list)];
}
