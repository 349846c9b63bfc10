// The menu of the button "New chat".

import type { Chat } from "../chat.js";
import { privateForms } from "../on_demand.js";
import { showMenu } from "../shared/dialogs.js";
import { byId } from "../shared/dom.js";
import { attempt } from "../shared/errors.js";
import { t } from "../shared/i18n.js";
import { about } from "../shared/server.js";

interface Forms {
  showDirectory(): unknown;
  addFriend(): unknown;
  createRoom(): unknown;
  showHidden(chat: Chat): Promise<unknown>;
  joinRoom(): unknown;
}

export function showNewChatMenu(chat: Chat, forms: Forms, drawLive: () => unknown): void {
  const { enabled: hasDirectory, nonFriendMessages } = chat.directory ?? {};
  const { privateContacts = true, virtualRooms = true, assignedReach, federation } = about;
  const [isLocal, mayReach] = [!chat.isAddress, !assignedReach];
  // The form also takes the addresses of other clusters.
  const needsFriends = !(hasDirectory && nonFriendMessages) || federation;
  const privately = (name: "invitePrivately" | "acceptPrivately") => () =>
    attempt(privateForms().then((all) => all[name](chat)));
  const items = [
    hasDirectory && { label: t`Find people and rooms`, run: () => forms.showDirectory() },
    mayReach && needsFriends && { label: t`Add a friend`, run: () => forms.addFriend() },
    mayReach && { label: t`Create a room`, run: () => forms.createRoom() },
    { label: t`Hidden chats`, run: () => attempt(forms.showHidden(chat)) },
    isLocal && mayReach && !hasDirectory && { label: t`Join a room`, run: () => forms.joinRoom() },
    isLocal && privateContacts && { label: t`Invite a private contact`, run: privately("invitePrivately") },
    isLocal && privateContacts && { label: t`Accept a private invitation`, run: privately("acceptPrivately") },
    isLocal && virtualRooms && { label: t`Live drawing`, run: drawLive },
  ];
  showMenu(
    byId("new"),
    items.flatMap((item) => item || []),
  );
}
