// One login that outlives its connections: connects, logs in, confirms, pings, and comes back after a break by the rules
// of docs/clients.
//
// Events: `state` ({state, text, ...}: connecting, online, waiting, ended) and `frame` ({command, value}); `refused` when the
// connection ends by a frame that was larger than the server takes; `sent` and `heard` (as `frame`) for who watches all of it.

import { waitBefore } from "./backoff.js";
import { Code, refusalOfClose, sentence } from "./errors.js";
import { failoverUrls } from "./route.js";
import { Command, clientFrame, confirmation, serverFrame } from "./wire.js";

const PING_EVERY_MS = 15_000;
// Three pings without any answer: the connection is dead though nobody said so.
const SILENCE_MAX_MS = 45_000;
const LOGIN_MAX_MS = 15_000;
// A connection that lasted so long was a good one: the waits begin anew.
const GOOD_AFTER_MS = 10_000;
const CLOSED_FOR_DRAIN = 1012;
const CLOSED_FOR_SIZE = 1009;
// What a login may meet while the cluster is busy; it passes.
const PASSING = new Set([Code.OVER_ENTRY, Code.DATABASE, Code.OVERLOAD]);

const TAKEN_OVER =
  "You were logged out: another device has logged in with this account, or an administrator has blocked it. " +
  "This page does not reconnect by itself.";

function detailed(type, detail) {
  return Object.assign(new Event(type), { detail });
}

export class Session extends EventTarget {
  // The URL in use comes first.
  #urls;
  #credentials;
  #socket = null;
  #heard = 0;
  #timers = new Set();
  #attempt = 0;
  #wasOnline = false;
  #ended = false;
  // Ends what it listens to.
  #life = new AbortController();
  /** The account's own address, once logged in. */
  me = null;
  online = false;
  /** The number that stands for the node it is connected to. */
  server = null;

  constructor(url, name, password) {
    super();
    this.#urls = [url];
    this.#credentials = { name, pwd: password, resource: "chat page", termtyp: 2 };
  }

  start() {
    for (const hope of ["online", "pageshow"]) addEventListener(hope, () => this.#hurry(), this.#life);
    // Browsers keep a page that was left for a while, with its connection: to the server somebody would still be there.
    addEventListener("pagehide", () => this.#drop(), this.#life);
    this.#connect();
  }

  /** Leaves for good. */
  end(text = "You are logged out.") {
    if (this.#ended) return;
    this.#ended = true;
    this.#life.abort();
    this.#credentials = null;
    this.#drop();
    this.#tell("ended", { text });
  }

  /** Sends when online; whether it did. */
  send(command, value) {
    if (!this.online) return false;
    this.#send(command, value);
    return true;
  }

  #send(command, value, shown = value) {
    this.#socket.send(clientFrame(command, value));
    this.dispatchEvent(detailed("sent", { command, value: shown }));
  }

  /** Connects now instead of after the wait. */
  #hurry() {
    if (this.#socket) return;
    this.#clearTimers();
    this.#connect();
  }

  #tell(state, rest) {
    this.dispatchEvent(detailed("state", { state, ...rest }));
  }

  #connect() {
    this.#tell("connecting", { text: "Connecting …" });
    const socket = new WebSocket(this.#urls[0]);
    socket.binaryType = "arraybuffer";
    this.#socket = socket;
    // A socket that was given up may still report; only the present one counts.
    const ifPresent = (handle) => (event) => this.#socket === socket && handle(event);
    socket.onopen = ifPresent(() => this.#send(Command.AUTH, this.#credentials, { ...this.#credentials, pwd: "…" }));
    socket.onmessage = ifPresent((event) => this.#received(new Uint8Array(event.data)));
    socket.onclose = ifPresent((event) => this.#closed(event));
    this.#after(LOGIN_MAX_MS, () => !this.online && this.#broken());
  }

  #received(bytes) {
    this.#heard = performance.now();
    let frame;
    try {
      frame = serverFrame(bytes);
    } catch {
      // Without a confirmation the server gives it again; another version of the page may read it.
      return;
    }
    this.dispatchEvent(detailed("heard", frame));
    if (frame.command === Command.ACK && frame.value.timType === Command.AUTH) {
      this.#loginAnswered(frame.value);
    } else if (frame.command === Command.ACK && frame.value.timType === Command.FORCED_LOGOUT) {
      this.end(TAKEN_OVER);
    } else {
      this.dispatchEvent(detailed("frame", frame));
      // Only what has been taken in is confirmed: what is confirmed is not given again.
      if (frame.syncId && this.#socket) this.#socket.send(confirmation(frame.syncId));
    }
  }

  #loginAnswered(ack) {
    if (!ack.ok) return this.#loginRefused(ack);
    this.me = ack.n;
    this.server = ack.t;
    this.online = true;
    if (!this.#wasOnline) this.#findOtherDataCenters();
    this.#wasOnline = true;
    this.#clearTimers();
    this.#every(PING_EVERY_MS, () => this.#ping());
    this.#after(GOOD_AFTER_MS, () => {
      this.#attempt = 0;
    });
    this.#tell("online", { text: "Online" });
  }

  async #findOtherDataCenters() {
    this.#urls = await failoverUrls(this.#urls[0], this.#credentials.name);
  }

  #loginRefused(ack) {
    const passes = this.#wasOnline && PASSING.has(ack.error?.code);
    if (!passes) return this.end(sentence(ack));
    this.#drop();
    this.#wait(sentence(ack));
  }

  #ping() {
    if (performance.now() - this.#heard > SILENCE_MAX_MS) return this.#broken();
    this.send(Command.PING);
  }

  #closed({ code, reason }) {
    if (code === CLOSED_FOR_SIZE) this.dispatchEvent(new Event("refused"));
    // A server that has a bad moment says so with the close.
    const refusal = refusalOfClose(reason);
    if (refusal) return this.#loginRefused(refusal);
    if (code === CLOSED_FOR_DRAIN && this.#attempt === 0) {
      // The node leaves on purpose, and the address leads to another one.
      this.#drop();
      this.#attempt = 1;
      return this.#connect();
    }
    this.#broken();
  }

  #broken() {
    this.#drop();
    if (!this.#wasOnline) return this.end("The server does not answer. Try again in a moment.");
    this.#wait("The connection broke.");
  }

  #wait(reason) {
    const wait = waitBefore(this.#attempt, Math.random());
    // The first retry stays in the data centre, because usually only one node has failed.
    if (this.#attempt > 0) this.#urls.push(this.#urls.shift());
    this.#attempt += 1;
    const text = `${reason} Reconnecting (attempt ${this.#attempt}) …`;
    this.#tell("waiting", { text });
    this.#after(wait, () => this.#connect());
  }

  #drop() {
    this.online = false;
    this.#clearTimers();
    const socket = this.#socket;
    this.#socket = null;
    socket?.close();
  }

  #after(milliseconds, act) {
    this.#timers.add(setTimeout(act, milliseconds));
  }

  #every(milliseconds, act) {
    this.#timers.add(setInterval(act, milliseconds));
  }

  #clearTimers() {
    // Browsers keep both kinds under one set of numbers.
    this.#timers.forEach((timer) => clearTimeout(timer));
    this.#timers.clear();
  }
}
