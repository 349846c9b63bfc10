// The login form, and storing what resumes a login.

import { button, byId, element, find, input, onSubmit, setText, template, toast, watchIdle } from "../shared/dom.js";
import { attempt, describe } from "../shared/errors.js";
import { t } from "../shared/i18n.js";
import { clearHash, parameter } from "../shared/navigation.js";
import { passwordSwitch } from "../shared/password_switch.js";
import { Code, register, requestToken, TimError } from "@timcluster/client";
import { about, labelOf, providers, socketUrl, tenant } from "../shared/server.js";
import { lastingLogin, lastName, session } from "../shared/storage.js";
import { askForDisplayName } from "./display_name.js";
import { connect, savedLogin, stayLoggedIn } from "./session.js";
import { canEncrypt } from "./store_key.js";
import { recovery, signOn } from "../on_demand.js";

/** @import { Chat } from "../chat.js" */
/** @import { Account } from "@timcluster/client" */

/**
 * Only a credential or a token is stored. The password stays in memory, for a data centre that does not know the token.
 * @param {Account} account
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
  if (token !== undefined) session.set({ name, tenant, token });
  return chat;
}

/** Describes the invitation in the page's URL. The server reveals a room and its inviter only after a login. */
function invitationText() {
  if (parameter("link") ?? parameter("join")) return t`You are invited to a room. Log in to see the invitation.`;
  if (parameter("add")?.startsWith("tim:")) {
    return t`You are invited to a chat. Log in here, or paste this link into “Add a friend” on your own server.`;
  }
  return (parameter("add") ?? parameter("private")) ? t`You are invited to a chat. Log in to see the invitation.` : "";
}

/**
 * Puts the providers' buttons in the place of the password fields.
 * @param {HTMLElement} form
 * @param {HTMLElement} error
 */
function offerSignOn(form, error) {
  const buttons = providers.map((provider) => {
    const begin = () => {
      setText(error, "");
      const attempt = { provider: provider.id, stays: input("stay").checked };
      signOn()
        .then(({ leaveForProvider }) => leaveForProvider(attempt))
        .catch((cause) => setText(error, describe(cause)));
    };
    return button(t`Log in with ${labelOf(provider)}`, begin, { className: "sign-on primary" });
  });
  const parts = form.querySelectorAll(":is(label:not(.switch), .reveal, .buttons, #forgotten):not([hidden])");
  for (const part of parts) part.toggleAttribute("hidden", true);
  const showPassword = () => {
    for (const part of parts) part.removeAttribute("hidden");
    usePassword.remove();
    for (const each of buttons) each.classList.remove("primary");
    input("name").focus();
  };
  const usePassword = button(t`Use a password`, showPassword);
  setText(find(form, "h2", HTMLElement), t`Log in`);
  byId("resume").before(...buttons, usePassword);
  buttons[0]?.focus();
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
  password.parentElement?.after(passwordSwitch(password));
  const [code, toRegister] = [input("code"), byId("register")];
  toRegister.hidden = !(about.registration || about.invitationCode);
  const plaintext = t`Without HTTPS, this browser stores your chats unencrypted.`;
  if (!canEncrypt) error.before(element("p", { className: "hint" }, plaintext));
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
  if (providers.length > 0) offerSignOn(form, error);
  const withKey = () => attempt(recovery().then((dialogs) => dialogs.logIn(input("stay").checked, done)));
  if (about.federation) byId("resume").after(button(t`Use a recovery key`, withKey));
  onSubmit(form, async ({ submitter }) => {
    if (form.ariaBusy) return;
    form.ariaBusy = "true";
    setText(error, "");
    const account = { name: name.value.trim(), password: password.value, domain: tenant || undefined };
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
