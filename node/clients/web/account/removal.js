// Recognises that a login has ended, and erases what the browser holds of a removed device or a deleted account.

import { Code, isDeviceRemoved } from "@timcluster/client";
import { signOn } from "../on_demand.js";
import { describe } from "../shared/errors.js";
import { t } from "../shared/i18n.js";
import { clearHash } from "../shared/navigation.js";
import { currentLogin, eraseStores, lastingLogin, session } from "../shared/storage.js";
import { LoginArea } from "./login_area.js";
import { stopNotifications } from "./push_subscription.js";
import { addressSession, ownerOf } from "./session.js";

/** @import { Client, TimError } from "@timcluster/client" */
/** @import { Chat } from "../chat.js" */
/** @import { Owner } from "../shared/storage.js" */

/** Also finds the address while it is not logged in. A logout erases that record. @param {string} name @param {string} account */
export async function findOwner(name, account) {
  return ownerOf(name, account, await new LoginArea(addressSession(account)).account());
}

/** @param {Client} client It is closed. @param {Owner} owner */
export async function eraseDevice(client, owner) {
  await stopNotifications(client).catch(console.warn);
  await eraseStores(owner, "removal");
}

/** Erases every store of a session whose device was removed, and its login. @param {Chat} chat @param {string} name */
export async function eraseRemoved({ client, messenger }, name) {
  for (const login of [session, lastingLogin]) if (login.get()?.name === name) login.set(undefined);
  clearHash();
  // The app layer's own erasure comes first, because its writes would create the databases again.
  await messenger.close();
  await eraseDevice(client, await findOwner(name, client.account));
}

/**
 * Resolves to a sentence for the user if the login no longer works. It erases nothing: after a new password or a restore,
 * keys and private messages may exist nowhere else.
 * @param {TimError} error Why the session has ended.
 */
export async function handleRefusal(error) {
  if (isDeviceRemoved(error) || error.code === Code.Token) return describe(error, "login");
  // Any other error may be temporary, and a login elsewhere leaves the credential valid.
  const login = currentLogin();
  const isRevoked = error.kind === "loggedOut" && login?.signOn && (await (await signOn()).isRefused(login));
  return isRevoked ? t`The session has ended. Log in again.` : undefined;
}
