// The logged-in page: the sidebar, the open conversation and its details.

import { isLocal, isPrivate, keyOf, SYSTEM } from "./conversations/summaries.js";
import { contactText } from "./contacts/contact_text.js";
import { announce, byId, drawAvatar, element, find, input, keepFocus, setText, template, toast } from "./shared/dom.js";
import { attempt } from "./shared/errors.js";
import { excerpt } from "./shared/format.js";
import { t } from "./shared/i18n.js";
import { listView } from "./conversations/list_view.js";
import { clearHash, hashOf, keepTarget, parameter, select, selected } from "./shared/navigation.js";
import { loaded, panels, privateForms, search } from "./on_demand.js";
import { hasPush } from "./account/push.js";
import { isMeantAsAddress, isNetworkId } from "@timcluster/client";
import { ThreadView } from "./thread/thread_view.js";

/** @import { Chat } from "./chat.js" */
/** @import { DetailsView } from "./conversations/details_view.js" */
/** @import { AddressSession } from "./account/network.js" */
/** @import { Conversation, ConversationSummary } from "@timcluster/client" */

/** The configured name, or the translated default. */
const pageName = () => byId("page-name").textContent ?? "";

/** @type {(chat: Chat, summary: ConversationSummary) => string} */
function stateText(chat, { conversation, members }) {
  const { account } = conversation;
  if (isPrivate(conversation)) return chat.private?.stateText(conversation) ?? "";
  if (account === undefined) return members === undefined ? "" : members === 1 ? t`1 member` : t`${members} members`;
  return contactText(chat, account);
}

/**
 * Fills the view until `signal` is aborted.
 * @param {Chat} chat
 * @param {{name: string, logOut: () => unknown}} login
 * @param {AbortSignal} signal
 * @param {{address: AddressSession, other: () => Chat | undefined, show: (chat: Chat) => void}} [network] The user's two sessions.
 */
export function messengerView(chat, login, signal, network) {
  // Opening a chat of the other session builds the view again.
  const scrolled = document.getElementById("lists")?.scrollTop ?? 0;
  byId("view").replaceChildren(template("messenger"));
  const logo = find(byId("masthead"), "img", HTMLElement).cloneNode();
  byId("brand").append(logo, element("span", { className: "name" }, pageName()));
  const drawList = listView(chat, network?.other);
  /** @type {{conversation: Conversation, mid: number, view: ThreadView, wasListed?: boolean} | undefined} */
  let open;
  /** @type {DetailsView | undefined} */
  let details;
  /** @type {(() => void) | undefined} */
  let showStream;
  const ready = panels().then((all) => {
    if (signal.aborted) return undefined;
    const forms = all.forms(chat, Boolean(network));
    details = new all.DetailsView(chat, forms);
    all.callButton(chat, signal);
    all.chatShortcuts(signal);
    all.offerNotifications(chat);
    return { ...all, ...forms, showSettings: all.settingsView(chat, login, network?.address, signal) };
  });
  /** @param {(parts: NonNullable<Awaited<typeof ready>>) => unknown} use */
  const withPanels = (use) => attempt(ready.then((parts) => parts && use(parts)));
  attempt(ready);
  if (hasPush(chat.client))
    attempt(Promise.all([panels(), chat.messenger.online()]).then(([all]) => all.subscribe(chat.client)));

  function navigate() {
    const [friend, key, room, link] = [parameter("add"), parameter("key"), parameter("join"), parameter("link")];
    const [conversation, mid] = [selected(), Number(parameter("mid")?.match(/^\d{1,15}$/)?.[0])];
    const secret = parameter("private");
    const id = friend ?? room ?? link ?? secret ?? conversation?.account ?? conversation?.room;
    if (network && id && (!isLocal(id) && (isNetworkId(id) || isMeantAsAddress(id))) !== chat.isAddress) {
      draw();
      return void attempt(switchSession());
    }
    const by = parameter("by");
    if (conversation && by && by !== chat.me) {
      const isMine = conversation.account === chat.me;
      if (!isMine) toast(t`This link leads to a chat between other people.`);
      return location.replace(isMine ? hashOf({ account: by }, mid) : "#");
    }
    if (conversation && isPrivate(conversation) && !chat.private) {
      draw();
      return void attempt(chat.loadPrivate().then(() => signal.aborted || navigate()));
    }
    if (conversation) history.replaceState(null, "", hashOf(conversation));
    else clearHash();
    if (open && conversation && keyOf(open.conversation) === keyOf(conversation)) {
      if (mid && details?.isOpen) toggleDetails();
      return void (mid && open.view.jumpTo(mid));
    }
    open?.view.close();
    chat.messenger.watch(conversation);
    const onWaiting = (/** @type {number | undefined} */ target) => conversation && keepTarget(conversation, target);
    open = conversation && { conversation, mid, view: new ThreadView(chat, conversation, { mid, onWaiting }) };
    details?.show(undefined);
    if (open) byId("conversation").append(open.view.node);
    draw();
    // Focusing the composer would open a phone's keyboard.
    const canType = matchMedia("(pointer: fine)").matches && open?.view.field.checkVisibility();
    (canType && open ? open.view.field : byId(open ? "peer" : "chats-title")).focus();
    if (friend) withPanels(({ addFriend }) => addFriend(friend, key));
    if (room) withPanels(({ joinRoom }) => joinRoom(room));
    if (link) withPanels(({ joinByLink }) => joinByLink(link));
    if (secret) attempt(privateForms().then(({ acceptPrivately }) => acceptPrivately(chat, secret)));
  }

  function closeRoom() {
    if (open?.conversation.room === undefined) return;
    if (!chat.summary(open.conversation).invited) chat.discardThread(open.conversation.room);
    clearHash();
    navigate();
  }

  /** A conversation that the list omits is hidden, or it is a room that the user is not in. */
  async function lookAmongHidden() {
    const asked = open;
    if (!asked || !(await attempt(chat.loadHidden())) || open !== asked) return;
    const summary = chat.summary(asked.conversation);
    const { room } = asked.conversation;
    if (!room || summary.key || chat.hidden?.includes(summary)) return;
    closeRoom();
    if (!chat.isAddress) withPanels(({ joinRoom }) => joinRoom(room, asked.mid));
  }

  async function switchSession() {
    const other = chat.isAddress ? network?.other() : await network?.address.open();
    if (!other) return clearHash();
    chat.on.change = () => other.changed();
    network?.show(other);
  }

  function draw() {
    const summary = open && chat.summary(open.conversation);
    if (open && summary && chat.synced) {
      const isRoom = summary.conversation.account === undefined;
      if (summary.invited || (isRoom && open.wasListed && !summary.key)) return closeRoom();
      const canBeHidden = summary.contact !== "self" && !isLocal(summary.conversation.account);
      if (open.wasListed === undefined && !summary.key && canBeHidden) lookAmongHidden();
      open.wasListed = Boolean(summary.key);
    }
    byId("messenger").dataset.pane = details?.isOpen ? "details" : open ? "conversation" : "list";
    byId("conversation").hidden = !open;
    byId("placeholder").hidden = Boolean(open);
    drawAvatar(byId("account-avatar"), chat.people.subject(chat.me));
    if (summary) drawHeader(chat, summary, Boolean(details?.isOpen));
    details?.draw();
    open?.view.draw();
    drawList();
    const other = network?.other();
    const toAddress = other ? t`Switch to your address` : t`Join the network`;
    setText(byId("other-chats"), chat.isAddress ? t`Switch to your local account` : toAddress);
    const news = chat.news + (other?.news ?? 0);
    document.title = news > 0 ? `(${news}) ${pageName()}` : pageName();
  }

  function toggleDetails() {
    details?.show(details.isOpen ? undefined : open?.conversation);
    draw();
    byId(details?.isOpen ? "details-title" : "show-details").focus();
  }

  async function drawLive() {
    showStream ??= (await loaded(import("./drawing/stream_view.js"))).streamView(chat.client);
    showStream();
  }

  /** @param {string} id @param {Parameters<typeof withPanels>[0]} use */
  const onClick = (id, use) => byId(id).addEventListener("click", () => withPanels(use));
  onClick("new", (parts) => parts.showNewChatMenu(chat, parts, () => attempt(drawLive())));
  onClick("account", ({ showSettings }) => showSettings());
  onClick("show-mentions", () =>
    loaded(import("./conversations/mentions_view.ts")).then(({ showMentions }) => showMentions(chat)),
  );
  onClick("find", ({ showDirectory }) => showDirectory(input("filter").value.trim()));
  onClick("search-all", () => search(chat, undefined, input("filter").value.trim()));
  onClick("search", () => search(chat, open?.conversation));
  onClick("all-pins", ({ showPins }) => open && showPins(chat, open.conversation));
  for (const id of ["show-details", "hide-details"]) onClick(id, toggleDetails);
  byId("latest-pin").addEventListener("click", () =>
    open?.view.jumpTo(chat.thread(open.conversation).snapshot.pins[0]?.mid ?? 0),
  );
  byId("other-chats").hidden = !network;
  byId("other-chats").addEventListener("click", () => {
    clearHash();
    attempt(switchSession());
  });
  byId("back").addEventListener("click", () => select());
  byId("details").addEventListener("keydown", ({ key }) => key === "Escape" && toggleDetails());
  // The browser would open a file that is dropped beside the thread, in place of the page.
  /** @param {DragEvent} event */
  const isStrayFile = ({ dataTransfer, defaultPrevented, target }) =>
    dataTransfer?.types.includes("Files") && !defaultPrevented && !(target instanceof HTMLInputElement && target.files);
  /** @param {DragEvent} event */
  function dropped(event) {
    if (!isStrayFile(event)) return;
    event.preventDefault();
    if (!open) toast(t`Select a chat to start messaging.`);
    else if (!document.querySelector("dialog:modal")) open.view.dropped(event);
  }
  addEventListener("dragover", (event) => isStrayFile(event) && event.preventDefault(), { signal });
  addEventListener("drop", dropped, { signal });
  addEventListener("hashchange", navigate, { signal });
  document.addEventListener("visibilitychange", () => chat.changed(), { signal });
  document.addEventListener("visibilitychange", () => document.hidden || chat.findPrivate(), { signal });
  signal.addEventListener("abort", () => {
    open?.view.close();
    chat.messenger.watch();
    details?.close();
    document.title = pageName();
  });
  chat.on = { change: () => keepFocus(draw), notice: toast, message: announce };
  navigate();
  byId("lists").scrollTop = scrolled;
}

/** @type {(chat: Chat, summary: ConversationSummary, hasDetails: boolean) => void} */
function drawHeader(chat, summary, hasDetails) {
  const subject = chat.subject(summary);
  drawAvatar(byId("peer-avatar"), subject);
  setText(byId("peer"), subject.name);
  setText(byId("peer-state"), stateText(chat, summary));
  const isVerified = chat.keys.identities.get(subject.id)?.trust === "verified";
  byId("lock-state").hidden = !chat.keys.isEncrypted(summary);
  setText(byId("lock-text"), isPrivate(summary.conversation) ? t`Private` : isVerified ? t`Verified` : t`Encrypted`);
  Object.assign(byId("show-details"), { hidden: subject.id === SYSTEM, ariaExpanded: String(hasDetails) });
  byId("search").hidden = isLocal(subject.id);
  const [latest, ...others] = chat.thread(summary.conversation).snapshot.pins;
  byId("pins").hidden = !latest;
  setText(byId("pin-text"), latest ? excerpt(latest) : "");
  byId("all-pins").hidden = others.length === 0;
  setText(byId("all-pins"), t`All ${others.length + 1}`);
}
