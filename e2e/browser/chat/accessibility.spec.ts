import { register } from "../../../node/clients/typescript/src/index.ts";
import { webSocketUrl } from "../sdk/steps.ts";
import { expect, test } from "../support/fixtures.ts";
import { holdFrames } from "../support/hold.ts";
import type { Tab } from "../support/tab.ts";
import { actOn, createRoom, friends, LOGIN, openStream, press, receives, say } from "./steps.ts";

const THEMES = [{ colorScheme: "light" }, { colorScheme: "dark" }, { forcedColors: "active" }] as const;

/** Runs in the page. Returns each visible text with a contrast below 4.5 to 1 (WCAG 2.2). */
function lowContrast(): string[] {
  const parse = (colour: string) => (colour.match(/[0-9.]+/g) ?? []).map(Number);
  const linear = (value: number) => (value <= 0.04045 ? value / 12.92 : ((value + 0.055) / 1.055) ** 2.4);
  const luminance = (rgb: number[]) =>
    [0.2126, 0.7152, 0.0722].reduce((sum, weight, index) => sum + weight * linear(rgb[index] / 255), 0);
  const background = (each: Element): number[] => {
    const colour = parse(getComputedStyle(each).backgroundColor);
    return colour[3] === 0 && each.parentElement ? background(each.parentElement) : colour;
  };
  const contrast = (each: Element) => {
    const both = [parse(getComputedStyle(each).color), background(each)].map(luminance);
    return (Math.max(...both) + 0.05) / (Math.min(...both) + 0.05);
  };
  const hasText = (each: Element) => [...each.childNodes].some((node) => node instanceof Text && node.data.trim());
  return [...document.body.querySelectorAll("*")]
    .filter((each) => each.checkVisibility() && hasText(each) && contrast(each) < 4.5)
    .map((each) => `${contrast(each)} ${each.outerHTML}`);
}

async function audit(tab: Tab, themes: readonly (typeof THEMES)[number][] = THEMES): Promise<void> {
  for (const media of themes) {
    await tab.emulate(media);
    expect(await tab.accessibilityViolations(), JSON.stringify(media)).toEqual([]);
    expect(await tab.page.evaluate(lowContrast), JSON.stringify(media)).toEqual([]);
  }
  await tab.page.setViewportSize({ width: 320, height: 640 });
  const overflows = () => [...document.querySelectorAll("html, main")].some((each) => each.scrollWidth > 320);
  expect(await tab.page.evaluate(overflows)).toBe(false);
  expect(await tab.page.evaluate(() => document.getAnimations().length)).toBe(0);
  await tab.page.setViewportSize({ width: 1280, height: 800 });
}

test("every view passes axe in every theme, and fits 320 pixels", async ({ open }) => {
  const [login, demo] = await Promise.all([open(LOGIN), open("chat")]);
  await demo.enter("#demo-users section:first-child textarea", "hello");
  await demo.shows(".theirs .text", "hello");
  await demo.click("summary", "Protocol frames");
  await demo.click("summary", "Example clients");
  login.expectsWebSocket = false;
  await audit(demo);

  const [alice, bob] = await friends(open);
  await say(alice, "see http://chat.example/");
  await actOn(bob, "see", "👍");
  await actOn(bob, "see", "Reply");
  await say(bob, "thanks");
  await receives(alice, "thanks");
  await createRoom(bob, "the team");
  await say(alice, "unread");
  await bob.shows(".badge", "1");
  await openStream(bob);
  await login.at("#name").fill("alice");
  await login.enter("#password", "wrong");
  await login.shows("#login .error", "The name or password is wrong");
  for (const tab of [login, alice]) await audit(tab);
  await audit(bob, [THEMES[0]]);
  await press(bob, "Close");
  await audit(bob);

  // The check can fail.
  await alice.at("#new").evaluate((button) => button.removeAttribute("aria-label"));
  expect(await alice.accessibilityViolations()).toContainEqual(expect.stringMatching(/^button-name:/));
});

test("everything works by keyboard, and errors are sentences", async ({ open }) => {
  await register(webSocketUrl(open.cluster), { name: "taken", password: "secret" });
  const tab = await open(LOGIN);
  const keys = async (...all: string[]) => {
    for (const key of all) await tab.page.keyboard.press(key);
  };
  await tab.enter(null, "taken", "Tab");
  await tab.enter(null, "wrong");
  await tab.shows("#login .error", "The name or password is wrong, or the account is blocked. (4105");
  await expect(tab.at("#password")).toBeFocused();
  await keys("Tab", "Space");
  await expect(tab.at("#password")).toHaveAttribute("type", "text");
  await keys("Tab", "Tab", "Tab", "Enter");
  await expect(tab.at("#password")).toHaveAttribute("type", "password");
  await tab.shows("#login .error", "This name is taken. Log in, or choose another name. (4101");
  await tab.at("#name").fill("free");
  await keys("Tab", "Tab", "Tab", "Tab", "Tab", "Enter");
  await expect(tab.at("#chats-title")).toBeFocused();

  await keys("Tab", "Tab", "Tab", "ArrowDown", "Enter");
  await tab.shows("#peer", "Notes to self");
  for (const text of ["first", "second"]) await tab.enter(null, text);
  await expect(tab.at(".messages > [data-state=sent]")).toHaveCount(2);
  // The keys work the same before the server has confirmed the edit.
  const confirm = await holdFrames(tab);
  await keys("ArrowUp");
  await tab.enter(null, " note");
  await expect(tab.at(".text")).toHaveText(["first", "second note"]);
  await keys("Shift+Tab", "Shift+Tab", "ArrowUp", "Enter", "Enter");
  await expect(tab.at(".messages > :first-child .reactions")).toHaveText("👍 1");
  await confirm();
  await tab.shows(".meta", "edited");
  await expect(tab.at(".more").first()).toBeFocused();

  // Tab reaches each control, and each shows that it has the focus.
  const unreached = await tab.page.evaluateHandle(() => {
    const all = document.querySelectorAll<HTMLElement>("a, button, input, textarea, [tabindex]");
    const controls = new Set([...all].filter((each) => each.tabIndex >= 0 && each.checkVisibility()));
    document.addEventListener("focusin", ({ target }) => controls.delete(target as HTMLElement));
    return controls;
  });
  for (let presses = await unreached.evaluate(({ size }) => size + 1); presses > 0; presses--) {
    await keys("Tab");
    // After the last control, the focus leaves the page.
    const outline = ({ activeElement, body } = document) =>
      activeElement === body || getComputedStyle(activeElement ?? body).outlineStyle;
    expect(await tab.page.evaluate(outline, undefined)).not.toBe("none");
  }
  expect(await unreached.evaluate((controls) => [...controls].map((each) => each.outerHTML))).toEqual([]);
});
