// The demo's log of protocol frames, newest first.

import { byId, element } from "../shared/dom.js";

const FRAMES_MAX = 200;
const CHARACTERS_MAX = 600;
const COMMAND_BITS = 0x7f;
/** @type {Record<number, string>} */
const NAMES = {
  12: "ack",
  16: "login",
  17: "offline messages",
  18: "end of offline messages",
  19: "broadcast presence",
  41: "contacts and rooms",
  42: "profiles",
  90: "message",
  91: "presence",
  92: "revoke",
  93: "burn",
  98: "extension",
};

/** Returns a WebSocket class that logs its frames, except pings and confirmations. @param {string} name The user. */
export function loggedSocket(name) {
  const list = byId("frames");

  /** @type {(route: string, command: number, payload: Uint8Array) => void} */
  function log(route, command, payload) {
    const json = new TextDecoder().decode(payload).replace(/"pwd":"[^"]*"/, '"pwd":"…"');
    const title = element("span", { className: "hint" }, `${route}: ${command} ${NAMES[command] ?? ""} `);
    const text = json.length > CHARACTERS_MAX ? `${json.slice(0, CHARACTERS_MAX)}…` : json;
    if (command !== 13) list.prepend(element("li", {}, title, element("code", {}, text)));
    if (list.children.length > FRAMES_MAX) list.lastElementChild?.remove();
  }

  return class extends WebSocket {
    /** @param {string} url */
    constructor(url) {
      super(url);
      this.addEventListener("message", ({ data }) => {
        const frame = new Uint8Array(data);
        const [first = 0] = frame;
        // The high bit announces a sync id of four bytes.
        log(`server → ${name}`, first & COMMAND_BITS, frame.subarray(first > COMMAND_BITS ? 5 : 1));
      });
    }

    /** @param {Uint8Array<ArrayBuffer>} frame */
    send(frame) {
      const command = (frame[0] ?? 0) & COMMAND_BITS;
      if (command !== 12) log(`${name} → server`, command, frame.subarray(1));
      super.send(frame);
    }
  };
}
