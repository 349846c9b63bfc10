// The panel beside a conversation: preferences, the contact's or room's actions, members and moderation.

import { confirmed, showMenu } from "./dialogs.js";
import { button, byId, copyLink, drawAvatar, element, icon, keyedList, render, setText, toast } from "./dom.js";
import { compareFingerprints, encryptChat } from "./encryption_forms.js";
import { attempt } from "./errors.js";
import { invitation } from "./navigation.js";

/** @import { Chat } from "./chat.js" */
/** @import { Action } from "./dialogs.js" */
/** @import { Forms } from "./forms.js" */
/** @import { Conversation, ConversationSummary, Member, Room } from "./sdk/index.js" */

/** @typedef {{account: string, note: string, actions: Action[], inline?: boolean}} Person */
/** @typedef {{label: string, checked: boolean, set: (checked: boolean) => Promise<unknown>}} Switch */

const MEMBERS_SHOWN_MAX = 200;
const MUTE_SECONDS = 3600;
/** Why a member of an encrypted room cannot read new messages. */
const ACCESS = {
  granted: "",
  notAdmitted: "Not admitted",
  identityChanged: "Fingerprint changed",
  noKeys: "No encryption keys",
};

export class DetailsView {
  #chat;
  #forms;
  /** @type {Conversation | undefined} */
  #conversation;
  /** @type {Room & {members: string[], banned: string[]}} */
  #room = { members: [], banned: [] };
  /** In an encrypted room. @type {Map<string, Member["access"]>} */
  #access = new Map();
  #requests = 0;
  #drawSwitches = keyedList(byId("switches"), (/** @type {Switch} */ { label }) => label, switchRow);
  #drawPeople;

  /**
   * @param {Chat} chat
   * @param {Forms} forms
   */
  constructor(chat, forms) {
    this.#chat = chat;
    this.#forms = forms;
    /** @param {string} id */
    const people = (id) =>
      keyedList(
        byId(id),
        (/** @type {Person} */ { account }) => account,
        () => personRow(chat),
      );
    this.#drawPeople = { applicants: people("applicants"), members: people("members"), banned: people("banned") };
    /** Stops following the room. */
    this.close = chat.client.on("changed", ({ conversation }) => {
      if (!conversation || conversation.room === this.#conversation?.room) void this.#fetchRoom();
    });
  }

  get isOpen() {
    return this.#conversation !== undefined;
  }

  /** @param {Conversation} [conversation] Undefined closes the panel. */
  show(conversation) {
    this.#conversation = conversation;
    this.#room = { members: [], banned: [] };
    this.#access = new Map();
    this.#fetchRoom();
  }

  draw() {
    byId("details").hidden = !this.#conversation;
    if (!this.#conversation) return;
    const summary = this.#chat.summary(this.#conversation);
    const subject = this.#chat.subject(summary);
    const { account, room } = this.#conversation;
    drawAvatar(byId("details-avatar"), subject);
    setText(byId("details-name"), subject.name);
    setText(byId("details-id"), subject.id);
    this.#drawSwitches(this.#switches(summary));
    byId("room").hidden = room === undefined;
    if (room !== undefined) this.#drawRoom(room, summary);
    const actions =
      room === undefined
        ? [...this.#encryptionActions(account ?? "", summary), ...this.#contactActions(account ?? "", summary)]
        : this.#roomActions(room, summary);
    render(byId("actions"), [subject, actions], () =>
      actions.map(({ label, run, danger }) => button(label, run, { className: danger ? "danger" : "" })),
    );
  }

  async #fetchRoom() {
    const [{ client }, room, request] = [this.#chat, this.#conversation?.room, ++this.#requests];
    if (room === undefined) return;
    try {
      const [details, members, banned] = await Promise.all([
        client.roomDetails([room]),
        client.members(room),
        client.banned(room),
      ]);
      if (request !== this.#requests) return;
      this.#room = { ...details.get(room), members, banned };
      for (const { account } of this.#chat.applicants(room)) {
        if (members.includes(account)) this.#chat.setApplicant(room, account);
      }
      this.#chat.changed();
      if (!this.#chat.summary({ room }).encrypted || (await this.#chat.keys.refresh()) !== "ready") return;
      const access = await client.encryption.members(room);
      if (request === this.#requests) this.#access = new Map(access.map(({ account, access }) => [account, access]));
      this.#chat.changed();
    } catch (error) {
      // A request that crosses leaving the room fails, which is no error.
      await client.syncConversations().catch(() => {});
      if (request === this.#requests && this.#chat.summary({ room }).key) await attempt(Promise.reject(error));
    }
  }

  /**
   * @param {string} label
   * @param {() => Promise<unknown>} change
   * @param {{question?: string, done?: string}} options With a question, the user must confirm.
   * @returns {Action}
   */
  #action(label, change, { question, done } = {}) {
    const run = async () => {
      if (question && !(await confirmed(question, label))) return;
      if ((await attempt(this.#chat.apply(change()))) && done) toast(done);
      await this.#fetchRoom();
    };
    return { label, run, danger: Boolean(question) };
  }

  /** @param {ConversationSummary} summary @returns {Switch[]} */
  #switches({ key, conversation, pinned, muted, moderator, closed, historyHidden }) {
    const [chat, { room = "" }] = [this.#chat, conversation];
    /** @param {{pinned?: boolean, muted?: boolean}} change */
    const prefer = (change) => chat.apply(chat.client.setPreferences(conversation, change));
    /** @param {{closed?: boolean, historyHidden?: boolean}} change */
    const configure = (change) => chat.apply(chat.client.configureRoom(room, change));
    /** @type {Switch[]} */
    const switches = [
      { label: "Pin to the top", checked: pinned, set: (pinned) => prefer({ pinned }) },
      { label: "Mute notifications", checked: muted, set: (muted) => prefer({ muted }) },
      { label: "Hide history from new members", checked: historyHidden, set: (on) => configure({ historyHidden: on }) },
      { label: "Close the room", checked: closed, set: (closed) => configure({ closed }) },
    ];
    return switches.slice(0, moderator ? 4 : key ? 2 : 0);
  }

  /** @param {string} account @param {ConversationSummary} summary @returns {Action[]} */
  #encryptionActions(account, summary) {
    const rename = { label: "Set a private name", run: () => attempt(this.#forms.nameContact(account)) };
    if (this.#chat.isAddress) return [rename];
    if (this.#chat.keys.isEncrypted(summary))
      return account === this.#chat.me ? [] : [this.#compareAction(account), rename];
    if (summary.contact !== "friend" && summary.contact !== "self") return [];
    return [{ label: "Encrypt this chat", run: () => attempt(encryptChat(this.#chat, { account })) }];
  }

  /** @param {string} account @returns {Action} */
  #compareAction(account) {
    const run = () => attempt(compareFingerprints(this.#chat, account).then(() => this.#fetchRoom()));
    return { label: "Compare fingerprints", run };
  }

  /** @param {string} account @param {ConversationSummary} summary @returns {Action[]} */
  #contactActions(account, { contact }) {
    const [{ client }, name] = [this.#chat, this.#chat.people.name(account)];
    const remove = () => client.removeFriend(account);
    const block = this.#action("Block", () => client.block(account), { question: `Block ${name}?` });
    if (contact === "self") return [];
    if (contact === "blocked") return [this.#action("Unblock", remove)];
    if (contact === "friend") return [this.#action("Remove friend", remove, { question: `Remove ${name}?` }), block];
    return [{ label: "Add friend", run: () => this.#forms.addFriend(account) }, block];
  }

  /** @param {string} room @param {ConversationSummary} summary @returns {Action[]} */
  #roomActions(room, { moderator, topic, encrypted }) {
    const [{ client, me, isAddress }, { founder, gtype, members }] = [this.#chat, this.#room];
    /** @type {Action[]} */
    const actions = isAddress
      ? []
      : [{ label: "Copy invitation link", run: async () => toast(await copyLink(invitation("join", room))) }];
    if (encrypted ? founder === me : moderator || gtype === 2) {
      actions.push({ label: "Add a member", run: () => this.#forms.addMember(room, () => this.#fetchRoom()) });
    }
    if (moderator) actions.push({ label: "Rename", run: () => this.#forms.renameRoom(room, topic) });
    if (founder === undefined) return actions;
    const leave = { question: "Leave this room?", done: "You have left the room." };
    const dissolve = { question: "Delete this room and its history?", done: "The room was deleted." };
    const remedy = encrypted
      ? "Remove all members first."
      : "Make another member the owner first, or remove all members.";
    const explain = () => toast(`You own this room. ${remedy}`);
    if (founder !== me) actions.push(this.#action("Leave room", () => client.leaveRoom(room), leave));
    else if (isAddress) return actions;
    else if (members.length === 1) actions.push(this.#action("Delete room", () => client.dissolveRoom(room), dissolve));
    else actions.push({ label: "Leave room…", run: explain, danger: true });
    return actions;
  }

  /** @param {string} room @param {ConversationSummary} summary */
  #drawRoom(room, { moderator, encrypted }) {
    const [chat, { members, banned, founder, managers = [] }] = [this.#chat, this.#room];
    /** @param {string} account */
    const rank = (account) => (account === founder ? 2 : managers.includes(account) ? 1 : 0);
    const shown = members.toSorted((one, other) => rank(other) - rank(one)).slice(0, MEMBERS_SHOWN_MAX);
    this.#drawPeople.members(
      shown.map((account) => {
        const actions = rank(chat.me) > rank(account) ? this.#memberActions(room, account, encrypted) : [];
        const problem = ACCESS[this.#access.get(account) ?? "granted"];
        if (problem && founder === chat.me) {
          actions.unshift(this.#action("Admit", () => chat.client.encryption.admit(room, [account])));
        }
        if (encrypted && !chat.isAddress && account !== chat.me) actions.unshift(this.#compareAction(account));
        return { account, note: problem || (["", "Manager", "Owner"][rank(account)] ?? ""), actions };
      }),
    );
    const count = shown.length < members.length ? `${shown.length} of ${members.length}` : members.length;
    setText(byId("members-title"), members.length > 0 ? `Members (${count})` : "Members");

    const applicants = chat.applicants(room).map(({ account, text }) => {
      /** @param {Promise<void>} response Another manager may have responded already, so a failure also ends the request. */
      const respond = (response) =>
        response.finally(() => chat.client.state === "online" && chat.setApplicant(room, account));
      const accept = this.#action("Accept", () => respond(chat.client.addMember(room, account)));
      const decline = this.#action("Decline", () => respond(chat.client.rejectJoin(room, account)));
      return { account, note: text, actions: [accept, decline], inline: true };
    });
    this.#drawPeople.applicants(applicants);
    byId("applicants-title").hidden = applicants.length === 0;

    const bans = (moderator ? banned.slice(0, MEMBERS_SHOWN_MAX) : []).map((account) => {
      const addBack = this.#action("Add back", () => chat.client.addMember(room, account));
      return { account, note: "", actions: [addBack], inline: true };
    });
    this.#drawPeople.banned(bans);
    byId("banned-title").hidden = bans.length === 0;
  }

  /** @param {string} room @param {string} account @param {boolean} encrypted */
  #memberActions(room, account, encrypted) {
    const [{ client, me, people }, { founder, managers = [] }] = [this.#chat, this.#room];
    const [name, isManager] = [people.name(account), managers.includes(account)];
    const toggled = isManager ? managers.filter((each) => each !== account) : [...managers, account];
    const ownersActions = [
      this.#action(isManager ? "Dismiss as manager" : "Make manager", () =>
        client.updateRoom(room, { managers: toggled }),
      ),
      this.#action("Make owner", () => client.updateRoom(room, { founder: account }), {
        question: `Make ${name} the owner? You become a manager.`,
      }),
    ];
    return [
      this.#action("Mute for 1 hour", () => client.muteMember(room, account, MUTE_SECONDS), {
        done: `${name} is muted.`,
      }),
      this.#action("Unmute", () => client.muteMember(room, account, 0), { done: `${name} can write again.` }),
      // An encrypted room cannot change its owner.
      ...(founder === me && !this.#chat.isAddress ? ownersActions.slice(0, encrypted ? 1 : 2) : []),
      this.#action("Remove", () => client.removeMember(room, account), { question: `Remove ${name} from the room?` }),
      this.#action("Ban", () => client.removeMember(room, account, { ban: true }), {
        question: `Ban ${name} from the room?`,
      }),
    ];
  }
}

/** @param {Switch} first */
function switchRow(first) {
  let current = first;
  let isPending = false;
  const box = element("input", { type: "checkbox", role: "switch" });
  box.addEventListener("change", async () => {
    isPending = true;
    await attempt(current.set(box.checked));
    isPending = false;
    box.checked = current.checked;
  });
  /** @param {Switch} next */
  function update(next) {
    current = next;
    if (!isPending) box.checked = next.checked;
  }
  return { node: element("label", { className: "switch" }, first.label, box), update };
}

/** @param {Chat} chat */
function personRow(chat) {
  const [avatar, name, detail] = [element("span"), element("strong"), element("span", { dir: "auto" })];
  const controls = element("span", { className: "buttons" });
  /** @type {Action[]} */
  let current = [];
  const more = button(icon("more"), () => showMenu(more, current), { className: "icon" });

  /** @param {Person} person */
  function update({ account, note, actions, inline }) {
    const shown = chat.people.name(account);
    current = actions;
    drawAvatar(avatar, { id: account, name: shown, online: chat.people.online.has(account) });
    setText(name, account === chat.me ? `${shown} (you)` : shown);
    name.title = account;
    setText(detail, note);
    more.ariaLabel = `Manage ${shown}`;
    render(controls, [shown, actions.length], () => {
      if (!inline) return actions.length > 0 ? [more] : [];
      return actions.map(({ label }, index) =>
        button(label, () => current[index]?.run(), { ariaLabel: `${label} ${shown}` }),
      );
    });
  }
  return { node: element("li", {}, avatar, element("span", { className: "titles" }, name, detail), controls), update };
}
