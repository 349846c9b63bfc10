import { defineConfig } from "@playwright/test";
import { findProgram } from "./support/programs.ts";

/** Finds an installed browser. Playwright's own download is not used. */
function findChromium(): string {
  const chosen = process.env.TIM_TEST_CHROMIUM;
  // The headless shell needs half the CPU time.
  return chosen ? findProgram(chosen) : findProgram("chromium-headless-shell", "chromium");
}

export default defineConfig({
  testIgnore: process.env.TIM_TEST_FULL ? [] : ["other_browsers.spec.ts", "keycloak.spec.ts"],
  fullyParallel: true,
  // The third uses the CPU while another waits for a timer or a restart.
  workers: 3,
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
    // The same for all tests: other launch options or worker fixtures restart the worker and its browser.
    launchOptions: {
      executablePath: findChromium(),
      args: [
        "--disable-gpu",
        "--host-resolver-rules=MAP chat.example 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
        // Otherwise each profile starts two renderer processes for one page.
        "--renderer-process-limit=1",
        "--disable-site-isolation-trials",
        "--use-fake-device-for-media-stream=fps=10",
        "--use-fake-ui-for-media-stream",
        "--allow-loopback-in-peer-connection",
      ],
    },
  },
});
