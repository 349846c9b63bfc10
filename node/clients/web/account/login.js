// The login form, and storing what resumes a login.

import { button, byId, find, input, onSubmit, setText, template, toast, watchIdle } from "../shared/dom.js";
import { attempt, describe } from "../shared/errors.js";
import { t } from "../shared/i18n.js";
import { clearHash, parameter } from "../shared/navigation.js";
import { Code, register, requestToken, TimError } from "@timcluster/client";
import { about, socketUrl } from "../shared/server.js";
import { lastingLogin, lastName, session } from "../shared/storage.js";
import { askForDisplayName } from "./display_name.js";
import { connect } from "./session.js";
import { beginSignOn, savedGrant, tokenSource } from "./sign_on.js";

/** @import { Chat } from "../chat.js" */
/** @import { Client, ClientOptions } from "@timcluster/client" */

/** @returns {{name: string, credentials: ClientOptions["credentials"]} | undefined} */
export function savedLogin() {
  const [brief, lasting] = [session.get(), lastingLogin.get()];
  const { name = "" } = brief ?? lasting ?? {};
  const grant = savedGrant(name);
  if (grant) return { name, credentials: { token: tokenSource(name, grant) } };
  // Passwords belong to the default tenant.
  if (about.signOn?.tenant) return undefined;
  if (brief) return brief.token ? { name, credentials: { name, token: brief.token } } : undefined;
  return lasting?.credential ? { name, credentials: { credential: lasting.credential } } : undefined;
}

/** Stores a device credential. The client must have just used the password. @param {Client} client @param {string} name */
export async function stayLoggedIn(client, name) {
  const { credential } = await client.createDeviceCredential();
  lastingLogin.set({ name, credential });
}

/**
 * Only a credential or a token is stored. The password stays in memory, for a data centre that does not know the token.
 * @param {{name: string, password: string}} account
 * @param {boolean} stays
 */
async function logIn(account, stays) {
  const { name } = account;
  session.set(undefined);
  if (stays) {
    const chat = await connect(name, account, { stays });
    try {
      await stayLoggedIn(chat.client, name);
      return chat;
    } catch {
      // The server issues no device credentials.
      chat.history?.erase();
      await chat.messenger.close();
    }
  }
  const token = await requestToken(socketUrl, account).catch((error) => {
    if (error instanceof TimError && error.code === Code.Disabled) return undefined;
    throw error;
  });
  const chat = await connect(name, token === undefined ? account : { ...account, token });
  lastingLogin.set(undefined);
  if (token !== undefined) session.set({ name, token });
  return chat;
}

/** Describes the invitation in the page's URL. The server reveals a room and its inviter only after a login. */
function invitationText() {
  if (parameter("link") ?? parameter("join")) return t`You are invited to a room. Log in to see the invitation.`;
  return (parameter("add") ?? parameter("private")) ? t`You are invited to a chat. Log in to see the invitation.` : "";
}

/**
 * Puts the provider's button in the place of the password fields.
 * @param {HTMLElement} form
 * @param {HTMLElement} error
 * @param {import("../shared/server.js").SignOnSettings} settings
 */
function offerSignOn(form, error, { label, tenant }) {
  const begin = () => {
    setText(error, "");
    beginSignOn(input("stay").checked).catch((cause) => setText(error, describe(cause)));
  };
  const text = label ? t`Log in with ${label}` : t`Log in with single sign-on`;
  const signOn = button(text, begin, { id: "sign-on", className: "primary" });
  const parts = form.querySelectorAll(":is(label:not(.switch), .buttons):not([hidden])");
  for (const part of parts) part.toggleAttribute("hidden", true);
  const showPassword = () => {
    for (const part of parts) part.removeAttribute("hidden");
    usePassword.remove();
    signOn.className = "";
    input("name").focus();
  };
  const usePassword = button(t`Use a password`, showPassword, { hidden: Boolean(tenant) });
  setText(find(form, "h2", HTMLElement), t`Log in`);
  byId("resume").before(signOn, usePassword);
  signOn.focus();
}

/**
 * @param {string} problem Why the previous session ended.
 * @param {(chat: Chat, name: string) => void} done
 * @param {() => void} resume
 */
export function loginView(problem, done, resume) {
  const form = template("login");
  byId("view").replaceChildren(form);
  const [name, password, error] = [input("name"), input("password"), find(form, ".error", HTMLElement)];
  const [code, toRegister] = [input("code"), byId("register")];
  toRegister.hidden = !(about.registration || about.invitationCode);
  const invited = invitationText();
  Object.assign(byId("invited"), { hidden: !invited, textContent: invited });
  byId("code-field").hidden = !about.invitationCode;
  code.value = parameter("code") ?? "";
  if (code.value && !toRegister.hidden) {
    // Enter presses the first button.
    find(form, ".primary", HTMLElement).className = "";
    toRegister.className = "primary";
    toRegister.parentElement?.prepend(toRegister, " ");
  }
  byId("resume").hidden = !savedLogin();
  byId("resume").addEventListener("click", resume);
  name.value = lastName.get() ?? "";
  setText(error, problem);
  (name.value ? password : name).focus();
  if (about.signOn) offerSignOn(form, error, about.signOn);
  onSubmit(form, async ({ submitter }) => {
    if (form.ariaBusy) return;
    form.ariaBusy = "true";
    setText(error, "");
    const account = { name: name.value.trim(), password: password.value };
    const [isNew, stays] = [submitter?.id === "register", input("stay").checked];
    const isIdle = watchIdle();
    try {
      if (isNew) await register(socketUrl, account, code.value.trim());
      if (parameter("code") && !invited) clearHash();
      const chat = await logIn(account, stays);
      // Without a profile, others see the address instead of the name.
      if (isNew) await chat.client.updateProfile({ nickName: account.name }).catch(console.warn);
      lastName.set(account.name);
      done(chat, account.name);
      if (!isNew) attempt(askForDisplayName(chat, account.name));
      if (stays && lastingLogin.get()?.name !== account.name) toast(t`This login lasts only until you close the tab.`);
    } catch (cause) {
      setText(error, describe(cause, "login"));
      if (isIdle()) (cause instanceof TimError && /^TIM-P15[67]$/.test(cause.timCode ?? "") ? code : password).focus();
    }
    form.ariaBusy = null;
  });
}
