// Opens the app layer for a login, with the browser's storage.

import { indexedDbStore } from "@timcluster/client";
import { Messenger, webStorage } from "@timcluster/client/app";
import { Chat } from "../chat.js";
import { toast } from "../shared/dom.js";
import { t } from "../shared/i18n.js";
import { showRewind, socketUrl } from "../shared/server.js";
import { deviceId, LoginArea, savedCall, savedWork } from "../shared/storage.js";
import { PAGE_MESSAGES } from "../thread/thread.js";
import { deviceName } from "./device_name.js";

/** @import { MessengerOptions } from "@timcluster/client/app" */

const TERMTYP_BROWSER = 2;
const EVICTABLE = t`This browser may delete your keys and private chats, for example after a week without a visit.`;

/** Returns the name of the session of an account's network address. @param {string} account */
export const addressSession = (account) => `address of ${account}`;

/**
 * Takes the connection from any other tab, and resolves once it is logged in. Nothing is stored before `keepWork`.
 * @param {string} name Identifies the user's drafts and tabs in this browser. It is not sent.
 * @param {MessengerOptions["credentials"]} credentials
 * @param {Partial<MessengerOptions> & {prepare?: (chat: Chat) => void}} [options] `prepare` runs before the login.
 * @returns {Promise<Chat>}
 */
export async function connect(name, credentials, { prepare, ...overrides } = {}) {
  const area = new LoginArea(name);
  const messenger = await Messenger.open({
    url: socketUrl,
    credentials,
    encryption: indexedDbStore(undefined, (isNew) => isNew && toast(EVICTABLE)),
    storage: webStorage(area, area.key),
    keep: "drafts",
    gaps: true,
    // Sending it unasked could be days too late.
    resendWithinMs: 0,
    tabs: name,
    pageMessages: PAGE_MESSAGES,
    listSystem: true,
    presence: true,
    ...overrides,
    device: { id: overrides.device?.id ?? deviceId(), resource: deviceName(), termtyp: TERMTYP_BROWSER },
  });
  const chat = new Chat(messenger, area);
  chat.client.on("rewind", showRewind);
  prepare?.(chat);
  await chat.client.connect().catch((error) => {
    if (chat.ended !== "otherAccount") throw error;
  });
  if (chat.ended !== "otherAccount") return chat;
  // The name has passed to another account, which must not see these drafts.
  area.erase();
  return connect(name, credentials, { prepare, ...overrides });
}

/** Stores drafts and unsent text beside the login from now on, and takes over those of version 0.4.0. @param {Chat} chat */
export async function keepWork({ messenger, client, area, people }) {
  const saved = savedWork(client.account);
  const { status = "", threads = [], rewindEpoch = 0 } = saved.get() ?? {};
  if (status) people.setStatus(status);
  area.persist();
  const queued = threads.flatMap(({ conversation, draft, unsent }) => {
    const timeline = messenger.timeline(conversation);
    if (!timeline.getSnapshot().draft) timeline.setDraft(draft);
    return unsent.map(({ id, text, mentions, replyTo, note }) => {
      const content = { text, mentions, replyTo: rewindEpoch === client.rewindEpoch ? replyTo : undefined };
      return timeline.send(content, { id, held: note ?? true });
    });
  });
  await Promise.all(queued);
  saved.set(status ? { status } : undefined);
}

/** Deletes the drafts, unsent text and status. @param {Chat} chat */
export function eraseWork({ area, me }) {
  area.erase();
  savedWork(me).set(undefined);
  savedCall(me).set(undefined);
  new LoginArea(addressSession(me)).erase();
}
