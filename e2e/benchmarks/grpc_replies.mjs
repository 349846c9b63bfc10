// @ts-check
// Serves prepared gRPC replies over mutual TLS. Each line of standard input describes a server, and is answered with an
// empty line once that server listens.

import { once } from "node:events";
import { createSecureServer } from "node:http2";
import { createInterface } from "node:readline";

/**
 * @typedef {object} Description
 * @property {{host: string, port: number}} address
 * @property {{ca: string, cert: string, key: string}} tls
 * @property {Record<string, string[]>} replies For each path, framed messages in Base64. A call gets one at random.
 */

const OK = "0";
const UNIMPLEMENTED = "12";

/** @param {Description} description */
function serve({ address, tls, replies }) {
  const server = createSecureServer({ ...tls, requestCert: true, noDelay: true });
  server.on("stream", (stream, headers) => {
    const choices = replies[headers[":path"] ?? ""] ?? [];
    const reply = choices[Math.floor(Math.random() * choices.length)];
    stream.on("error", (error) => console.error(`${address.host}: ${error.message}`));
    stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": reply ? OK : UNIMPLEMENTED }));
    stream.resume();
    stream.respond({ "content-type": "application/grpc" }, { waitForTrailers: true });
    stream.end(Buffer.from(reply ?? "", "base64"));
  });
  return once(server.listen(address), "listening");
}

for await (const line of createInterface({ input: process.stdin })) {
  await serve(JSON.parse(line));
  console.log();
}
process.exit();
