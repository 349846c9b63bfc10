import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { expect, type Locator, type Page, test } from "@playwright/test";
import type axe from "axe-core";

const axeSource = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");

/** A page in its own browser profile, with a record of its requests and problems. */
export class Tab {
  readonly requests: string[] = [];
  /** Uncaught errors, console errors and warnings, and Chromium's issues, such as CSP violations. */
  readonly problems: string[] = [];
  /** The browser logs each attempt to reach a killed node: refused, or cancelled by a logout. */
  readonly expectedProblems = [/WebSocket connection to.*(net::ERR_|closed before the connection is established)/];
  /** URLs outside `base` that the page may request. */
  readonly expectedUrls: string[] = [];
  /** Whether `verify` requires that the page has opened a WebSocket. */
  expectsWebSocket = true;
  /** The fewest requests that `verify` accepts as proof that they were recorded. */
  requestsMin = 6;

  /** `base` is the only URL prefix that the page may request. */
  constructor(
    readonly page: Page,
    readonly base: string,
  ) {}

  async record(): Promise<void> {
    const { page } = this;
    page.on("request", (request) => this.requests.push(request.url()));
    page.on("websocket", (socket) => this.requests.push(socket.url()));
    page.on("pageerror", (error) => this.problems.push(String(error.stack)));
    page.on("console", (message) => {
      if (!["log", "verbose"].includes(message.type())) this.problems.push(message.text());
    });
    const session = await page.context().newCDPSession(page);
    session.on("Audits.issueAdded", ({ issue }) => this.problems.push(JSON.stringify(issue)));
    await session.send("Audits.enable");
  }

  /** Asserts that there was no unexpected problem and no request to another server. */
  verify(): void {
    expect(this.problems.filter((text) => !this.expectedProblems.some((known) => known.test(text)))).toEqual([]);
    const socketBase = this.base.replace("http", "ws");
    const allowed = [this.base, socketBase, `blob:${this.base}`, ...this.expectedUrls];
    expect(this.requests.filter((url) => !allowed.some((prefix) => url.startsWith(prefix)))).toEqual([]);
    expect(this.requests.length).toBeGreaterThanOrEqual(this.requestsMin);
    if (this.expectsWebSocket) expect(this.requests).toContainEqual(expect.stringContaining(socketBase));
  }

  /** Opens a path below `base`, and waits until the page's scripts have started. Its first view may follow later. */
  async goto(path: string): Promise<void> {
    await this.page.goto(new URL(path, this.base).href);
    await expect(this.at("#not-started")).toHaveCount(0);
  }

  at(selector: string): Locator {
    return this.page.locator(selector);
  }

  /** Waits until one of the visible matches contains the text. */
  async shows(selector: string, text: string | RegExp): Promise<void> {
    await expect(this.at(selector).filter({ visible: true })).toContainText([text]);
  }

  /** Waits until the first match exists but is not visible. */
  async hides(selector: string): Promise<void> {
    await expect(this.at(selector).first()).toBeAttached();
    await expect(this.at(selector).first()).toBeHidden();
  }

  /** Waits until an element has text, and returns it. */
  async text(selector: string): Promise<string> {
    await expect(this.at(selector)).not.toBeEmpty();
    return (await this.at(selector).textContent()) ?? "";
  }

  /** Clicks the first visible match that contains the label, which is case-sensitive. */
  async click(selector: string, label: string): Promise<void> {
    const hasText = new RegExp(label.replace(/[^\w\s]/g, "\\$&"));
    await this.at(selector).filter({ visible: true, hasText }).first().click();
  }

  /** Fills a field, and presses a key. If `selector` is null, it waits until a field has the focus, and types there. */
  async enter(selector: string | null, text: string, key = "Enter"): Promise<void> {
    if (!selector) await expect(this.at("input:focus, textarea:focus")).toBeVisible();
    await (selector ? this.at(selector).fill(text) : this.page.keyboard.insertText(text));
    await this.page.keyboard.press(key);
  }

  /** Emulates these media features, and the browser's defaults for the others. */
  async emulate(media: Parameters<Page["emulateMedia"]>[0]): Promise<void> {
    await this.page.emulateMedia({ colorScheme: null, forcedColors: null, reducedMotion: null, ...media });
  }

  /** Saves a picture in test-results if TIM_TEST_SCREENSHOTS is set. No test reads it. */
  async saveScreenshot(name: string, { fullPage = false } = {}): Promise<void> {
    if (!process.env.TIM_TEST_SCREENSHOTS) return;
    await this.page.screenshot({ path: test.info().outputPath(`${name}.png`), fullPage });
  }

  /** Checks the view's accessibility, and saves its screenshot. */
  async review(name: string): Promise<void> {
    await this.saveScreenshot(name);
    expect(await this.accessibilityViolations(), name).toEqual([]);
  }

  /** Returns the axe rules that the page violates, each with the offending elements. */
  async accessibilityViolations(): Promise<string[]> {
    // A script element would violate the page's content security policy.
    if (await this.page.evaluate(() => !("axe" in window))) await this.page.evaluate(`${axeSource}; undefined`);
    const { passes, violations } = await this.page.evaluate(async () => {
      const found = await (window as unknown as { axe: typeof axe }).axe.run(document, { resultTypes: ["violations"] });
      return {
        passes: found.passes.length,
        violations: found.violations.map(({ id, help, nodes }) => `${id}: ${help}: ${nodes.map(({ html }) => html)}`),
      };
    });
    expect(passes).toBeGreaterThan(10);
    return violations;
  }
}
