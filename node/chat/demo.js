// Two people who talk in one page, for whoever sees the server for the first time. As both sides are here, it can also be told
// when a message was delivered and read, which a client alone never learns.
//
// Events: `changed` (something to draw again).

import { register } from "./account.js";
import { Chat } from "./chat.js";
import { SYSTEM } from "./contacts.js";
import { keepPair, keptPair } from "./memory.js";
import { Session } from "./session.js";

const NAMES = ["alice", "bob"];
// Who waits longer is told that something is wrong.
const PATIENCE_MS = 20_000;
const DIGITS = "abcdefghijkmnpqrstuvwxyz23456789";

function chance(length) {
  return Array.from(crypto.getRandomValues(new Uint8Array(length)), (byte) => DIGITS[byte % DIGITS.length]).join("");
}

export class Demo extends EventTarget {
  #registration;
  #socket;
  #watch;
  #ready = null;
  // When messages arrived at the other side, and whether they were seen there; by number.
  #fates = new Map();
  people = NAMES.map((name) => ({ name, session: null, chat: null }));

  /** `registration`: where accounts are made; `socket`: where clients connect; `watch(person)` sees a session before it starts. */
  constructor(registration, socket, watch) {
    super();
    this.#registration = registration;
    this.#socket = socket;
    this.#watch = watch;
  }

  /** Makes the two accounts, logs in and befriends them, once; throws an error for people, and may be called again then. */
  begin() {
    this.#ready ??= this.#begin().catch((refused) => {
      this.#ready = null;
      throw refused;
    });
    return this.#ready;
  }

  end() {
    for (const { session } of this.people) session?.end();
  }

  other(person) {
    return this.people.find((each) => each !== person);
  }

  messages(person) {
    const address = this.other(person).session?.me;
    return address ? person.chat.conversation(address).messages : [];
  }

  async say(person, text) {
    await this.begin();
    person.chat.say(this.other(person).session.me, text);
  }

  /** The message was shown to `person`. */
  read(person, { mid }) {
    const fate = this.#fates.get(mid);
    if (!fate || fate.read) return;
    fate.read = true;
    this.#changed();
  }

  /** How far a message of `person` has come, one step each. */
  steps(person, { state, mid, took, since, note }) {
    if (state === "waiting") return ["waits for the connection"];
    if (state === "refused") return ["sent", `refused: ${note}`];
    if (state === "sent") return ["sent"];
    const told = ["sent", took === undefined ? `stored as number ${mid}` : `stored as number ${mid} in ${took} ms`];
    const fate = this.#fates.get(mid);
    if (fate) told.push(since ? `delivered after ${Math.max(1, Math.round(fate.at - since))} ms` : "delivered");
    if (fate?.read) told.push("read");
    return told;
  }

  async #begin() {
    const kept = keptPair();
    let pair = kept ?? (await this.#makeAccounts());
    try {
      await this.#logIn(pair);
    } catch (refused) {
      if (!kept) throw refused;
      // The server has forgotten them: its data are new.
      pair = await this.#makeAccounts();
      await this.#logIn(pair);
    }
    for (const person of this.people) {
      const address = this.other(person).session.me;
      person.chat.conversation(address).opened = true;
      // What was said before the page was loaded anew. A login asks for that only if it is not over by now.
      if (pair === kept) person.chat.older(address);
    }
    if (pair !== kept) await this.#befriend();
    // Only then messages pass.
    await this.#until(() => this.people.every((person) => this.#relation(person) === "friend"));
    keepPair(pair);
  }

  async #makeAccounts() {
    const [mark, password] = [chance(6), chance(24)];
    const names = NAMES.map((name) => `${name}-${mark}`);
    await Promise.all(names.map((name) => register(this.#registration, name, password)));
    return { names, password };
  }

  /** As two people do it: one asks, the other one accepts. */
  async #befriend() {
    const [alice, bob] = this.people;
    alice.chat.befriend(bob.session.me);
    await this.#until(() => this.#relation(bob) === "asks");
    bob.chat.befriend(alice.session.me);
  }

  #logIn({ names, password }) {
    this.end();
    return Promise.all(this.people.map((person, place) => this.#online(person, names[place], password)));
  }

  #online(person, account, password) {
    const session = new Session(this.#socket, account, password);
    const chat = new Chat(session, person.name);
    Object.assign(person, { session, chat });
    this.#watch(person);
    chat.addEventListener("changed", () => this.#changed());
    chat.addEventListener("arrived", ({ detail: { address, message } }) => {
      // What the server tells has numbers of its own.
      if (address === SYSTEM) return;
      this.#fates.set(message.mid, { at: performance.now(), read: false });
    });
    return new Promise((resolve, reject) => {
      session.addEventListener("state", ({ detail: { state, text } }) => {
        if (state === "online") resolve();
        if (state === "ended") reject(new Error(text));
      });
      session.start();
    });
  }

  /** What the other one is to `person`. */
  #relation(person) {
    return person.chat.contacts.get(this.other(person).session.me)?.relation;
  }

  #until(holds) {
    return new Promise((resolve, reject) => {
      const end = (settle, reason) => {
        clearTimeout(timer);
        this.removeEventListener("changed", look);
        settle(reason);
      };
      const look = () => holds() && end(resolve);
      const timer = setTimeout(end, PATIENCE_MS, reject, new Error("the server does not answer: write again to try anew"));
      this.addEventListener("changed", look);
      look();
    });
  }

  #changed() {
    this.dispatchEvent(new Event("changed"));
  }
}
