// Subscribes to the presence of the colleagues on the screen, so that the cost does not grow with the company.

import { isNetworkId } from "@timcluster/client";
import type { Chat } from "../chat.js";
import { isLocal } from "../conversations/summaries.js";

/** The server's limit. */
const WATCHED_MAX = 100;
/** The server ends a subscription after twice this time. */
const RENEWAL_MS = 60_000;
const THROTTLE_MS = 250;
const RETRY_MS = 5000;
/** The `subStatus` that makes another client respond with its status text. */
const STATUS_REQUEST = 1;
/** The avatars beside which a status text appears. */
const WITH_STATUS = "#peer-avatar, .person .avatar";

const watching = new WeakSet<Chat>();

function isOnScreen(avatar: HTMLElement): boolean {
  const { top, bottom, width } = avatar.getBoundingClientRect();
  return width > 0 && bottom > 0 && top < innerHeight;
}

/** Friends report their presence themselves. */
function colleaguesAt(chat: Chat, selector: string): string[] {
  const avatars = [...document.querySelectorAll<HTMLElement>(selector)].filter(isOnScreen);
  const accounts = [...new Set(avatars.map(({ dataset }) => dataset.person ?? ""))];
  const isColleague = (account: string) =>
    account && !isLocal(account) && !isNetworkId(account) && chat.summary({ account }).contact !== "friend";
  // Dialogs come last in the document, and cover the rest.
  return accounts.slice(-WATCHED_MAX).filter(isColleague).sort();
}

/** Runs until the client is closed. A further call does nothing. */
export function watch(chat: Chat): void {
  if (watching.has(chat)) return;
  watching.add(chat);
  const { client, people } = chat;
  const stop = new AbortController();
  /** What this connection has last subscribed to, and whom it has last asked for a status text. */
  let [watched, asked] = ["", ""];
  let isScheduled = false;

  async function update(): Promise<void> {
    if (client.state !== "online") return;
    const accounts = colleaguesAt(chat, "[data-person]");
    if (watched !== accounts.join()) {
      watched = accounts.join();
      await client.watchPresence(accounts);
    }
    const online = colleaguesAt(chat, WITH_STATUS).filter((account) => people.online.has(account));
    if (asked !== online.join() && online.length > 0) {
      client.sendPresence({ subStatus: STATUS_REQUEST, show: 0, status: people.status }, online);
    }
    asked = online.join();
  }

  /** One request is in flight at a time, so the server applies them in order. */
  let previous = Promise.resolve();
  function schedule(): void {
    if (isScheduled) return;
    isScheduled = true;
    previous = previous.then(async () => {
      await new Promise((resolve) => setTimeout(resolve, THROTTLE_MS));
      isScheduled = false;
      await update().catch(() => void setTimeout(renew, RETRY_MS));
    });
  }

  function renew(): void {
    [watched, asked] = ["", ""];
    schedule();
  }

  const observer = new MutationObserver(schedule);
  observer.observe(document.body, { subtree: true, childList: true, attributeFilter: ["data-person", "data-pane"] });
  for (const event of ["scroll", "resize"]) addEventListener(event, schedule, { capture: true, signal: stop.signal });
  const timer = setInterval(renew, RENEWAL_MS);
  client.on("state", ({ state }) => {
    if (state === "online") renew();
    if (state !== "closed") return;
    observer.disconnect();
    stop.abort();
    clearInterval(timer);
  });
  schedule();
}
