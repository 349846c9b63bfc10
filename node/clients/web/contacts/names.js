// Finds the account that a user means by a login name or an address.

import { t } from "../shared/i18n.js";
import { Code } from "@timcluster/client";

/** @import { Client } from "@timcluster/client" */

/** One account in a hundred thousand has a shorter address, but many short names would pass for one. */
const ADDRESS = /^[1-9A-HJ-NP-Za-km-z]{9,11}$/;

export class UnknownName extends Error {}

/**
 * An existing address wins, so that registering another account's address as a name does not impersonate it.
 * @param {Client} client
 * @param {string} text
 */
export async function accountOf(client, text) {
  const mayBeAddress = ADDRESS.test(text);
  if (mayBeAddress && (await client.profiles([text])).has(text)) return text;
  const account = await client.findAccount(text).catch((error) => {
    // This server does not look names up.
    if (error.code === Code.Disabled) return text;
    throw error;
  });
  if (account === undefined && !mayBeAddress) throw new UnknownName(t`There is no account with this name or address.`);
  return account ?? text;
}
