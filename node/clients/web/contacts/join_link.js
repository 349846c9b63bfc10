// The confirmation that an invitation link opens. Opening a link must not join by itself.

import { showSheet } from "../shared/dialogs.js";
import { showForm } from "../shared/form_dialog.js";
import { drawAvatar, element, setText } from "../shared/dom.js";
import { describe } from "../shared/errors.js";
import { t } from "../shared/i18n.js";

/** @import { Chat } from "../chat.js" */

/** @param {Chat} chat @param {string} token */
export async function confirmLink(chat, token) {
  const { client, people, watchers } = chat;
  const title = t`Join a room`;
  const preview = await client.previewLink(token).catch((error) => {
    // After a logout, the login form is in view.
    if (client.state === "closed") return;
    showSheet(title, element("p", { className: "error", role: "alert" }, describe(error, "link")));
  });
  if (!preview) return;
  const { room, name, members, inviter } = preview;
  const [avatar, invitedBy] = [element("span"), element("p")];
  drawAvatar(avatar, { id: room, name, symbol: "group" });
  // The inviter's name may arrive later.
  const draw = () => setText(invitedBy, inviter ? t`Invited by ${people.name(inviter)}` : "");
  watchers.add(draw);
  draw();
  const size = element("p", { className: "hint" }, members === 1 ? t`1 member` : t`${members} members`);
  const content = [
    element(
      "div",
      { className: "profile" },
      avatar,
      element("strong", { dir: "auto" }, name || t`Room`),
      size,
      invitedBy,
    ),
    element("p", {}, t`This link invites you to a room. Its members will see your name.`),
  ];
  await showForm({ title, label: t`Join`, content, fields: [], context: "link" }, async (_, show) =>
    show({ room: await chat.apply(client.joinByLink(token)) }),
  );
  watchers.delete(draw);
}
