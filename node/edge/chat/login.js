// Logging in with a password, and resuming that login after a reload.

import { Chat } from "./chat.js";
import { byId, find, input, onSubmit, setText, template } from "./dom.js";
import { describe } from "./errors.js";
import { Client, Code, indexedDbStore, register, requestToken, TimError } from "./sdk/index.js";
import { about, socketUrl } from "./server.js";
import { deviceId, lastName, session } from "./storage.js";

/** @import { ClientOptions, Credentials } from "./sdk/index.js" */

const TERMTYP_BROWSER = 2;

/**
 * Returns a chat whose client is not connected yet.
 * @param {Credentials} credentials
 * @param {string} device
 * @param {Partial<ClientOptions>} [overrides]
 */
export function createChat(credentials, device = deviceId(), overrides) {
  const description = { id: device, resource: "chat page", termtyp: TERMTYP_BROWSER };
  const options = { url: socketUrl, credentials, device: description, sync: true, encryption: indexedDbStore() };
  return new Chat(new Client({ ...options, ...overrides }));
}

/**
 * Only the token is stored. The password stays in memory, for a data centre that does not know the token.
 * @param {string} name
 * @param {string} password
 * @param {boolean} isNew
 */
async function logIn(name, password, isNew) {
  if (isNew) await register(socketUrl, { name, password });
  const token = await requestToken(socketUrl, { name, password }).catch((error) => {
    if (error instanceof TimError && error.code === Code.Disabled) return undefined;
    throw error;
  });
  const chat = createChat(token === undefined ? { name, password } : { name, password, token });
  await chat.client.connect();
  // Without a profile, others see the address instead of the name.
  if (isNew) await chat.client.updateProfile({ nickName: name }).catch(console.warn);
  lastName.set(name);
  session.set(token === undefined ? undefined : { name, token });
  return chat;
}

/**
 * @param {string} problem Why the previous session ended.
 * @param {(chat: Chat, name: string) => void} done
 */
export function loginView(problem, done) {
  const form = template("login");
  byId("view").replaceChildren(form);
  const [name, password, error] = [input("name"), input("password"), find(form, ".error", HTMLElement)];
  byId("register").hidden = !about.registration;
  name.value = lastName.get() ?? "";
  setText(error, problem);
  (name.value ? password : name).focus();
  onSubmit(form, async ({ submitter }) => {
    if (form.ariaBusy) return;
    form.ariaBusy = "true";
    setText(error, "");
    const entered = name.value.trim();
    try {
      done(await logIn(entered, password.value, submitter?.id === "register"), entered);
    } catch (cause) {
      setText(error, describe(cause, "login"));
      password.focus();
    }
    form.ariaBusy = null;
  });
}
