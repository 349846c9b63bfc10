import { existsSync } from "node:fs";
import { delimiter, resolve } from "node:path";
import { defineConfig } from "@playwright/test";

/** Finds an installed browser. Playwright's own download is not used. */
function findChromium(): string {
  const chosen = process.env.TIM_TEST_CHROMIUM;
  // The headless shell needs half the CPU time.
  const names = chosen ? [chosen] : ["chromium-headless-shell", "chromium"];
  const directories = (process.env.PATH ?? "").split(delimiter);
  const file = names.flatMap((name) => directories.map((directory) => resolve(directory, name))).find(existsSync);
  if (!file) throw new Error(`${names[0]} not found: run e2e/install-prerequisites, or set TIM_TEST_CHROMIUM`);
  return file;
}

export default defineConfig({
  fullyParallel: true,
  workers: 2,
  retries: 0,
  forbidOnly: Boolean(process.env.CI),
  reporter: "list",
  // A stalled test fails at its next action or assertion. The limit on the whole test only ends a hang elsewhere.
  timeout: 900_000,
  expect: { timeout: 150_000 },
  use: {
    actionTimeout: 150_000,
    viewport: { width: 800, height: 600 },
    // Test clusters have their own certificate authority.
    ignoreHTTPSErrors: true,
    launchOptions: {
      executablePath: findChromium(),
      args: ["--disable-gpu", "--host-resolver-rules=MAP chat.example 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
    },
  },
});
