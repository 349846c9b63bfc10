// The forms that start a conversation or add a member.

import { showForm } from "../shared/form_dialog.js";
import { drawAvatar, element, find, setText } from "../shared/dom.js";
import { prepareDevice } from "../encryption/encryption_forms.js";
import { attempt } from "../shared/errors.js";
import { t } from "../shared/i18n.js";
import { accountOf, UnknownName } from "./names.js";
import { loaded, rareForms } from "../on_demand.js";
import { Code, isMeantAsAddress, readAddress } from "@timcluster/client";

/** @import { Chat } from "../chat.js" */

/** @typedef {ReturnType<typeof forms>} Forms */

const directory = () => loaded(import("./directory_view.js"));

/**
 * Shows a form whose first field also searches the people directory, if it is on. Choosing a result submits the form with
 * its ID as that field's value.
 * @param {Chat} chat
 * @param {Parameters<typeof showForm>[0]} form
 * @param {Parameters<typeof showForm>[1]} submit
 */
async function showSearchForm(chat, form, submit) {
  const [first, ...others] = form.fields;
  if (!chat.directory?.enabled || !first || first.value) return showForm(form, submit);
  // During an outage the form still opens, without the search.
  const { foundPeople } = (await directory().catch(() => undefined)) ?? {};
  if (!foundPeople) return showForm(form, submit);
  /** @type {string | undefined} */
  let chosen;
  const { node, follow } = foundPeople(chat, (id) => {
    chosen = id;
    field.form?.requestSubmit();
    chosen = undefined;
  });
  const fields = [{ ...first, label: t`Name or address`, optional: true }, ...others];
  const closed = showForm({ ...form, fields, below: [node] }, async (value, show) => {
    const target = chosen ?? value(first.name);
    const hint = t`Choose one of the results.`;
    if (!target) throw new Error(hint);
    const mayBeName = !chosen && node.querySelector("li");
    await submit((name) => (name === first.name ? target : value(name)), show).catch((cause) => {
      const isUnknown = cause instanceof UnknownName || [Code.Invalid, Code.UnknownAccount].includes(cause.code);
      throw mayBeName && isUnknown ? new Error(hint, { cause }) : cause;
    });
  });
  const field = find(node.closest("form") ?? node, "input", HTMLInputElement);
  follow(field);
  return closed;
}

/**
 * Returns the name and picture of the account that an invitation link names. It stays hidden if the server has none.
 * @param {Chat} chat
 * @param {string} account
 */
function inviterView({ client, people, watchers }, account) {
  const [avatar, name] = [element("span"), element("strong", { dir: "auto" })];
  const node = element("div", { className: "profile", hidden: true }, avatar, name);
  function draw() {
    if (!node.isConnected) return void watchers.delete(draw);
    // The name must not vouch for another account that the user has typed.
    node.hidden = find(node.closest("form") ?? node, "input", HTMLInputElement).value !== account;
    drawAvatar(avatar, people.subject(account));
    setText(name, people.name(account));
  }
  // A link can hold any text, which would fail the shared request for other profiles.
  client.profiles([account]).then(
    (found) => {
      if (!found.has(account)) return;
      watchers.add(draw);
      node.closest("form")?.addEventListener("input", draw);
      draw();
    },
    () => {},
  );
  return node;
}

/**
 * @param {Chat} chat
 * @param {boolean} hasNetwork
 */
export function forms(chat, hasNetwork) {
  const { client } = chat;
  const addressOf = async (/** @type {string} */ text) =>
    chat.isAddress ? readAddress(text) : accountOf(client, text);
  const accountField = { name: "account", label: chat.isAddress ? t`Address` : t`Login name or address` };
  const textField = { name: "text", label: t`Message (optional)`, optional: true };
  /** @type {(room: string | undefined, show: (picker: ReturnType<typeof import("./contact_picker.js").contactPicker>) => Promise<unknown>) => void} */
  const withPicker = (room, show) =>
    attempt(
      loaded(import("./contact_picker.js")).then(({ contactPicker }) => {
        const picker = contactPicker(chat, room);
        return show(picker).finally(picker.close);
      }),
    );

  return {
    /** @param {string} [address] @param {string} [fingerprint] From an invitation link. A device with keys verifies the account with it. */
    addFriend(address = "", fingerprint = "") {
      const fields = [{ ...accountField, value: address }, ...(chat.isAddress ? [] : [textField])];
      // Another cluster shows a profile only to friends.
      const content = address && !isMeantAsAddress(address) ? [inviterView(chat, address)] : [];
      const form = { title: t`Add a friend`, label: t`Send request`, fields, content, context: "friend" };
      showSearchForm(chat, form, async (value, show) => {
        const remote = hasNetwork && isMeantAsAddress(value("account")) ? readAddress(value("account")) : undefined;
        // The address's session takes over.
        if (remote && !chat.isAddress) return location.assign(`#add=${encodeURIComponent(value("account"))}`);
        const account = remote ?? (await addressOf(value("account")));
        if (fingerprint && account === address && (await chat.keys.refresh()) === "ready") {
          await client.encryption.verify(account, fingerprint);
        }
        await chat.apply(client.addFriend(remote ? value("account") : account, value("text"))).catch((error) => {
          // They are friends already, and their chat may be hidden.
          if (error.code !== Code.Repeated) throw error;
        });
        show({ account });
      });
    },
    /** @param {string} account */
    async nameContact(account) {
      if (!(await prepareDevice(chat))) return;
      const fields = [{ name: "name", label: t`Name, which only you see`, optional: true }];
      await showForm({ title: t`Set a private name`, label: t`Save`, fields }, async (value) => {
        await client.encryption.setName(account, value("name"));
        await chat.people.loadPrivateNames();
      });
    },
    createRoom() {
      const fields = [
        { name: "topic", label: t`Room name` },
        {
          name: "open",
          label: chat.directory?.enabled ? t`Anyone can find and join it` : t`Anyone with its ID can join`,
          checkbox: true,
        },
        { name: "encrypted", label: t`End-to-end encrypted`, checkbox: true },
      ].slice(0, chat.isAddress ? 1 : 3);
      /** Kept if a later step fails, so that a retry creates no second room. @type {string | undefined} */
      let room;
      withPicker(undefined, (picker) =>
        showForm({ title: t`Create a room`, label: t`Create`, fields, below: [picker.node] }, async (value, show) => {
          const [open, encrypted] = [value("open") !== "", value("encrypted") !== "" || chat.isAddress];
          if (open && encrypted) throw new Error(t`An encrypted room is private: only you can add members.`);
          if (encrypted && !(await prepareDevice(chat)))
            throw new Error(t`An encrypted room needs keys on this device.`);
          room ??= await chat.apply(client.createRoom(value("topic"), { open }));
          if (encrypted && !chat.summary({ room }).encrypted) await chat.encrypt({ room });
          await picker.addTo(room);
          show({ room });
        }),
      );
    },
    /** @param {string} [id] From a link. @param {number} [mid] The message to show afterwards. */
    async joinRoom(id, mid) {
      const fields = [...(id ? [] : [{ name: "room", label: t`Room ID` }]), textField];
      const note = element("p", { dir: "auto" });
      // The server shows a room's name only to those who may see it.
      const draw = () => {
        const name = chat.people.room(id ?? "")?.name;
        setText(note, name ? t`This link leads to the room “${name}”.` : t`This link leads to a room.`);
      };
      chat.watchers.add(draw);
      draw();
      const form = { title: t`Join a room`, label: t`Join`, fields, content: id ? [note] : [], context: "join" };
      await showForm(form, async (value, show) =>
        (await directory()).enterRoom(chat, id ?? value("room"), (room) => show(room, mid), value("text")),
      );
      chat.watchers.delete(draw);
    },
    showDirectory: (text = "") => attempt(directory().then(({ showDirectory }) => showDirectory(chat, text))),
    joinByLink: (/** @type {string} */ token) =>
      loaded(import("./join_link.js")).then(({ confirmLink }) => confirmLink(chat, token)),
    createLink: (/** @type {string} */ room) => attempt(rareForms().then(({ createLink }) => createLink(chat, room))),
    /** @param {string} room @param {() => unknown} done */
    addMember(room, done) {
      const form = { title: t`Add members`, label: t`Add`, fields: [], context: "member" };
      withPicker(room, (picker) =>
        showForm({ ...form, below: [picker.node] }, async () => {
          const [text, hasResults] = [picker.filter.value.trim(), picker.hasResults()];
          const hint = hasResults ? t`Choose one of the results.` : t`Choose a friend, or enter a name or address.`;
          // The text is a search if it has led to a choice. Otherwise it may be a login name or an address.
          if (picker.chosen.size > 0 && (hasResults || !text)) return picker.addTo(room).finally(done);
          if (!text) throw new Error(hint);
          const account = await addressOf(text).catch((error) => {
            if (!hasResults) throw error;
            return text;
          });
          if (hasResults && account === text) throw new Error(hint);
          await picker.addTo(room, account).finally(done);
        }),
      );
    },
    editRoom: (/** @type {string} */ room) => attempt(rareForms().then(({ editRoom }) => editRoom(chat, room))),
  };
}
