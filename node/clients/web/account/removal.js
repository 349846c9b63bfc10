// Recognises that a login has ended, and erases what the browser holds of a deleted account.

import { Code } from "@timcluster/client";
import { describe } from "../shared/errors.js";
import { t } from "../shared/i18n.js";
import { currentLogin, deviceId, eraseStores } from "../shared/storage.js";
import { LoginArea } from "./login_area.js";
import { stopNotifications } from "./push_subscription.js";
import { addressSession, ownerOf } from "./session.js";

/** @import { Client, TimError } from "@timcluster/client" */
/** @import { Login, Owner } from "../shared/storage.js" */

const CHECK_MS = 5000;
/** The first byte of a request of command 98 in JSON. */
const JSON_EXTENSION = 0xe2;

/**
 * Resolves to whether the server refuses a login's credential. A session also ends at a login elsewhere. This check
 * opens none, so it does not end that one.
 * @param {Login} login
 */
async function isRefused({ credential }) {
  if (!credential) return false;
  const auth = { extend: { "tim.credential": credential, "tim.device": deviceId() } };
  const request = JSON.stringify({ auth, request: { id: 1, op: "conversations", limit: 1 } });
  const body = new Blob([Uint8Array.of(JSON_EXTENSION), request]);
  try {
    const response = await fetch("tim2", { method: "POST", body, signal: AbortSignal.timeout(CHECK_MS) });
    const { error } = JSON.parse((await response.text()).slice(1));
    return error?.code === Code.Token;
  } catch {
    return false;
  }
}

/** Also finds the address while it is not logged in. A logout erases that record. @param {string} name @param {string} account */
export async function findOwner(name, account) {
  return ownerOf(name, account, await new LoginArea(addressSession(account)).account());
}

/** @param {Client} client It is closed. @param {Owner} owner */
export async function eraseDevice(client, owner) {
  await stopNotifications(client).catch(console.warn);
  await eraseStores(owner, "removal");
}

/**
 * Resolves to a sentence for the user if the login no longer works. It erases nothing: the server refuses a removed device
 * like a login from before a new password or a restore, and keys and private messages may exist nowhere else.
 * @param {TimError} error Why the session has ended.
 */
export async function handleRefusal(error) {
  if (error.code === Code.Token) return describe(error, "login");
  // Any other error may be temporary, and a login elsewhere leaves the credential valid.
  const login = currentLogin();
  const isRevoked = error.kind === "loggedOut" && login?.signOn && (await isRefused(login));
  return isRevoked ? t`The session has ended. Log in again.` : undefined;
}
