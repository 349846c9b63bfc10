// What happens between the account and others: turns frames into contacts and conversations, and wishes into frames.
//
// Events: `changed` (something to draw again), `arrived` ({address, message}: a new message of somebody else), `notice`
// ({text}: something to tell), `answered` (the ack of a request of command 41). Frames of streams are not looked at here.

import { Contacts, SYSTEM } from "./contacts.js";
import { Conversation } from "./conversation.js";
import { sentence } from "./errors.js";
import { Rooms } from "./rooms.js";
import { Business, Command, messageId } from "./wire.js";

const NodesKind = Object.freeze({ ROSTER: 1, PROFILES: 4, CHANGE_PROFILE: 6, BLOCKED: 8 });
const Kind = Object.freeze({ MESSAGE: 1, REVOKE: 2, BURN: 3, NOTICE: 4 });
const To = Object.freeze({ PERSON: 2, ROOM: 3 });
const FROM_SYSTEM = 1;
const HistoryOf = Object.freeze({ PERSON: 1, ROOM: 2 });
const Presence = Object.freeze({ ASKS: 1, ANSWERS: 2 });
const PAGE = 20;
const NANOSECONDS_PER_MILLISECOND = 1e6;

export class Chat extends EventTarget {
  #session;
  #profileName;
  #conversations = new Map();
  // Messages without an echo, by their id, in the order they were written.
  #unanswered = new Map();
  // Answers to questions for history do not say to which question; they come in its order.
  #historyAsked = [];
  #handlers;
  // The last request of friendship, and how things were before it.
  #hoped = null;
  contacts = null;
  rooms = null;
  status = "";

  /** `profileName`: published as the account's name once logged in; for accounts that were just registered. */
  constructor(session, profileName) {
    super();
    this.#session = session;
    this.#profileName = profileName;
    this.#handlers = new Map([
      [Command.ACK, (ack) => this.#ack(ack)],
      [Command.OFFLINE, (batch) => batch.messageList?.forEach((message) => this.#message(message, true))],
      [Command.OFFLINE_END, () => this.#upToDate()],
      [Command.HISTORY, (page) => this.#history(page)],
      [Command.NODES, (nodes) => this.#nodes(nodes)],
      [Command.MESSAGE, (message) => this.#message(message, false)],
      [Command.PRESENCE, (presence) => this.#presence(presence)],
    ]);
    session.addEventListener("state", ({ detail }) => detail.state === "online" && this.#loggedIn());
    session.addEventListener("refused", () => this.#tooLarge());
    session.addEventListener("frame", ({ detail: { command, value } }) => {
      this.#handlers.get(command)?.(value);
      this.#emit("changed");
    });
  }

  conversation(address) {
    let conversation = this.#conversations.get(address);
    if (!conversation) {
      conversation = new Conversation();
      this.#conversations.set(address, conversation);
    }
    return conversation;
  }

  /** The account's own address. */
  get me() {
    return this.#session.me;
  }

  /** Whether there are messages that the server has not confirmed: they are nowhere but here. */
  get isWaiting() {
    return this.#unanswered.size > 0;
  }

  // Wishes

  say(address, text) {
    const message = { id: messageId(), mine: true, text, at: Date.now(), state: "waiting", since: performance.now() };
    this.conversation(address).addUnsent(message);
    this.#unanswered.set(message.id, { address, message });
    this.#sendMessage(address, message);
    this.#emit("changed");
  }

  takeBack(address, mid) {
    this.#wish(Command.REVOKE, { ...this.#to(address), odType: Kind.REVOKE, mid });
  }

  burn(address, mid) {
    this.#wish(Command.BURN, { ...this.#to(address), odType: Kind.BURN, mid });
  }

  /** Asks to be friends, or accepts who has asked; whether the request is on its way. */
  befriend(address, text = "") {
    const { relation, request } = this.contacts.at(address);
    if (relation === "friend") {
      this.#emit("notice", { text: "You are friends already." });
      return false;
    }
    if (!this.#business(Business.ADD, { node: address, reqStr: text })) return false;
    // Only a refusal is answered, so the rest is taken for granted until then.
    this.#hoped = { address, relation, request };
    this.contacts.relate(address, relation === "asks" ? "friend" : "asked");
    this.#meet([address]);
    const friends = `You and ${this.contacts.name(address)} are friends now.`;
    this.#emit("notice", { text: relation === "asks" ? friends : "Asked. You can write to each other once they have accepted." });
    this.#emit("changed");
    return true;
  }

  /** Ends a friendship or a block, or declines a request. */
  remove(address) {
    this.#business(Business.REMOVE, { node: address });
  }

  block(address) {
    this.#business(Business.BLOCK, { node: address });
  }

  older(address) {
    const conversation = this.conversation(address);
    this.#askHistory(address, conversation.oldest);
  }

  setStatus(text) {
    this.status = text;
    return this.#wish(Command.BROADCAST_PRESENCE, { show: 0, status: text });
  }

  #wish(command, value) {
    const sent = this.#session.send(command, value);
    if (!sent) this.#emit("notice", { text: "That needs the connection; try again once it is back." });
    return sent;
  }

  #business(rtype, rest = {}) {
    return this.#wish(Command.BUSINESS, { rtype, ...rest });
  }

  #sendMessage(address, message) {
    const { id, text } = message;
    const frame = { ...this.#to(address), odType: Kind.MESSAGE, id, dataString: text };
    if (this.#session.send(Command.MESSAGE, frame)) message.state = "sent";
  }

  #to(address) {
    const node = { node: address };
    return this.rooms.has(address) ? { msType: To.ROOM, roomTid: node } : { msType: To.PERSON, toTid: node };
  }

  #emit(type, detail) {
    this.dispatchEvent(Object.assign(new Event(type), { detail }));
  }

  // After a login

  #loggedIn() {
    this.contacts ??= new Contacts(this.#session.me);
    this.rooms ??= new Rooms(this.#session.me, this.contacts, {
      ask: (command, value) => this.#session.send(command, value),
      wish: (command, value) => this.#wish(command, value),
      tell: (text) => this.#emit("notice", { text }),
      meet: (addresses) => this.#meet(addresses),
    });
    this.contacts.forgetPresence();
    this.#historyAsked = [];
    // First: a contact asks for the name once, as soon as this account sends it anything.
    if (this.#profileName) {
      const usermap = { [this.#session.me]: { nickName: this.#profileName } };
      this.#wish(Command.NODES, { ntype: NodesKind.CHANGE_PROFILE, usermap });
      this.#profileName = null;
    }
    // With the same ids: what was stored before the connection broke is not stored a second time.
    for (const { address, message } of this.#unanswered.values()) this.#sendMessage(address, message);
    this.#wish(Command.OFFLINE);
    this.#emit("changed");
  }

  #upToDate() {
    this.#business(Business.ROSTER);
    this.#business(Business.BLOCKED_LIST);
    this.rooms.list();
    this.#wish(Command.BROADCAST_PRESENCE, { subStatus: Presence.ASKS, show: 0, status: this.status });
    this.#askProfiles(this.contacts.addresses);
    // What was said on other devices while this one was away.
    for (const [address, { opened }] of this.#conversations) if (opened) this.#askHistory(address, 0);
  }

  /** So many messages before number `from`, or the newest with 0. */
  #askHistory(address, from, wanted = PAGE) {
    // What the server tells is in no history.
    if (address === SYSTEM) return;
    const rtype = this.rooms.has(address) ? HistoryOf.ROOM : HistoryOf.PERSON;
    // The page begins with the message of that number.
    const asked = { rtype, node: address, reqInt: from, reqInt2: from ? wanted + 1 : wanted };
    if (this.#wish(Command.HISTORY, asked)) this.#historyAsked.push({ address, from, wanted });
  }

  // What the server says

  #ack(ack) {
    if (ack.timType === Command.MESSAGE) return this.#messageRefused(ack);
    // The poll for members may have crossed the request to leave or end the room.
    if (ack.timType === Command.BUSINESS && ack.t === Business.MEMBERS && !this.rooms.isLooking) return;
    const answers = new Map([
      [Command.HISTORY, () => this.#historyAsked.shift()],
      [Command.BUSINESS, () => this.#businessAnswered(ack)],
      [Command.NODES, () => ack.ok && this.rooms.changed()],
      [Command.REVOKE, () => ack.ok && this.#gone(ack.n, ack.t2, Kind.REVOKE)],
      [Command.BURN, () => ack.ok && this.#gone(ack.n, ack.t2, Kind.BURN)],
    ]);
    answers.get(ack.timType)?.();
    const elsewhere = ack.timType === Command.VIRTUAL_ROOM || ack.timType === Command.STREAM;
    // What rooms refuse is said twice, the second time without saying of what.
    const isRepeated = ack.timType === Command.BUSINESS && !ack.t;
    if (!ack.ok && !elsewhere && !isRepeated) this.#emit("notice", { text: sentence(ack) });
  }

  #businessAnswered(ack) {
    const { ok, t, n } = ack;
    this.#emit("answered", ack);
    this.rooms.answered(ack);
    if (!ok && t === Business.ADD) this.#forgetHope();
    if (ok && t === Business.REMOVE) this.contacts.relate(n, "none");
    if (ok && t === Business.BLOCK) this.contacts.relate(n, "blocked");
  }

  /** The last request was refused: things are as they were before it. */
  #forgetHope() {
    const { address, relation, request } = this.#hoped ?? {};
    this.#hoped = null;
    if (!address) return;
    if (relation === "asks") this.contacts.asks(address, request);
    else this.contacts.relate(address, relation);
    // Where the refusal was "friends already".
    this.#business(Business.ROSTER);
  }

  #messageRefused(ack) {
    if (ack.ok) return;
    const { address, message } = this.#unanswered.get(ack.t2) ?? {};
    const isEarly = this.contacts.get(address)?.relation === "asked";
    const text = isEarly ? `${this.contacts.name(address)} has not accepted your request yet.` : sentence(ack);
    if (message) this.#refused(address, message, text);
    this.#emit("notice", { text });
  }

  #refused(address, message, note) {
    this.#unanswered.delete(message.id);
    this.conversation(address).refused(message, note);
  }

  /** The largest message on its way was too large: sent again, it would end the next connection as well. */
  #tooLarge() {
    const waiting = [...this.#unanswered.values()];
    const largest = Math.max(...waiting.map(({ message }) => message.text.length));
    const refused = waiting.find(({ message }) => message.text.length === largest);
    if (!refused) return;
    this.#refused(refused.address, refused.message, "it is larger than this server takes");
    this.#emit("changed");
  }

  #message(message, wasAway) {
    if (message.msType === FROM_SYSTEM) return this.#systemSaid(message);
    const from = message.fromTid?.node;
    const mine = from === this.#session.me;
    if (message.odType === Kind.NOTICE && message.roomTid) return this.rooms.notice(message);
    const isInRoom = message.msType === To.ROOM;
    const address = isInRoom ? message.roomTid?.node : mine ? message.toTid?.node : from;
    if (!address) return;
    if (isInRoom && !mine && !this.contacts.get(from)) this.#meet([from]);
    if (message.odType === Kind.MESSAGE) this.#said(address, message, mine);
    else if (message.odType === Kind.NOTICE) this.#notice(address, message, wasAway);
    else if (!message.mid) return;
    else this.#gone(address, message.mid, message.odType);
  }

  #said(address, message, mine) {
    const own = this.#unanswered.get(message.id);
    if (mine && own) {
      this.#unanswered.delete(message.id);
      own.message.took = Math.round(performance.now() - own.message.since);
      return this.conversation(address).stored(own.message, message.mid);
    }
    const told = shown(message, mine);
    if (!this.conversation(address).add(told) || mine) return;
    this.contacts.at(address);
    this.#emit("arrived", { address, message: told });
  }

  #systemSaid(message) {
    if (message.odType !== Kind.MESSAGE) return;
    this.contacts.meetSystem();
    this.conversation(SYSTEM).complete = true;
    // Where it has waited, the account itself stands as its sender.
    this.#said(SYSTEM, { ...message, fromTid: null }, false);
  }

  #gone(address, mid, kind) {
    const note = kind === Kind.BURN ? "burnt after reading" : "taken back";
    this.conversation(address).remove(mid, note);
  }

  #notice(address, { bnType, dataString }) {
    const { contacts } = this;
    if (bnType === Business.ADD) {
      const bothAsked = contacts.get(address)?.relation === "asked";
      contacts.asks(address, dataString);
      this.#askProfiles([address]);
      // Then the second request has made friends of them, and who sent it is told nothing more.
      if (bothAsked) return this.#business(Business.ROSTER);
      this.#emit("notice", { text: "Somebody asks to be your friend." });
    } else if (bnType === Business.FRIEND) {
      contacts.relate(address, "friend");
      this.#meet([address]);
      this.#emit("notice", { text: `You and ${contacts.name(address)} are friends now.` });
    } else if (bnType === Business.REMOVE || bnType === Business.BLOCK) {
      const relation = contacts.get(address)?.relation;
      if (relation === "asked") this.#emit("notice", { text: `${contacts.name(address)} has declined your request.` });
      if (["friend", "asks", "asked"].includes(relation)) contacts.relate(address, "none");
    }
  }

  #history(page) {
    const asked = this.#historyAsked.shift();
    if (!asked) return;
    const conversation = this.conversation(asked.address);
    const listed = page.messageList ?? [];
    const reachesKnown = listed.some(({ mid }) => conversation.byNumber(mid));
    for (const message of listed) {
      if (message.odType === Kind.MESSAGE) conversation.add(shown(message, message.fromTid?.node === this.#session.me));
    }
    const lowest = listed.at(-1)?.mid ?? 0;
    const older = listed.filter(({ mid }) => !asked.from || mid < asked.from).length;
    if (asked.from === 0 && !reachesKnown) conversation.startAt(lowest);
    if (older === 0) conversation.complete = true;
    // A page ends early where messages are large.
    else if (older < asked.wanted) this.#askHistory(asked.address, lowest, asked.wanted - older);
  }

  #nodes(nodes) {
    const { ntype, nodelist, usermap } = nodes;
    this.rooms.nodes(nodes);
    if (ntype === NodesKind.ROSTER) {
      const accepted = (nodelist ?? []).filter((address) => this.contacts.get(address)?.relation === "asks");
      this.contacts.listed("friend", nodelist ?? []);
      this.#askProfiles(nodelist ?? []);
      this.#meet(accepted);
    } else if (ntype === NodesKind.BLOCKED) {
      this.contacts.listed("blocked", nodelist ?? []);
      this.#askProfiles(nodelist ?? []);
    } else if (ntype === NodesKind.PROFILES) {
      for (const [address, { nickName }] of Object.entries(usermap ?? {})) {
        if (this.contacts.get(address)) this.contacts.get(address).name = String(nickName ?? "");
      }
    }
  }

  #presence(presence) {
    const address = presence.fromTid?.node;
    if (!address || address === this.#session.me) return;
    this.contacts.presence(address, presence);
    if (presence.subStatus === Presence.ASKS && this.contacts.get(address).relation === "friend") {
      this.#tellPresence(address, Presence.ANSWERS);
    }
  }

  #tellPresence(address, subStatus) {
    this.#wish(Command.PRESENCE, { subStatus, show: 0, status: this.status, toTid: { node: address } });
  }

  /** Names of people, and the presence of friends. */
  #meet(addresses) {
    for (const address of addresses) this.contacts.at(address);
    this.#askProfiles(addresses);
    for (const address of addresses) {
      if (this.contacts.get(address)?.relation === "friend") this.#tellPresence(address, Presence.ASKS);
    }
  }

  #askProfiles(nodelist) {
    if (nodelist.length > 0) this.#wish(Command.NODES, { ntype: NodesKind.PROFILES, nodelist });
  }
}

function shown({ id, mid, dataString, timestamp, fromTid }, mine) {
  const at = timestamp ? timestamp / NANOSECONDS_PER_MILLISECOND : null;
  return { id, mid, mine, from: fromTid?.node, text: dataString ?? "", at, state: "stored" };
}
