// The forms that start a conversation, add a member, or change a profile or room.

import { showForm, showSheet } from "../shared/dialogs.js";
import { button, copyLink, drawAvatar, element, find, setText } from "../shared/dom.js";
import { prepareDevice } from "../encryption/encryption_forms.js";
import { attempt } from "../shared/errors.js";
import { dateAndTime } from "../shared/format.js";
import { t } from "../shared/i18n.js";
import { peopleSearch } from "./directory_search.js";
import { enterRoom, foundPeople, foundRooms } from "./directory_view.js";
import { confirmLink } from "./join_link.js";
import { accountOf, UnknownName } from "./names.js";
import { invitation } from "../shared/navigation.js";
import { loaded } from "../on_demand.js";
import { NAME_CHARACTERS_MAX } from "./people.js";
import { avatarUrl } from "../media/photos.js";
import { Code, isMeantAsAddress, readAddress } from "@timcluster/client";

/** @import { Chat } from "../chat.js" */
/** @import { Field } from "../shared/dialogs.js" */

/** @typedef {ReturnType<typeof forms>} Forms */

const [HOUR, DAY] = [3600, 86_400];

/**
 * Edits a name and a picture.
 * @param {{title: string, field: Field, subject: Parameters<typeof drawAvatar>[1], isLocked?: boolean}} form
 * @param {(name: string, cover: string | undefined) => Promise<unknown>} save `cover` is undefined if it is unchanged.
 */
async function editNameAndPicture({ title, field, subject, isLocked }, save) {
  const [avatar, problem] = [element("span"), element("p", { className: "error", role: "alert" })];
  const picker = element("input", { type: "file", accept: "image/*", hidden: true });
  /** @type {Promise<string | undefined> | string | undefined} */
  let cover;
  let shown = "";
  /** @param {File} [file] */
  function show(file) {
    URL.revokeObjectURL(shown);
    shown = file ? URL.createObjectURL(file) : "";
    drawAvatar(avatar, { ...subject, picture: shown });
    setText(problem, "");
  }
  picker.addEventListener("change", () => {
    const [file] = picker.files ?? [];
    if (!file) return;
    show(file);
    cover = avatarUrl(file).catch(() => void setText(problem, t`This browser cannot read that picture.`));
  });
  const remove = button(t`Remove picture`, () => {
    [cover, picker.value] = ["", ""];
    show();
  });
  const buttons = element(
    "p",
    { className: "buttons" },
    button(t`Choose a picture`, () => picker.click()),
    remove,
  );
  drawAvatar(avatar, subject);
  const content = [element("div", { className: "profile" }, avatar, picker), buttons, problem];
  if (isLocked) content.push(element("p", { className: "hint" }, t`Your name comes from your sign-on provider.`));
  await showForm({ title, label: t`Save`, content, fields: isLocked ? [] : [field] }, async (value) =>
    save(value(field.name), await cover),
  );
  URL.revokeObjectURL(shown);
}

/** @param {Chat} chat */
export function editProfile({ client, people, me }) {
  const field = {
    name: "name",
    label: t`Display name`,
    value: people.profile(me)?.name,
    maxLength: NAME_CHARACTERS_MAX,
  };
  const isLocked = Boolean(people.profile(me)?.extend?.["tim.nameLocked"]);
  editNameAndPicture(
    { title: t`Name and picture`, field, subject: people.subject(me), isLocked },
    async (name, cover) => {
      await client.updateProfile({ nickName: isLocked ? undefined : name, cover });
      people.refresh(me);
    },
  );
}

/**
 * Shows a form whose first field also searches the people directory, if it is on. Choosing a result submits the form with
 * its ID as that field's value.
 * @param {Chat} chat
 * @param {{label: string, results: typeof foundPeople}} search
 * @param {Parameters<typeof showForm>[0]} form
 * @param {Parameters<typeof showForm>[1]} submit
 */
function showSearchForm(chat, { label, results }, form, submit) {
  const [first, ...others] = form.fields;
  if (!chat.directory?.enabled || !first || first.value) return showForm(form, submit);
  /** @type {string | undefined} */
  let chosen;
  const { node, follow } = results(chat, (id) => {
    chosen = id;
    field.form?.requestSubmit();
    chosen = undefined;
  });
  const fields = [{ ...first, label, optional: true }, ...others];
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
        const picker = contactPicker(chat, room, chat.directory?.enabled ? peopleSearch(chat) : undefined);
        return show(picker).finally(picker.close);
      }),
    );

  return {
    /** @param {string} [address] @param {string} [fingerprint] From an invitation link. A device with keys verifies the account with it. */
    addFriend(address = "", fingerprint = "") {
      const fields = [{ ...accountField, value: address }, ...(chat.isAddress ? [] : [textField])];
      const form = { title: t`Add a friend`, label: t`Send request`, fields, context: "friend" };
      showSearchForm(chat, { label: t`Name or address`, results: foundPeople }, form, async (value, show) => {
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
    joinRoom(id = "") {
      const fields = [{ name: "room", label: t`Room ID`, value: id }, textField];
      const form = { title: t`Join a room`, label: t`Join`, fields, context: "join" };
      showSearchForm(chat, { label: t`Room name or ID`, results: foundRooms }, form, (value, show) =>
        enterRoom(chat, value("room"), show, value("text")),
      );
    },
    joinByLink: (/** @type {string} */ token) => confirmLink(chat, token),
    /** @param {string} room */
    async createLink(room) {
      const lifetimes = new Map([
        [HOUR, t`1 hour`],
        [DAY, t`1 day`],
        [7 * DAY, t`7 days`],
        [30 * DAY, t`30 days`],
      ]);
      const options = [...lifetimes].map(
        ([seconds, text]) => new Option(text, String(seconds), false, seconds === DAY),
      );
      const lifetime = element("select", {}, ...options);
      const hint = element("p", {}, t`Anyone with the link joins without approval.`);
      const content = [hint, element("label", {}, t`Valid for`, lifetime)];
      await showForm({ title: t`Create an invitation link`, label: t`Create`, content, fields: [] }, async () => {
        const { token, expiresAt } = await client.createLink(room, Number(lifetime.value));
        const link = element("input", {
          value: invitation("link", token),
          readOnly: true,
          ariaLabel: t`Invitation link`,
        });
        const state = element(
          "p",
          { className: "hint", role: "status" },
          t`Valid until ${dateAndTime.format(expiresAt)}.`,
        );
        const copy = button(t`Copy`, async () => setText(state, await copyLink(link.value)));
        showSheet(t`Invitation link`, element("div", { className: "line" }, link, copy), state);
        link.select();
      });
    },
    /** @param {string} room @param {() => unknown} done */
    addMember(room, done) {
      const fields = [{ ...accountField, optional: true }];
      const form = { title: t`Add members`, label: t`Add`, fields, context: "member" };
      withPicker(room, (picker) =>
        showForm({ ...form, below: [picker.node] }, async (value) => {
          const typed = value("account") ? [await addressOf(value("account"))] : [];
          if (typed.length + picker.chosen.size === 0) throw new Error(t`Choose a friend, or enter a name or address.`);
          await picker.addTo(room, ...typed).finally(done);
        }),
      );
    },
    /** @param {string} room */
    editRoom(room) {
      const summary = chat.summary({ room });
      const field = { name: "topic", label: t`Room name`, value: summary.topic };
      editNameAndPicture(
        { title: t`Name and picture`, field, subject: chat.subject(summary) },
        async (topic, cover) => {
          await chat.apply(client.updateRoom(room, { topic, cover }));
          chat.people.refresh(room);
        },
      );
    },
  };
}
