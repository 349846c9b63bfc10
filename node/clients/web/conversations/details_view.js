// The panel beside a conversation: preferences, the contact's or room's actions, members and moderation.

import { confirmed, showMenu } from "../shared/dialogs.js";
import {
  botMark,
  button,
  buttonList,
  byId,
  copyLink,
  drawAvatar,
  element,
  icon,
  keyedList,
  render,
  setText,
  toast,
} from "../shared/dom.js";
import { compareFingerprints, encryptChat } from "../encryption/encryption_forms.js";
import { continuationActions } from "./continuation.ts";
import { contactActions, showPerson, toButton } from "../contacts/person_card.js";
import { attempt } from "../shared/errors.js";
import { report } from "../on_demand.js";
import { t } from "../shared/i18n.js";
import { deselect, invitation, select } from "../shared/navigation.js";
import { about, mayEraseOthers } from "../shared/server.js";
import { displayAddress } from "@timcluster/client";
import { isPrivate } from "./summaries.js";

/** @import { Chat } from "../chat.js" */
/** @import { Action } from "../shared/dialogs.js" */
/** @import { Forms } from "../contacts/forms.js" */
/** @import { Conversation, ConversationSummary, Member, Room, RoomInvitation } from "@timcluster/client" */

/** @typedef {{account: string, note: string, actions: Action[], inline?: boolean}} Person */
/** @typedef {{label: string, checked: boolean, set: (checked: boolean) => Promise<unknown>}} Switch */

const MEMBERS_SHOWN_MAX = 200;
/** Sorting needs each member's profile. */
const MEMBERS_SORTED_MAX = 1000;
const MUTE_SECONDS = 3600;
/** Why a member of an encrypted room cannot read new messages. */
const ACCESS = {
  granted: "",
  notAdmitted: t`Not admitted`,
  identityChanged: t`Fingerprint changed`,
  noKeys: t`No encryption keys`,
};

const byName = new Intl.Collator(undefined, { numeric: true });

export class DetailsView {
  #chat;
  #forms;
  /** @type {Conversation | undefined} */
  #conversation;
  /** @type {Room & {members: string[], banned: string[]}} */
  #room = { members: [], banned: [] };
  /** In an encrypted room. @type {Map<string, Member["access"]>} */
  #access = new Map();
  /** @type {RoomInvitation[]} */
  #invitations = [];
  #requests = 0;
  #botMark = botMark();
  #drawSwitches = keyedList(
    byId("switches"),
    (/** @type {Switch} */ { label }) => label,
    (first) => switchRow(this.#chat, first),
  );
  #drawActions = buttonList(byId("actions"));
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
        ({ account }) => personRow(chat, account),
      );
    this.#drawPeople = {
      applicants: people("applicants"),
      invitees: people("invitees"),
      members: people("members"),
      banned: people("banned"),
    };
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
    this.#invitations = [];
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
    const isBot = account !== undefined && this.#chat.people.profile(account)?.bot;
    if (!isBot) this.#botMark.remove();
    else if (!this.#botMark.isConnected) byId("details-name").after(this.#botMark);
    byId("details-id").hidden = !this.#chat.needsIds && !isPrivate(this.#conversation);
    byId("room").hidden = room === undefined;
    if (isPrivate(this.#conversation)) {
      const { identity = "", actions = [] } = this.#chat.private?.details(this.#conversation) ?? {};
      setText(byId("details-id"), identity);
      this.#drawSwitches([]);
      return this.#drawActions(actions.map(toButton));
    }
    setText(byId("details-id"), displayAddress(subject.id));
    this.#drawSwitches(this.#switches(summary));
    if (room !== undefined) this.#drawRoom(room, summary);
    const actions =
      room === undefined
        ? [...this.#encryptionActions(account ?? "", summary), ...contactActions(this.#chat, account ?? "")]
        : this.#roomActions(room, summary);
    actions.splice(actions.findLastIndex(({ danger }) => !danger) + 1, 0, ...this.#listActions(summary));
    if (account !== this.#chat.me) actions.push(this.#reportAction(this.#conversation));
    this.#drawActions(actions.map(toButton));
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
      for (const { account } of this.#chat.applicants.of(room)) {
        if (members.includes(account)) this.#chat.applicants.set(room, account);
      }
      this.#chat.changed();
      const { founder, managers = [] } = this.#room;
      const mayList = !this.#chat.isAddress && [founder, ...managers].includes(this.#chat.me);
      const invitations = mayList ? await client.invitations(room, MEMBERS_SHOWN_MAX) : [];
      if (request === this.#requests) this.#invitations = invitations;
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
  #switches({ key, conversation, pinned, muted, moderator, closed, historyHidden, announcement }) {
    const [chat, { room = "" }] = [this.#chat, conversation];
    /** @param {{pinned?: boolean, muted?: boolean}} change */
    const prefer = (change) => chat.apply(chat.client.setPreferences(conversation, change));
    /** @param {Parameters<Chat["client"]["configureRoom"]>[1]} change */
    const configure = (change) => chat.apply(chat.client.configureRoom(room, change));
    /** @type {Switch[]} */
    const switches = [
      { label: t`Pin to the top`, checked: pinned, set: (pinned) => prefer({ pinned }) },
      { label: t`Mute notifications`, checked: muted, set: (muted) => prefer({ muted }) },
      {
        label: t`Hide history from new members`,
        checked: historyHidden,
        set: (on) => configure({ historyHidden: on }),
      },
      { label: t`Close the room`, checked: closed, set: (closed) => configure({ closed }) },
      { label: t`Only managers can write`, checked: announcement, set: (on) => configure({ announcement: on }) },
      {
        label: t`Only managers can mention everyone`,
        checked: this.#room.mentionEveryone === "leaders",
        set: (on) => configure({ mentionEveryone: on ? "leaders" : "members" }).then(() => this.#fetchRoom()),
      },
    ];
    return switches.slice(0, moderator ? (chat.isAddress ? 4 : 6) : key ? 2 : 0);
  }

  /** @param {ConversationSummary} summary @returns {Action[]} */
  #listActions({ key, conversation, preview, unread, unseenMentions = [] }) {
    const { client, messenger, isAddress } = this.#chat;
    const hide = this.#action(t`Hide chat`, () => client.hide(conversation).then(() => deselect(conversation)), {
      done: t`The chat is hidden until its next message.`,
    });
    const question = t`Clear this chat's history on all your devices? Others keep it. This cannot be undone.`;
    const clear = this.#action(t`Clear history`, () => client.clearHistory(conversation), { question });
    const markUnread = () => {
      // The thread sends its last read position when it closes, which would clear the mark.
      const mark = () => attempt(messenger.timeline(conversation).markUnread());
      addEventListener("hashchange", mark, { once: true });
      select();
    };
    const markRead = () => {
      // An unsent preview has no `mid`.
      const newest = preview?.mid || this.#chat.thread(conversation).newest;
      const end = Math.max(newest, ...unseenMentions.map(({ readMid }) => readMid));
      return attempt(messenger.timeline(conversation).markRead(end));
    };
    const marks = [
      ...(unread > 0 || unseenMentions.length > 0 ? [{ label: t`Mark as read`, run: markRead }] : []),
      ...(isAddress ? [] : [{ label: t`Mark as unread`, run: markUnread }]),
    ];
    return key ? [...marks, hide, ...(preview ? [clear] : [])] : [];
  }

  /** @param {string} account @param {ConversationSummary} summary @returns {Action[]} */
  #encryptionActions(account, summary) {
    const rename = { label: t`Set a private name`, run: () => attempt(this.#forms.nameContact(account)) };
    if (this.#chat.isAddress) return [rename];
    if (this.#chat.keys.isEncrypted(summary))
      return account === this.#chat.me ? [] : [this.#compareAction(account), rename];
    const { contact } = summary;
    const isOpen = (this.#chat.directory ?? about).nonFriendMessages && contact !== "blocked";
    if (contact !== "friend" && contact !== "self" && !isOpen) return [];
    if (this.#chat.people.isDeleted(account)) return [];
    return [{ label: t`Encrypt this chat`, run: () => attempt(encryptChat(this.#chat, { account })) }];
  }

  /** @param {Conversation} conversation @returns {Action} */
  #reportAction(conversation) {
    return { label: t`Report`, run: () => attempt(report(this.#chat, conversation)), danger: true };
  }

  /** @param {string} account @returns {Action} */
  #compareAction(account) {
    const run = () => attempt(compareFingerprints(this.#chat, account).then(() => this.#fetchRoom()));
    return { label: t`Compare fingerprints`, run };
  }

  /** @param {string} room @param {ConversationSummary} summary @returns {Action[]} */
  #roomActions(room, { moderator, encrypted }) {
    const [{ client, me, isAddress }, { founder, gtype, members }] = [this.#chat, this.#room];
    /** @type {Action[]} */
    const actions = [];
    if (moderator && !encrypted && !isAddress) {
      actions.push(
        { label: t`Create an invitation link`, run: () => this.#forms.createLink(room) },
        this.#action(t`Revoke all invitation links`, () => client.revokeLinks(room), {
          done: t`The links no longer work.`,
        }),
      );
    }
    const copy = async () => toast(await copyLink(invitation("join", room)));
    if (!isAddress) actions.push({ label: gtype === 2 ? t`Copy link` : t`Copy link for join requests`, run: copy });
    if (encrypted ? founder === me : moderator || gtype === 2) {
      actions.push({ label: t`Add a member`, run: () => this.#forms.addMember(room, () => this.#fetchRoom()) });
    }
    if (moderator) actions.push({ label: t`Name and picture`, run: () => this.#forms.editRoom(room) });
    if (founder === undefined) return actions;
    if (isAddress) actions.push(...continuationActions(this.#chat, room));
    const leave = { question: t`Leave this room?`, done: t`You have left the room.` };
    const dissolve = { question: t`Delete this room and its history?`, done: t`The room was deleted.` };
    const canHandOver = !encrypted && members.length > 1;
    const explain = () => toast(t`You own this room. ${howOwnerLeaves(canHandOver)}`);
    if (founder !== me) actions.push(this.#action(t`Leave room`, () => client.leaveRoom(room), leave));
    else if (isAddress) return actions;
    else if (members.length === 1 && mayEraseOthers)
      actions.push(this.#action(t`Delete room`, () => client.dissolveRoom(room), dissolve));
    else actions.push({ label: t`Leave room…`, run: explain, danger: true });
    return actions;
  }

  /** @param {string} room @param {ConversationSummary} summary */
  #drawRoom(room, { moderator, encrypted }) {
    const [chat, { members, banned, founder, managers = [] }] = [this.#chat, this.#room];
    /** @param {string} account */
    const rank = (account) => (account === founder ? 2 : managers.includes(account) ? 1 : 0);
    const shown = members
      .toSorted((one, other) => rank(other) - rank(one))
      .slice(0, MEMBERS_SORTED_MAX)
      .map((account) => ({ account, rank: rank(account), name: chat.people.name(account) }))
      .sort((one, other) => other.rank - one.rank || byName.compare(one.name, other.name))
      .slice(0, MEMBERS_SHOWN_MAX)
      .map(({ account }) => account);
    this.#drawPeople.members(
      shown.map((account) => {
        const actions = rank(chat.me) > rank(account) ? this.#memberActions(room, account, encrypted) : [];
        const problem = ACCESS[this.#access.get(account) ?? "granted"];
        if (problem && founder === chat.me) {
          actions.unshift(this.#action(t`Admit`, () => chat.client.encryption.admit(room, [account])));
        }
        if (encrypted && !chat.isAddress && account !== chat.me) actions.unshift(this.#compareAction(account));
        if (account !== chat.me) {
          actions.unshift({ label: t`View profile`, run: () => showPerson(chat, account) });
          actions.push(this.#reportAction({ account }));
        }
        return { account, note: problem || (["", t`Manager`, t`Owner`][rank(account)] ?? ""), actions };
      }),
    );
    const count = shown.length < members.length ? t`${shown.length} of ${members.length}` : members.length;
    setText(byId("members-title"), members.length > 0 ? t`Members (${count})` : t`Members`);

    const applicants = chat.applicants.of(room).map(({ account, text }) => {
      /** @param {Promise<void>} response Another manager may have responded already, so a failure also ends the request. */
      const respond = (response) =>
        response.finally(() => chat.client.state === "online" && chat.applicants.set(room, account));
      const accept = this.#action(t`Accept`, () => respond(chat.client.addMember(room, account)));
      const decline = this.#action(t`Decline`, () => respond(chat.client.rejectJoin(room, account)));
      return { account, note: text, actions: [accept, decline], inline: true };
    });
    this.#drawPeople.applicants(applicants);
    byId("applicants-title").hidden = applicants.length === 0;

    const invitees = this.#invitations.map(({ account, invitedBy }) => {
      const withdraw = this.#action(t`Withdraw`, () => chat.client.removeMember(room, account));
      const note = invitedBy ? t`Invited by ${chat.people.name(invitedBy)}` : "";
      return { account, note, actions: [withdraw], inline: true };
    });
    this.#drawPeople.invitees(invitees);
    byId("invitees-title").hidden = invitees.length === 0;

    const bans = (moderator ? banned.slice(0, MEMBERS_SHOWN_MAX) : []).map((account) => {
      const addBack = this.#action(t`Add back`, () => chat.client.addMember(room, account));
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
      this.#action(isManager ? t`Dismiss as manager` : t`Make manager`, () =>
        client.updateRoom(room, { managers: toggled }),
      ),
      this.#action(t`Make owner`, () => client.updateRoom(room, { founder: account }), {
        question: t`Make ${name} the owner? You become a manager.`,
      }),
    ];
    return [
      this.#action(t`Mute for 1 hour`, () => client.muteMember(room, account, MUTE_SECONDS), {
        done: t`${name} is muted.`,
      }),
      this.#action(t`Unmute`, () => client.muteMember(room, account, 0), { done: t`${name} can write again.` }),
      // An encrypted room cannot change its owner.
      ...(founder === me && !this.#chat.isAddress ? ownersActions.slice(0, encrypted ? 1 : 2) : []),
      this.#action(t`Remove`, () => client.removeMember(room, account), { question: t`Remove ${name} from the room?` }),
      this.#action(t`Ban`, () => client.removeMember(room, account, { ban: true }), {
        question: t`Ban ${name} from the room?`,
      }),
    ];
  }
}

/** @param {Chat} chat @param {Switch} first */
function switchRow(chat, first) {
  let current = first;
  let pending = 0;
  const box = element("input", { type: "checkbox", role: "switch" });
  box.addEventListener("change", async () => {
    pending++;
    await attempt(current.set(box.checked));
    pending--;
    chat.changed();
  });
  /** @param {Switch} next */
  function update(next) {
    current = next;
    if (pending === 0) box.checked = next.checked;
  }
  return { node: element("label", { className: "switch" }, first.label, box), update };
}

/** @param {Chat} chat @param {string} account */
function personRow(chat, account) {
  const name =
    account === chat.me ? element("strong") : button("", () => showPerson(chat, account), { className: "person-name" });
  const [avatar, detail] = [element("span"), element("span", { dir: "auto" })];
  const [mark, controls] = [element("span"), element("span", { className: "buttons" })];
  /** @type {Action[]} */
  let current = [];
  const more = button(icon("more"), () => showMenu(more, current), { className: "icon" });

  /** @param {Person} person */
  function update({ note, actions, inline }) {
    const shown = chat.people.name(account);
    current = actions;
    const subject = chat.people.subject(account);
    drawAvatar(avatar, { ...subject, online: chat.people.online.has(account) });
    render(mark, subject.bot, () => (subject.bot ? [botMark()] : []));
    mark.hidden = !subject.bot;
    setText(name, account === chat.me ? t`${shown} (you)` : shown);
    name.title = chat.needsIds ? displayAddress(account) : shown;
    setText(detail, [note, chat.people.handleBeside(account)].filter(Boolean).join(" · "));
    more.ariaLabel = t`Manage ${shown}`;
    render(controls, [shown, actions.length], () => {
      if (!inline) return actions.length > 0 ? [more] : [];
      return actions.map(({ label }, index) =>
        button(label, () => current[index]?.run(), { ariaLabel: `${label} ${shown}` }),
      );
    });
  }
  return {
    node: element("li", {}, avatar, element("span", { className: "titles" }, name, detail), mark, controls),
    update,
  };
}

/** @param {boolean} canHandOver */
function howOwnerLeaves(canHandOver) {
  if (!mayEraseOthers) {
    return canHandOver ? t`Make another member the owner first.` : t`Only an administrator can delete it.`;
  }
  return canHandOver ? t`Make another member the owner first, or remove all members.` : t`Remove all members first.`;
}
