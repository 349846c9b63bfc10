// A coturn on loopback, with the configuration of examples/calls.yaml. Its only allowed peer is itself.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePort } from "./port.ts";

const SECRET = "shared with the nodes";

/** Browsers retransmit their requests, so this does not wait until it listens. */
export async function startCoturn() {
  const [directory, port] = [mkdtempSync(join(tmpdir(), "tim-coturn-")), await freePort()];
  const example = readFileSync(new URL("../../../examples/calls.yaml", import.meta.url), "utf8");
  const settings = /turnserver\.conf: \|\n(.*?)^---/ms.exec(example)?.[1].replace(/^ +/gm, "");
  const loopback = [
    "listening-ip=127.0.0.1",
    "relay-ip=127.0.0.1",
    "allowed-peer-ip=127.0.0.1",
    "allow-loopback-peers",
  ];
  const own = [`listening-port=${port}`, `static-auth-secret=${SECRET}`, "pidfile=pid", "userdb=db", "relay-threads=1"];
  writeFileSync(join(directory, "conf"), [settings, ...loopback, ...own, ""].join("\n"));
  const secretFile = join(directory, "secret");
  writeFileSync(secretFile, SECRET);
  const server = spawn("turnserver", ["-c", join(directory, "conf")], { cwd: directory, stdio: "ignore" });
  await once(server, "spawn").catch(() => {
    throw new Error("turnserver not found: run e2e/install-prerequisites");
  });
  const exited = once(server, "exit");
  return {
    /** The nodes' section `[calls]`. */
    config: `[calls]\nturn_urls = ["turn:127.0.0.1:${port}"]\nturn_secret_file = "${secretFile}"\nrelay_only = true\n`,
    secretFile,
    async stop() {
      server.kill("SIGKILL");
      await exited;
      rmSync(directory, { recursive: true });
    },
  };
}
