// The parts of the page that are not needed to show the chats.

import { t } from "./shared/i18n.js";

/** A browser does not retry a failed import. @template T @param {Promise<T>} module */
export const loaded = (module) =>
  module.catch((cause) => {
    throw new Error(t`Part of the page could not be loaded. Check your connection and reload.`, { cause });
  });

/** Once they are loaded, a menu opens before the next key press. @type {typeof import("./panels.js") | undefined} */
let loadedPanels;

/** The messenger requests these in the background, so that they also work during an outage. */
export async function panels() {
  const all = await (loadedPanels ?? loaded(import("./panels.js")));
  loadedPanels = all;
  return all;
}

/** @type {typeof import("./conversations/report_form.js").showReport} */
export const report = (...subject) =>
  loaded(import("./conversations/report_form.js")).then(({ showReport }) => showReport(...subject));

/** @type {(...parameters: Parameters<typeof import("./contacts/person_card.js").showPerson>) => Promise<unknown>} */
export const openPerson = (...parameters) => panels().then(({ showPerson }) => showPerson(...parameters));

/** @type {(...parameters: Parameters<typeof import("./conversations/search_view.js").showSearch>) => Promise<void>} */
export const search = (...parameters) =>
  loaded(import("./conversations/search_view.js")).then(({ showSearch }) => showSearch(...parameters));

export const rareForms = () => loaded(import("./contacts/rare_forms.js"));

export const privateForms = () => loaded(import("./encryption/private_forms.js"));

/** @param {import("./chat.js").Chat} chat */
export const calls = (chat) => loaded(import("./calls/call_view.js")).then(({ callsOf }) => callsOf(chat));

export const recovery = () => loaded(import("./account/recovery.ts"));

export const signOn = () => loaded(import("./account/sign_on.js"));
