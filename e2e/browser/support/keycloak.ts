// Keycloak on loopback, with an empty database in memory. e2e/install-keycloak installs it.

import { spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { expect } from "@playwright/test";
import { freePort } from "./port.ts";

const START_MS = 600_000;
const PROGRAM = join(process.env.TIM_TEST_BIN ?? join(homedir(), ".cache/timcluster/bin"), ".keycloak/bin/kc.sh");

export interface Keycloak {
  url: string;
  /** Calls the admin API below `/admin/realms`. */
  call(method: string, path: string, body: object): Promise<void>;
}

async function call(url: string, method: string, path: string, body: object): Promise<void> {
  const login = new URLSearchParams({
    grant_type: "password",
    client_id: "admin-cli",
    username: "admin",
    password: "secret",
  });
  const granted = await fetch(`${url}/realms/master/protocol/openid-connect/token`, { method: "POST", body: login });
  const headers = {
    authorization: `Bearer ${(await granted.json()).access_token}`,
    "content-type": "application/json",
  };
  const response = await fetch(`${url}/admin/realms${path}`, { method, headers, body: JSON.stringify(body) });
  if (!response.ok) throw new Error(`Keycloak refused ${method} ${path}: ${await response.text()}`);
}

export async function withKeycloak(use: (keycloak: Keycloak) => Promise<void>): Promise<void> {
  if (!existsSync(PROGRAM)) throw new Error(`${PROGRAM} not found: run e2e/install-keycloak`);
  const port = await freePort();
  const url = `http://127.0.0.1:${port}`;
  const env = {
    ...process.env,
    KC_BOOTSTRAP_ADMIN_USERNAME: "admin",
    KC_BOOTSTRAP_ADMIN_PASSWORD: "secret",
    // The optimising compiler does not pay off in a short run.
    JAVA_OPTS_APPEND: "-XX:TieredStopAtLevel=1",
  };
  const options = ["--db=dev-mem", "--http-host=127.0.0.1", `--http-port=${port}`, "--log-level=warn"];
  const child = spawn(PROGRAM, ["start-dev", ...options], { env, stdio: ["ignore", "inherit", "inherit"] });
  try {
    const isUp = () =>
      fetch(`${url}/realms/master`).then(
        ({ ok }) => ok,
        () => false,
      );
    await expect.poll(() => child.exitCode !== null || isUp(), { timeout: START_MS }).toBe(true);
    await use({ url, call: (...request) => call(url, ...request) });
  } finally {
    child.kill();
  }
}
