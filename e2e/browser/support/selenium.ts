// The system's Firefox and WebKitGTK under Selenium. Playwright drives only its own builds of them.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "@playwright/test";
import { Builder, By, type WebDriver, type WebElement } from "selenium-webdriver";
import { freePort } from "./port.ts";

export const BROWSERS = {
  Firefox: {
    command: ["geckodriver", "--websocket-port=0"],
    capabilities: {
      browserName: "firefox",
      webSocketUrl: true,
      // Without DNS, it reaches none of Mozilla's services.
      "moz:firefoxOptions": { args: ["-headless"], prefs: { "network.dns.disabled": true } },
    },
  },
  WebKitGTK: {
    command: ["xvfb-run", "--auto-servernum", "WebKitWebDriver"],
    capabilities: { browserName: "MiniBrowser" },
  },
};

const HEIGHT = 800;
const RETRIES = { timeout: 150_000, intervals: [200] };

export async function withBrowser(
  name: keyof typeof BROWSERS,
  use: (window: BrowserWindow) => Promise<void>,
): Promise<void> {
  const { command, capabilities } = BROWSERS[name];
  const [port, home] = [await freePort(), mkdtempSync(join(tmpdir(), "tim-browser-"))];
  // MiniBrowser's toolbar is otherwise wider than a phone.
  mkdirSync(join(home, "gtk-3.0"));
  writeFileSync(join(home, "gtk-3.0/gtk.css"), "button { min-width: 0; padding: 0; }");
  const env = { ...process.env, HOME: home, XDG_CONFIG_HOME: home, TMPDIR: home, LANGUAGE: "en_US" };
  const child = spawn(command[0], [...command.slice(1), `--port=${port}`], {
    env,
    detached: true,
    stdio: ["ignore", "ignore", "inherit"],
  });
  await once(child, "spawn").catch((cause) => {
    throw new Error(`cannot start ${command[0]}: run e2e/test-all.sh --full install`, { cause });
  });
  let driver: WebDriver | undefined;
  try {
    const url = `http://127.0.0.1:${port}`;
    await expect(() => fetch(`${url}/status`)).toPass(RETRIES);
    driver = await new Builder().disableEnvironmentOverrides().usingServer(url).withCapabilities(capabilities).build();
    await use(new BrowserWindow(driver));
  } catch (error) {
    if (driver) await new BrowserWindow(driver).saveScreenshot("failure").catch(() => {});
    throw error;
  } finally {
    await driver?.quit().catch(() => {});
    // Its process group also has the X server.
    if (child.pid && child.exitCode === null) process.kill(-child.pid);
    rmSync(home, { recursive: true, force: true, maxRetries: 10 });
  }
}

export class BrowserWindow {
  constructor(readonly driver: WebDriver) {}

  /** Waits for a visible match whose text or label contains `text`, and for `action` to succeed on the last one. */
  shows(selector: string, text = "", action?: (element: WebElement) => Promise<unknown>): Promise<void> {
    const find = (selector: string, text: string) =>
      [...document.querySelectorAll(selector)]
        .filter((each) => each.getClientRects().length > 0 && `${each.textContent} ${each.ariaLabel}`.includes(text))
        .at(-1);
    return expect(async () => {
      const element = await this.driver.executeScript<WebElement>(find, selector, text);
      if (!element) throw new Error(`no ${selector} shows "${text}"`);
      await action?.(element);
    }).toPass(RETRIES);
  }

  click(selector: string, text = ""): Promise<void> {
    return this.shows(selector, text, (element) => element.click());
  }

  async type(selector: string, ...keys: string[]): Promise<void> {
    await this.shows(selector);
    await this.driver.findElement(By.css(selector)).sendKeys(...keys);
  }

  /** Firefox's window has a minimum width, so its viewport is set instead. */
  async setWidth(width: number): Promise<void> {
    const driver = this.driver as WebDriver & { getBidi(): Promise<{ send(command: object): Promise<unknown> }> };
    if ((await driver.getCapabilities()).getBrowserName() === "firefox") {
      const params = { context: await driver.getWindowHandle(), viewport: { width, height: HEIGHT } };
      await (await driver.getBidi()).send({ method: "browsingContext.setViewport", params });
    } else await driver.manage().window().setRect({ width, height: HEIGHT });
    await expect.poll(() => driver.executeScript("return innerWidth"), RETRIES).toBe(width);
  }

  async saveScreenshot(name: string): Promise<void> {
    writeFileSync(test.info().outputPath(`${name}.png`), await this.driver.takeScreenshot(), "base64");
  }
}
