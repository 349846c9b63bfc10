// A mail server on loopback that records what it receives.

import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { createInterface } from "node:readline";

export async function startSmtp() {
  /** `failures` is the number of further recipients that it defers. */
  const state = { mails: [] as { to: string; text: string }[], failures: 0 };
  const server = createServer((socket) => {
    let to = "";
    let text: string | undefined;
    function respond(line: string): string | undefined {
      if (text !== undefined && line !== ".") {
        text += `${line}\n`;
        return undefined;
      }
      if (text !== undefined) state.mails.push({ to, text });
      text = /^data$/i.test(line) ? "" : undefined;
      const recipient = /^rcpt to:<(.*)>/i.exec(line)?.[1];
      if (recipient && state.failures-- > 0) return "451 try later";
      to = recipient ?? to;
      return text === "" ? "354 go on" : /^quit$/i.test(line) ? "221 bye" : "250 ok";
    }
    socket.on("error", () => socket.destroy()).write("220 mock\r\n");
    createInterface({ input: socket, crlfDelay: Infinity }).on("line", (line) => {
      const response = respond(line);
      if (response) socket.write(`${response}\r\n`);
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return { state, port: (server.address() as AddressInfo).port, stop: () => server.close() };
}
