// Switches chats from the keyboard: Alt+Up and Alt+Down, and with Shift among the unread ones.

import { isComposing } from "../shared/dom.js";

function switchChat(event: KeyboardEvent): void {
  const { key, altKey, ctrlKey, metaKey, shiftKey } = event;
  if (!altKey || ctrlKey || metaKey || (key !== "ArrowUp" && key !== "ArrowDown")) return;
  if (isComposing(event) || document.querySelector("dialog:modal")) return;
  event.preventDefault();
  // The composer and the lists have their own uses for the arrows.
  event.stopPropagation();
  const links = [...document.querySelectorAll<HTMLAnchorElement>("#conversations a")];
  if (key === "ArrowUp") links.reverse();
  const open = links.findIndex(({ ariaCurrent }) => ariaCurrent);
  const others = [...links.slice(open + 1), ...links.slice(0, Math.max(open, 0))];
  const next = others.find((link) => !shiftKey || link.querySelector(".badge, .at"));
  next?.scrollIntoView({ block: "nearest" });
  next?.click();
}

export const chatShortcuts = (signal: AbortSignal) =>
  addEventListener("keydown", switchChat, { capture: true, signal });
