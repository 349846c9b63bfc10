// Rooms: which ones the account is in, who is in them, who wants to be let in.
//
// A room is shown like a contact, under its id, with the relation `room`.

import { Code } from "./errors.js";
import { keepList, keptList } from "./memory.js";
import { Business, Command } from "./wire.js";

const NodesKind = Object.freeze({ LIST: 2, MEMBERS: 3, ABOUT: 5, CHANGE: 7 });
const Type = Object.freeze({ PRIVATE: 1, OPEN: 2 });

export class Rooms {
  #me;
  #contacts;
  #chat;
  #members = new Map();
  // A refusal does not say which room was asked for.
  #lookedAt = null;
  #founders = new Map();
  // Who wants to be let in, with their words, by room.
  #applicants = new Map();

  /** `chat`: {ask(command, value), wish(command, value), tell(text), meet(addresses)}; `ask` says nothing when it cannot. */
  constructor(me, contacts, chat) {
    this.#me = me;
    this.#contacts = contacts;
    this.#chat = chat;
    for (const [room, address, text] of keptList("applicants", me)) this.#applies(room, address, text);
  }

  has(address) {
    return this.#contacts.get(address)?.relation === "room";
  }

  members(room) {
    return this.#members.get(room) ?? [];
  }

  applicants(room) {
    return [...(this.#applicants.get(room) ?? [])].map(([address, text]) => ({ address, text }));
  }

  /** Whether it is one's own, which nobody can leave. */
  isFounder(room) {
    return this.#founders.get(room) === this.#me;
  }

  // Wishes; whether the request is on its way

  create(topic, isPrivate) {
    return this.#wish(Business.NEW_ROOM, { node: topic, reqInt: isPrivate ? Type.PRIVATE : Type.OPEN });
  }

  join(room, text) {
    const isSent = this.#wish(Business.JOIN, { node: room, reqStr: text });
    if (isSent) this.#chat.tell("Asked to join. An open room takes you in at once, a private one when somebody lets you in.");
    return isSent;
  }

  takeIn(room, address) {
    return this.#wish(Business.TAKE_IN, { node: room, node2: address });
  }

  refuse(room, address) {
    return this.#wish(Business.REFUSE, { node: room, node2: address });
  }

  leave(room) {
    return this.#wish(Business.LEAVE, { node: room });
  }

  end(room) {
    return this.#wish(Business.END_ROOM, { node: room });
  }

  handOver(room, address) {
    return this.#chat.wish(Command.NODES, { ntype: NodesKind.CHANGE, roommap: { [room]: { founder: address } } });
  }

  #wish(rtype, rest) {
    return this.#chat.wish(Command.BUSINESS, { rtype, ...rest });
  }

  // Questions

  /** Who is in a room: nobody is told when others come and go. */
  look(room) {
    this.#lookedAt = room;
    this.#chat.ask(Command.BUSINESS, { rtype: Business.MEMBERS, node: room });
  }

  /** False once the user has left the room whose members were last requested. */
  get isLooking() {
    return this.#lookedAt !== null;
  }

  list() {
    this.#chat.ask(Command.BUSINESS, { rtype: Business.ROOMS });
  }

  /** Topics and founders. */
  learn(rooms) {
    if (rooms.length > 0) this.#chat.ask(Command.NODES, { ntype: NodesKind.ABOUT, nodelist: rooms });
  }

  // What the server says

  answered({ ok, t, n, n2, error }) {
    if (t === Business.TAKE_IN || t === Business.REFUSE) {
      // Somebody else may have answered already.
      if (ok || error?.code === Code.NOTHING_THERE) this.#isAnswered(n, [n2]);
      this.look(n);
    }
    if (t === Business.MEMBERS && error?.code === Code.PARAMETERS) this.#isOut(this.#lookedAt);
    if (t === Business.LEAVE && !ok) this.learn([n]);
    if (!ok) return;
    if (t === Business.TAKE_IN) this.#chat.tell("They are in the room now.");
    if (t === Business.NEW_ROOM) this.#isIn(n, "The room is there. Tell others its id, or take them in.");
    if (t === Business.LEAVE) this.#isOut(n, "You have left the room.");
    if (t === Business.END_ROOM) this.#isOut(n, "The room has ended.");
  }

  /** Something about a room was changed; the answer does not say which. */
  changed() {
    this.learn(this.#contacts.all.map(({ address }) => address).filter((address) => this.has(address)));
  }

  nodes({ ntype, nodelist, node, roommap }) {
    const listed = nodelist ?? [];
    if (ntype === NodesKind.LIST) {
      this.#contacts.listed("room", listed);
      this.learn(listed);
    } else if (ntype === NodesKind.MEMBERS) {
      this.#members.set(node, listed);
      this.#isAnswered(node, listed);
      this.#chat.meet(listed.filter((address) => !this.#contacts.get(address)?.name));
    } else if (ntype === NodesKind.ABOUT) {
      for (const [room, { topic, founder }] of Object.entries(roommap ?? {})) {
        this.#founders.set(room, founder);
        if (this.has(room)) this.#contacts.get(room).name = String(topic ?? "");
      }
    }
  }

  notice({ bnType, roomTid, fromTid, dataString }) {
    const room = roomTid.node;
    const name = this.#contacts.get(room)?.name || "a room";
    if (bnType === Business.JOIN && fromTid) {
      this.#applies(room, fromTid.node, String(dataString ?? ""));
      this.#keepApplicants();
      this.#chat.meet([fromTid.node]);
      this.#chat.tell(`Somebody asks to join ${name}.`);
    } else if (bnType === Business.PASSED || bnType === Business.TAKE_IN) {
      this.#isIn(room, "You are in a room.");
    } else if (bnType === Business.REFUSE) {
      this.#chat.tell(`You were not let into ${name}.`);
    } else if (bnType === Business.REMOVED) {
      this.#isOut(room, `You were removed from ${name}.`);
    }
  }

  #applies(room, address, text) {
    const waiting = this.#applicants.get(room) ?? new Map();
    this.#applicants.set(room, waiting.set(address, text));
  }

  #isAnswered(room, addresses) {
    addresses.forEach((address) => this.#applicants.get(room)?.delete(address));
    this.#keepApplicants();
  }

  #keepApplicants() {
    const waiting = [...this.#applicants].flatMap(([room, who]) => [...who].map(([address, text]) => [room, address, text]));
    keepList("applicants", this.#me, waiting);
  }

  #isIn(room, text) {
    this.#contacts.relate(room, "room");
    this.learn([room]);
    this.#chat.tell(text);
  }

  /** `text` is for what nothing else tells. */
  #isOut(room, text) {
    if (room === this.#lookedAt) this.#lookedAt = null;
    this.#contacts.read(room);
    this.#contacts.relate(room, "none");
    this.#members.delete(room);
    this.#applicants.delete(room);
    this.#keepApplicants();
    if (text) this.#chat.tell(text);
  }
}
