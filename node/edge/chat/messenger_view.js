// The logged-in page: the sidebar, the open conversation and its details.

import { keyOf, SYSTEM } from "./chat.js";
import { DetailsView } from "./details_view.js";
import { showMenu } from "./dialogs.js";
import { announce, byId, drawAvatar, keepFocus, setText, template, toast } from "./dom.js";
import { attempt } from "./errors.js";
import { forms } from "./forms.js";
import { listView } from "./list_view.js";
import { clearHash, parameter, select, selected } from "./navigation.js";
import { hasPush, subscribe } from "./push.js";
import { isNetworkId, parseAddress } from "./sdk/index.js";
import { settingsView } from "./settings_view.js";
import { streamView } from "./stream_view.js";
import { ThreadView } from "./thread_view.js";

/** @import { Chat } from "./chat.js" */
/** @import { AddressSession } from "./network.js" */
/** @import { Conversation, ConversationSummary } from "./sdk/index.js" */

const TITLE = document.title;

/** @type {(chat: Chat, summary: ConversationSummary) => string} */
function stateText(chat, { conversation: { account }, contact, members }) {
  if (account === undefined) return members === undefined ? "" : members === 1 ? "1 member" : `${members} members`;
  if (contact === "outgoing") return "friend request sent";
  if (contact === "incoming") return "wants to be your friend";
  if (contact === "none") return chat.synced ? "not a friend" : "";
  if (contact !== "friend") return "";
  const status = chat.people.online.get(account);
  return status === undefined ? "offline" : status ? `online · ${status}` : "online";
}

/**
 * Fills the view until `signal` is aborted.
 * @param {Chat} chat
 * @param {string} name The login name.
 * @param {AbortSignal} signal
 * @param {{address: AddressSession, other: () => Chat | undefined, show: (chat: Chat) => void}} [network] The user's two sessions.
 */
export function messengerView(chat, name, signal, network) {
  byId("view").replaceChildren(template("messenger"));
  const form = forms(chat, name, Boolean(network));
  const [drawList, details, showStream] = [listView(chat), new DetailsView(chat, form), streamView(chat.client)];
  /** @type {{conversation: Conversation, view: ThreadView} | undefined} */
  let open;
  settingsView(chat, name, () => network?.address.leave());
  if (hasPush(chat.client)) attempt(subscribe(chat.client));

  function navigate() {
    const [friend, key, room, conversation] = [parameter("add"), parameter("key"), parameter("join"), selected()];
    const id = friend ?? room ?? conversation?.account ?? conversation?.room;
    if (network && id && Boolean(isNetworkId(id) || parseAddress(id)) !== chat.isAddress) {
      draw();
      return void attempt(switchSession());
    }
    if (!conversation) clearHash();
    if (open && conversation && keyOf(open.conversation) === keyOf(conversation)) return;
    const previous = open;
    previous?.view.close();
    open = conversation && { conversation, view: new ThreadView(chat, conversation) };
    details.show(undefined);
    if (open) byId("conversation").append(open.view.node);
    draw();
    // Focusing the composer would open a phone's keyboard.
    const canType = matchMedia("(pointer: fine)").matches && open?.view.field.checkVisibility();
    (canType && open ? open.view.field : byId(open ? "peer" : "chats-title")).focus();
    if (friend) form.addFriend(friend, key);
    if (room) form.joinRoom(room);
  }

  async function switchSession() {
    const other = chat.isAddress ? network?.other() : await network?.address.open();
    if (!other) return clearHash();
    chat.on.change = () => other.changed();
    network?.show(other);
  }

  function draw() {
    const summary = open && chat.summary(open.conversation);
    if (summary?.conversation.room !== undefined && chat.synced && !summary.key) {
      chat.unload(summary.conversation.room);
      clearHash();
      return navigate();
    }
    byId("messenger").dataset.pane = details.isOpen ? "details" : open ? "conversation" : "list";
    byId("conversation").hidden = !open;
    byId("placeholder").hidden = Boolean(open);
    if (summary) drawHeader(chat, summary, details.isOpen);
    details.draw();
    open?.view.draw();
    drawList();
    const otherNews = network?.other()?.news ?? 0;
    setText(byId("other-chats"), `${chat.isAddress ? "Local" : "Network"} chats${otherNews ? ` (${otherNews})` : ""}`);
    const news = chat.news + otherNews;
    document.title = news > 0 ? `(${news}) ${TITLE}` : TITLE;
  }

  function toggleDetails() {
    details.show(details.isOpen ? undefined : open?.conversation);
    draw();
    byId(details.isOpen ? "details-title" : "show-details").focus();
  }

  byId("new").addEventListener("click", () =>
    showMenu(
      byId("new"),
      [
        { label: "Add a friend", run: () => form.addFriend() },
        { label: "Create a room", run: () => form.createRoom() },
        { label: "Join a room", run: () => form.joinRoom() },
        { label: "Live drawing", run: showStream },
      ].slice(0, chat.isAddress ? 2 : 4),
    ),
  );
  byId("other-chats").hidden = !network;
  if (chat.isAddress) setText(byId("chats-title"), "Network chats");
  byId("other-chats").addEventListener("click", () => {
    clearHash();
    attempt(switchSession());
  });
  byId("back").addEventListener("click", () => select());
  for (const id of ["show-details", "hide-details"]) byId(id).addEventListener("click", toggleDetails);
  byId("details").addEventListener("keydown", ({ key }) => key === "Escape" && toggleDetails());
  addEventListener("hashchange", navigate, { signal });
  addEventListener("beforeunload", (event) => chat.hasUnsent && event.preventDefault(), { signal });
  document.addEventListener("visibilitychange", () => chat.changed(), { signal });
  signal.addEventListener("abort", () => {
    open?.view.close();
    details.close();
    document.title = TITLE;
  });
  chat.on = { change: () => keepFocus(draw), notice: toast, message: announce };
  navigate();
}

/** @type {(chat: Chat, summary: ConversationSummary, hasDetails: boolean) => void} */
function drawHeader(chat, summary, hasDetails) {
  const subject = chat.subject(summary);
  drawAvatar(byId("peer-avatar"), subject);
  setText(byId("peer"), subject.name);
  setText(byId("peer-state"), stateText(chat, summary));
  const isVerified = chat.keys.identities.get(subject.id)?.trust === "verified";
  byId("lock-state").hidden = !chat.keys.isEncrypted(summary);
  setText(byId("lock-text"), isVerified ? "Verified" : "Encrypted");
  Object.assign(byId("show-details"), { hidden: subject.id === SYSTEM, ariaExpanded: String(hasDetails) });
}
