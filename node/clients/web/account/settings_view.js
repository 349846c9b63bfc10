// The account dialog: profile, invitation link, status, theme, notifications, encryption, devices, export, deletion and logout.

import { changePassword } from "./account_forms.js";
import { loaded, rareForms, recovery } from "../on_demand.js";
import { playSound } from "./alerts.js";
import { confirmed } from "../shared/dialogs.js";
import { button, byId, copyLink, drawAvatar, element, find, input, onSubmit, render, setText } from "../shared/dom.js";
import { prepareDevice, resetIdentity } from "../encryption/encryption_forms.js";
import { describe } from "../shared/errors.js";
import { clock, dayLabel } from "../shared/format.js";
import { withdrawOffer } from "./notification_offer.ts";
import { t } from "../shared/i18n.js";
import { invitation } from "../shared/navigation.js";
import { hasNotifications, supportsNotifications } from "./push.js";
import { startNotifications, stopNotifications } from "./push_subscription.js";
import { displayAddress } from "@timcluster/client";
import { about, providers } from "../shared/server.js";
import { declinedAccount, playsSound, savedSignOn, savedWork, theme } from "../shared/storage.js";

/** @import { AddressSession } from "./network.js" */
/** @import { Chat } from "../chat.js" */
/** @import { EncryptionStatus } from "@timcluster/client" */

/** @type {Record<EncryptionStatus, string>} */
const ENCRYPTION = {
  notSetUp: t`Not set up. Chats can be encrypted once both sides have set it up.`,
  needsRecoveryKey: t`Set up on another device. This one needs your recovery key.`,
  removed: t`This device was removed. It needs your recovery key again.`,
  ready: t`This device has your keys. Your fingerprint:`,
};

const dataForms = () => loaded(import("./data_forms.js"));

/**
 * Returns the function that opens the dialog.
 * @param {Chat} chat
 * @param {{name: string, logOut: () => unknown}} login
 * @param {AddressSession | undefined} address
 * @param {AbortSignal} signal
 */
export function settingsView(chat, { name, logOut }, address, signal) {
  const { client, me } = chat;
  const dialog = find(document, "#settings", HTMLDialogElement);
  const link = find(dialog, "#my-invitation", HTMLAnchorElement);
  const themes = find(dialog, "#theme", HTMLSelectElement);
  const [list, state] = [byId("devices"), byId("settings-state")];
  /** @param {unknown} error */
  const report = (error) => setText(state, describe(error));

  /** Runs an action and then shows its effect. @param {() => Promise<unknown>} action */
  const update = (action) => () => {
    setText(state, "");
    return action().then(refresh).catch(report);
  };

  /** @param {string} id */
  async function remove(id) {
    const { removeDevice } = await loaded(import("./device_removal.js"));
    const other = address?.otherThan(chat);
    const hadKeys = await removeDevice(other ? [chat, other] : [chat], id);
    const local = address?.local ?? chat;
    const reason = t`The removed device may know your password. With it, it could log in and replace your keys.`;
    if (hadKeys && !local.isAddress && !savedSignOn(name)) changePassword(local.client, name, reason);
  }

  /** @param {{id: string, resource?: string, lastLogin: number, current: boolean}} device @param {boolean} hasKeys */
  function deviceRow({ id, resource, lastLogin, current }, hasKeys) {
    // Browsers of one kind have the same name.
    const time = `${dayLabel(lastLogin)} ${clock.format(lastLogin)}`;
    const detail = (current ? t`This device` : t`Last login: ${time}`) + (hasKeys ? t` · has keys` : "");
    const titles = element("span", { className: "titles" }, element("strong", { title: id }, resource || id));
    titles.append(element("span", {}, detail));
    const run = update(() => remove(id));
    return element("li", {}, titles, current ? "" : button(t`Remove`, run, { ariaLabel: t`Remove ${resource || id}` }));
  }

  /** @param {EncryptionStatus} status */
  function showEncryption(status) {
    const { fingerprint } = chat.keys;
    const deleteKeys = async () => {
      const question = t`Delete the encryption keys from this browser? It then needs the recovery key again.`;
      if (!(await confirmed(question, t`Delete keys`))) return;
      // It has the decrypted messages.
      chat.history?.erase();
      await chat.changeKeys(client.encryption.deleteLocalKeys());
    };
    const prepare = update(() => prepareDevice(chat));
    const add = [
      button(t`Enter recovery key`, prepare),
      button(
        t`I lost my key`,
        update(() => resetIdentity(chat)),
      ),
    ];
    const ready = [
      button(t`Delete keys here`, update(deleteKeys)),
      button(
        t`Reset identity`,
        update(() => resetIdentity(chat)),
      ),
    ];
    const actions = { notSetUp: [button(t`Set up encryption`, prepare)], needsRecoveryKey: add, removed: add, ready };
    link.href = invitation("add", me, fingerprint);
    // An address is its key, so it cannot be reset.
    const buttons = actions[status].slice(0, chat.isAddress ? 1 : 2);
    setText(byId("encryption-state"), ENCRYPTION[status]);
    setText(byId("my-fingerprint"), fingerprint ?? "");
    render(byId("encryption-actions"), status, () => buttons);
  }

  async function showHosts() {
    link.href = await (await import("./network.js")).showHosts(chat, address?.local);
  }

  async function refresh() {
    const [status, devices, isPersistent] = await Promise.all([
      chat.keys.refresh(),
      client.devices(),
      navigator.storage?.persisted().catch(() => false),
    ]);
    showEncryption(status);
    byId("evictable").hidden = status !== "ready" || Boolean(isPersistent);
    if (chat.isAddress) await showHosts();
    const withKeys = status === "ready" ? await client.encryption.devices() : [];
    const other = address?.otherThan(chat);
    const ofOther = other && (await other.keys.refresh()) === "ready" ? await other.client.encryption.devices() : [];
    // A device keeps its keys when the server's list drops it.
    const unlisted = withKeys.filter(({ id }) => !devices.some((device) => device.id === id));
    const all = [
      ...devices,
      ...unlisted.map((device) => ({ ...device, resource: device.name, lastLogin: device.addedMs })),
    ];
    const holders = [...withKeys, ...ofOther].map(({ id }) => id);
    render(list, [all, holders], () => all.map((one) => deviceRow(one, holders.includes(one.id))));
  }

  function drawProfile() {
    drawAvatar(byId("my-avatar"), chat.people.subject(me));
    setText(byId("my-name"), chat.people.profile(me)?.name || name);
    byId("my-address").hidden = !chat.needsIds;
    byId("listed-setting").hidden = !chat.directory?.enabled;
    if (!input("listed").ariaBusy) input("listed").checked = !chat.directory?.unlisted;
  }

  chat.watchers.add(drawProfile);
  signal.addEventListener("abort", () => chat.watchers.delete(drawProfile));
  byId("edit-profile").addEventListener("click", () =>
    rareForms().then(({ editProfile }) => editProfile(chat), report),
  );
  byId("hosting").hidden = !chat.isAddress;
  for (const id of ["change-password", "delete-account"]) byId(id).hidden = chat.isAddress;
  if (savedSignOn(name)) byId("change-password").hidden = true;
  if (about.selfDeletion === false) byId("delete-account").hidden = true;
  byId("link-login").hidden = chat.isAddress || providers.length === 0;
  byId("link-login").addEventListener("click", () =>
    loaded(import("./link_forms.js")).then(({ offerLinks }) => offerLinks(byId("link-login"), name), report),
  );
  byId("save-key").addEventListener("click", () =>
    recovery()
      .then(({ saveKey }) => saveKey(chat))
      .catch(report),
  );
  byId("replace-host").addEventListener("click", () =>
    recovery()
      .then(({ replaceHost }) => replaceHost(chat, address?.local))
      .catch(report),
  );
  byId("leave-host").addEventListener("click", () => address?.leave());
  byId("add-standby").addEventListener("click", () => address?.addStandby().then(showHosts).catch(report));
  setText(byId("my-address"), displayAddress(me));
  link.href = invitation("add", me);
  link.addEventListener("click", async (event) => {
    event.preventDefault();
    setText(state, await copyLink(link.href));
  });
  onSubmit(byId("status-form"), () => {
    const isSent = chat.people.setStatus(input("status").value.trim());
    const { status } = chat.people;
    savedWork(me).set(status ? { status } : undefined);
    setText(state, isSent ? t`Your status is set.` : t`Your status is set once you are online.`);
  });
  const listed = input("listed");
  listed.addEventListener("click", async (event) => {
    if (listed.ariaBusy) return event.preventDefault();
    listed.ariaBusy = "true";
    try {
      chat.directory = await chat.messenger.account.setUnlisted(!listed.checked);
      const hidden = t`Searches omit you. Your friends, your rooms and administrators still see you.`;
      setText(state, chat.directory.unlisted ? hidden : t`Searches find you.`);
    } catch (error) {
      report(error);
    }
    listed.ariaBusy = null;
    chat.changed();
  });
  themes.value = theme.get() ?? "";
  themes.addEventListener("change", () => {
    theme.set(themes.value || undefined);
    document.documentElement.dataset.theme = themes.value;
  });
  input("sound").addEventListener("change", () => {
    playsSound.set(input("sound").checked || undefined);
    if (input("sound").checked) playSound();
  });
  byId("push-setting").hidden = !supportsNotifications || chat.isAddress;
  input("push").addEventListener("change", async () => {
    declinedAccount.set(input("push").checked ? undefined : me);
    withdrawOffer();
    await update(() => (input("push").checked ? startNotifications(client) : stopNotifications(client)))();
    input("push").checked = hasNotifications(client);
  });
  byId("change-password").addEventListener("click", () => changePassword(client, name));
  byId("delete-account").addEventListener("click", () =>
    dataForms().then(({ deleteAccount }) => deleteAccount(chat, name), report),
  );
  byId("export").addEventListener("click", async () => {
    if (byId("export").ariaBusy) return;
    const control = byId("export");
    control.ariaBusy = "true";
    await update(async () => (await dataForms()).exportAccount(chat, name, (text) => setText(state, text)))();
    control.ariaBusy = null;
  });
  byId("log-out").addEventListener("click", async () => {
    const question = t`Some messages are not sent yet. They are lost if you log out now.`;
    const local = address?.local ?? chat;
    if ((local.isSending || address?.chat?.isSending) && !(await confirmed(question, t`Log out`))) return;
    await stopNotifications(local.client).catch(() => {});
    logOut();
  });
  return () => {
    setText(state, "");
    input("status").value = chat.people.status;
    input("push").checked = hasNotifications(client);
    input("sound").checked = Boolean(playsSound.get());
    drawProfile();
    dialog.showModal();
    void chat.loadDirectory();
    refresh().catch(report);
  };
}
