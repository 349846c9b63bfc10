// Gives an account a display name after its login. Without one, others see its ID.

import { NAME_CHARACTERS_MAX } from "../contacts/people.js";
import { showForm } from "../shared/form_dialog.js";
import { element } from "../shared/dom.js";
import { t } from "../shared/i18n.js";

/** @import { Chat } from "../chat.js" */

/** @param {Chat} chat @param {string} name */
async function setDisplayName({ client, people }, name) {
  await client.updateProfile({ nickName: [...name].slice(0, NAME_CHARACTERS_MAX).join("") });
  people.refresh(client.account);
}

/**
 * Asks for a name if the account has none. The login name is only a suggestion, because it may be a phone number.
 * @param {Chat} chat
 */
export async function askForDisplayName(chat, loginName = "") {
  const { account } = chat.client;
  if (account === loginName || (await chat.client.profiles([account])).get(account)?.nickName) return;
  const fields = [
    { name: "name", label: t`Display name`, value: loginName.split("@")[0], maxLength: NAME_CHARACTERS_MAX },
  ];
  const content = [element("p", {}, t`Other users see this name. You can change it in the settings.`)];
  await showForm({ title: t`Choose your name`, label: t`Save`, content, fields }, (value) =>
    setDisplayName(chat, value("name")),
  );
}
