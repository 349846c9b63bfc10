import { EventEmitter, once } from "node:events";
import { Client } from "../dist/index.js";

globalThis.fetch = async () => new Response("", { status: 404 });

/** Returns the options of a client on fake sockets, and a function that waits for its next login attempt. */
export function fakeServer() {
  const server = new EventEmitter();
  class WebSocket extends EventEmitter {
    sent = [];
    addEventListener = this.on;
    constructor() {
      super();
      setImmediate(() => this.emit("open"));
    }
    send(frame) {
      if (this.sent.push(Buffer.from(frame)) === 1) server.emit("login", this, JSON.parse(this.sent[0].subarray(1)));
      else this.emit("sent");
    }
    close() {}
    push(header, payload) {
      this.emit("message", { data: Uint8Array.from([...header, ...Buffer.from(JSON.stringify(payload))]).buffer });
    }
    answer(code, rewindEpoch) {
      this.push([12], { timType: 16, ok: !code, n: "me", t2: rewindEpoch, error: code && { code } });
    }
    drop() {
      this.emit("close", { code: 1012, reason: "" });
    }
  }
  return { url: "ws://127.0.0.1/tim", credentials: { token: "t" }, WebSocket, login: () => once(server, "login") };
}

export function setUp(context, options) {
  const { login, ...connection } = fakeServer();
  const client = new Client({ ...connection, ...options });
  context.after(() => client.close());
  return { client, login };
}
