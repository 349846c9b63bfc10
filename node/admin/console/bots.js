// The list of bots.

/** @import { View } from "./types.d.ts" */
import { accountRow, accountSearch } from "./accounts.js";
import { call } from "./api.js";
import { action, domainFields } from "./dialogs.js";
import { card, hashOf } from "./dom.js";
import { table } from "./lists.js";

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
  const list = await table(
    "There are no bots.",
    async (after) => {
      const { bots, next } = await call("GET /bots", { domain, after });
      return [bots, next];
    },
    (bot) => accountRow("bots", bot),
  );
  return [card("Bots", [create], accountSearch("bots", domain), list)];
}
