// Offers notifications above the list, until the user has turned them on or declined.

import type { Chat } from "../chat.js";
import { button, byId, element, keepFocus } from "../shared/dom.js";
import { attempt } from "../shared/errors.js";
import { t } from "../shared/i18n.js";
import { declinedAccount, playsSound } from "../shared/storage.js";
import { hasNotifications, supportsNotifications } from "./push.js";
import { startNotifications } from "./push_subscription.js";

export const withdrawOffer = () => keepFocus(() => document.getElementById("offer")?.remove());

/** A logout turns notifications off, so the next login offers them again. */
export function offerNotifications({ client, me, isAddress }: Chat): void {
  if (!supportsNotifications || Notification.permission === "denied" || isAddress) return;
  if (hasNotifications(client) || declinedAccount.get() === me) return;
  function decline(): void {
    declinedAccount.set(me);
    withdrawOffer();
  }
  async function accept(): Promise<void> {
    withdrawOffer();
    playsSound.set(true);
    await attempt(startNotifications(client));
    if (!hasNotifications(client)) decline();
  }
  const buttons = [button(t`Turn on`, accept, { className: "primary" }), button(t`No, thanks`, decline)];
  const text = element("p", {}, t`Get a notification and a sound when a message arrives?`);
  byId("filter").before(element("div", { id: "offer" }, text, element("p", { className: "buttons" }, ...buttons)));
}
