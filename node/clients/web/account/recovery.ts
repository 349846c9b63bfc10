// The dialogs of recovery: saving the key with its hosts, logging in with it, and replacing a lost host.

import { displayAddress, type NetworkCluster, TimError } from "@timcluster/client";
import { addressOf } from "../../typescript/src/network.ts";
import { hostsOfKey, keyWithHosts, logInWithKey } from "../../typescript/src/recovery.ts";
import type { Chat } from "../chat.js";
import { RECOVERY_FIELD } from "../encryption/encryption_forms.js";
import { showSheet } from "../shared/dialogs.js";
import { button, element, saveFile, toast } from "../shared/dom.js";
import { showForm } from "../shared/form_dialog.js";
import { t } from "../shared/i18n.js";
import { hostName, socketUrl, tenant } from "../shared/server.js";
import { storeLogin } from "../shared/storage.js";
import { encode } from "../vendor/uqr.js";
import { deviceName } from "./device_name.js";
import { connect, thisDevice } from "./session.js";

const MODULE_PIXELS = 4;

const paragraph = (...content: (string | Node)[]) => element("p", {}, ...content);

function qrCode(text: string): HTMLElement {
  const { size, data } = encode(text, { ecc: "M", border: 4 });
  const pixels = size * MODULE_PIXELS;
  const canvas = element("canvas", { width: pixels, height: pixels, role: "img", ariaLabel: t`QR code` });
  const context = canvas.getContext("2d");
  if (!context) return canvas;
  context.scale(MODULE_PIXELS, MODULE_PIXELS);
  for (const [y, row] of data.entries()) {
    for (const [x, isDark] of row.entries()) {
      context.fillStyle = isDark ? "#000" : "#fff";
      context.fillRect(x, y, 1, 1);
    }
  }
  return canvas;
}

/** Returns the ways to keep a key with its hosts: a file and a QR code. `own` is this server's ID. */
export function keyCopies(key: string, hosts: NetworkCluster[], own: string): Node[] {
  const named = hosts.map((host) => (host.id === own ? { clientUrl: socketUrl, ...host } : host));
  const text = keyWithHosts(key, named);
  const names = named.map(hostName).join(", ");
  return [
    paragraph(t`The file and the QR code also name your hosts, where the key logs you in: ${names}`),
    button(t`Download`, () => saveFile(new Blob([`${text}\n`]), "timcluster.recovery")),
    element("details", {}, element("summary", {}, t`QR code`), qrCode(text)),
  ];
}

/** The browser does not store the key, so the user enters it. */
export async function saveKey({ client, me }: Chat): Promise<void> {
  const title = t`Save your key with your hosts`;
  const content = [paragraph(t`Do this whenever your hosts change, so that you know where to go if one is lost.`)];
  let copies: Node[] = [];
  await showForm({ title, label: t`Continue`, content, fields: [RECOVERY_FIELD] }, async (value) => {
    if ((await addressOf(value("key"))) !== me) throw new Error(t`This is not the recovery key of your address.`);
    const { hosts, cluster } = await client.network.status();
    copies = keyCopies(value("key"), hosts, cluster.id);
  }).then((isSubmitted) => isSubmitted && showSheet(title, ...copies));
}

/** A page may request only its own server, so it links to the other hosts. */
function otherHosts(savedKey: string): Node[] {
  const urls = hostsOfKey(savedKey).filter((url) => url !== socketUrl && URL.canParse(url));
  const links = urls.map((clientUrl) => {
    const { href } = new URL("chat#login", clientUrl.replace(/^ws/, "http"));
    return paragraph(element("a", { href, rel: "noreferrer" }, hostName({ clientUrl })));
  });
  return links.length > 0 ? [paragraph(t`Your key names these hosts. Log in at one of them:`), ...links] : [];
}

/** Logs in as the address, without a local account. */
export function logIn(stays: boolean, done: (chat: Chat, name: string) => void): Promise<boolean> {
  const text = t`Paste your saved key to open your network chats. It works at each of your hosts, without an account there.`;
  const elsewhere = element("div", { id: "other-hosts" });
  const form = { title: t`Log in with a recovery key`, label: t`Log in`, fields: [RECOVERY_FIELD], context: "login" };
  return showForm({ ...form, content: [paragraph(text)], below: [elsewhere] }, async (value) => {
    const key = value("key");
    elsewhere.replaceChildren();
    const { address, credentials } = await logInWithKey(key, { url: socketUrl, device: thisDevice() }).catch(
      (error) => {
        if (!(error instanceof TimError && error.timCode === "TIM-P125")) throw error;
        elsewhere.append(...otherHosts(key));
        throw new Error(t`This server does not host your address.`);
      },
    );
    const name = displayAddress(address);
    const chat = await connect(name, credentials, { stays });
    try {
      await chat.messenger.online();
      if ((await chat.keys.refresh()) !== "ready") {
        await chat.changeKeys(chat.client.encryption.setUpAddress(key, deviceName()));
      }
    } catch (error) {
      await chat.messenger.close();
      throw error;
    }
    storeLogin({ name, tenant, ...credentials }, stays);
    done(chat, name);
  });
}

/** Only a local account can change an address's hosts. `local` is the user's on this server, if there is one. */
export async function replaceHost(address: Chat, local?: Chat): Promise<void> {
  const title = t`Replace a lost host`;
  if (local?.client.state !== "online") {
    const { invitation = address.me } = await address.client.network.status();
    const steps = t`Register or log in on another server of the network. Choose “Join the network” there, and enter your recovery key and this invitation. That server then offers to replace the host that does not respond.`;
    showSheet(title, paragraph(steps), element("code", { id: "own-invitation" }, displayAddress(invitation)));
    return;
  }
  const { network } = local.client;
  const { hosts = [], unreachable = [] } = (await network.find(address.me)) ?? {};
  const lost = hosts.find(({ id }) => unreachable.includes(id));
  if (!lost) return void showSheet(title, paragraph(t`Both of your hosts respond.`));
  const text = t`${hostName(lost)} does not respond. Drop it for good? A partner of this server takes its place, if there is one.`;
  const form = { title, label: t`Replace it`, content: [paragraph(text)], fields: [RECOVERY_FIELD], danger: true };
  await showForm(form, async (value) => {
    await network.join(value("key"), "add", undefined, { replace: lost.id });
    // A login gets the credential for a new standby.
    address.client.disconnect();
    address.client.reconnectNow();
    toast(t`Your hosts have changed. Save your key again.`);
  });
}
