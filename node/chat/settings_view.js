// The account dialog: invitation link, status, theme, devices and logout.

import { confirmed } from "./dialogs.js";
import { button, byId, copyLink, drawAvatar, element, find, input, onSubmit, setText } from "./dom.js";
import { describe } from "./errors.js";
import { dayLabel } from "./format.js";
import { invitation } from "./navigation.js";
import { theme } from "./storage.js";

/** @import { Chat } from "./chat.js" */

/** Without a choice, the page follows the operating system. */
export function applyTheme(choice = theme.get() ?? "") {
  document.documentElement.dataset.theme = choice;
}

/**
 * @param {Chat} chat
 * @param {string} name
 */
export function settingsView(chat, name) {
  const { client, me } = chat;
  const dialog = find(document, "#settings", HTMLDialogElement);
  const link = find(dialog, "#my-invitation", HTMLAnchorElement);
  const themes = find(dialog, "#theme", HTMLSelectElement);
  const [list, state] = [byId("devices"), byId("settings-state")];
  /** @param {unknown} error */
  const report = (error) => setText(state, describe(error));

  async function showDevices() {
    const rows = (await client.devices()).map(({ id, resource, lastLogin, current }) => {
      const detail = element("span", {}, current ? "This device" : `Last login: ${dayLabel(lastLogin)}`);
      const titles = element("span", { className: "titles" }, element("strong", { title: id }, resource || id), detail);
      const remove = () => client.removeDevice(id).then(showDevices).catch(report);
      return element(
        "li",
        {},
        titles,
        current ? "" : button("Remove", remove, { ariaLabel: `Remove ${resource || id}` }),
      );
    });
    list.replaceChildren(...rows);
  }

  for (const avatar of [byId("my-avatar"), byId("account").appendChild(element("span"))]) {
    drawAvatar(avatar, { id: me, name });
  }
  setText(byId("my-name"), name);
  setText(byId("my-address"), me);
  byId("account").addEventListener("click", () => {
    setText(state, "");
    dialog.showModal();
    showDevices().catch(report);
  });
  link.href = invitation("add", me);
  link.addEventListener("click", async (event) => {
    event.preventDefault();
    setText(state, await copyLink(link.href));
  });
  onSubmit(byId("status-form"), () => {
    const isSent = chat.people.setStatus(input("status").value.trim());
    setText(state, isSent ? "Your status is set." : "Your status is set once you are online.");
  });
  themes.value = theme.get() ?? "";
  themes.addEventListener("change", () => {
    theme.set(themes.value || undefined);
    applyTheme(themes.value);
  });
  byId("log-out").addEventListener("click", async () => {
    const question = "Some messages are not sent yet. They are lost if you log out now.";
    if (!chat.hasUnsent || (await confirmed(question, "Log out"))) client.close();
  });
}
