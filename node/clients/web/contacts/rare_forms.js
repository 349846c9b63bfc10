// The forms that change a profile or a room, or create an invitation link. Each needs the server, so they load on demand.

import { showSheet } from "../shared/dialogs.js";
import { showForm } from "../shared/form_dialog.js";
import { button, copyLink, drawAvatar, element, setText } from "../shared/dom.js";
import { dateAndTime } from "../shared/format.js";
import { t } from "../shared/i18n.js";
import { invitation } from "../shared/navigation.js";
import { NAME_CHARACTERS_MAX } from "./people.js";
import { avatarUrl } from "../media/photos.js";

/** @import { Chat } from "../chat.js" */
/** @import { Field } from "../shared/form_dialog.js" */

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

/** @param {Chat} chat @param {string} room */
export function editRoom(chat, room) {
  const summary = chat.summary({ room });
  const field = { name: "topic", label: t`Room name`, value: summary.topic };
  editNameAndPicture({ title: t`Name and picture`, field, subject: chat.subject(summary) }, async (topic, cover) => {
    await chat.apply(chat.client.updateRoom(room, { topic, cover }));
    chat.people.refresh(room);
  });
}

/** @param {Chat} chat @param {string} room */
export async function createLink({ client }, room) {
  const lifetimes = new Map([
    [HOUR, t`1 hour`],
    [DAY, t`1 day`],
    [7 * DAY, t`7 days`],
    [30 * DAY, t`30 days`],
  ]);
  const options = [...lifetimes].map(([seconds, text]) => new Option(text, String(seconds), false, seconds === DAY));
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
    const state = element("p", { className: "hint", role: "status" }, t`Valid until ${dateAndTime.format(expiresAt)}.`);
    const copy = button(t`Copy`, async () => setText(state, await copyLink(link.value)));
    showSheet(t`Invitation link`, element("div", { className: "line" }, link, copy), state);
    link.select();
  });
}
