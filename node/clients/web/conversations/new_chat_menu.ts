// The menu of the button "New chat".

import type { Chat } from "../chat.js";
import { privateForms } from "../on_demand.js";
import { showMenu } from "../shared/dialogs.js";
import { byId } from "../shared/dom.js";
import { attempt } from "../shared/errors.js";
import { t } from "../shared/i18n.js";

interface Forms {
  showDirectory(chat: Chat): unknown;
  addFriend(): unknown;
  createRoom(): unknown;
  showHidden(chat: Chat): Promise<unknown>;
  joinRoom(): unknown;
}

export function showNewChatMenu(chat: Chat, forms: Forms, drawLive: () => unknown): void {
  const items = [
    ...(chat.directory?.enabled ? [{ label: t`Find people and rooms`, run: () => forms.showDirectory(chat) }] : []),
    { label: t`Add a friend`, run: () => forms.addFriend() },
    { label: t`Create a room`, run: () => forms.createRoom() },
    { label: t`Hidden chats`, run: () => attempt(forms.showHidden(chat)) },
    { label: t`Join a room`, run: () => forms.joinRoom() },
    { label: t`Invite a private contact`, run: () => attempt(privateForms().then((all) => all.invitePrivately(chat))) },
    {
      label: t`Accept a private invitation`,
      run: () => attempt(privateForms().then((all) => all.acceptPrivately(chat))),
    },
    { label: t`Live drawing`, run: drawLive },
  ];
  showMenu(byId("new"), items.slice(0, chat.isAddress ? 3 : undefined));
}
