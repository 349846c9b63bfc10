import { expect, test } from "../support/fixtures.ts";
import { choose, friends, isStored, LOGIN, openStream, receives, register, say, users } from "./steps.ts";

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

test("every theme has enough contrast and no animation, and 320 pixels are wide enough", async ({ open }) => {
  const [alice, bob] = await friends(open);
  await say(alice, "hello");
  await isStored(alice);
  await say(bob, "hello");
  await receives(alice, "hello");
  for (const media of [...THEMES, { reducedMotion: "reduce" } as const]) {
    await alice.emulate(media);
    expect(await alice.page.evaluate(lowContrast), JSON.stringify(media)).toEqual([]);
    expect(await alice.page.evaluate(() => document.getAnimations().length)).toBe(0);
  }
  const demo = await open("chat");
  await demo.shows("#people-here .about", "online at");
  for (const { page } of [alice, demo]) {
    await page.setViewportSize({ width: 320, height: 640 });
    expect(await page.evaluate(() => document.documentElement.scrollWidth)).toBeLessThanOrEqual(320);
  }
});

test("no state of the page violates an axe rule", async ({ open }) => {
  const [login, demo] = await Promise.all([open(LOGIN), open("chat")]);
  await demo.enter(null, "hello");
  await demo.shows("#people-here .theirs .text", "hello");
  await demo.click("summary", "The frames");
  await demo.click("summary", "The same in your language");
  const [alice, bob] = await friends(open);
  await say(alice, "hello");
  await receives(bob, "hello");
  await alice.click("#messages .mine button", "Take back");
  await bob.shows("#messages li", "This message was taken back");
  await say(bob, "hello as well");
  await receives(alice, "hello as well");
  await alice.click("#rooms summary", "Rooms");
  await alice.at("#topic").fill("the team");
  await alice.click("#room-new-form button", "Make the room");
  await choose(alice, "the team");
  await alice.shows("#room-members li", "alice");
  await openStream(bob);
  await login.at("#name").fill("alice");
  await login.enter("#password", "wrong");
  await login.shows("#login-error", "Name or password is wrong");
  for (const media of THEMES) {
    for (const tab of [login, demo, alice, bob]) {
      await tab.emulate(media);
      expect(await tab.accessibilityViolations(), JSON.stringify(media)).toEqual([]);
    }
  }
  // The check can fail.
  alice.verify();
  alice.expectedProblems.push(/FormInputWithNoLabel/);
  await alice.at("label[for=text]").evaluate((label) => label.remove());
  expect(await alice.accessibilityViolations()).toContainEqual(expect.stringMatching(/^label:/));
});

test("everything works by keyboard, and errors are sentences", async ({ open }) => {
  await users(open, ["taken"]);
  const tab = await open(LOGIN);
  const { keyboard } = tab.page;
  await tab.enter(null, "taken", "Tab");
  await tab.enter(null, "wrong");
  await tab.shows("#login-error", "Name or password is wrong, or the account is blocked. (4105");
  await expect(tab.at("#password")).toBeFocused();
  for (const key of ["Tab", "Tab", "Enter"]) await keyboard.press(key);
  await tab.shows("#login-error", "This name is taken: log in, or choose another one. (4101");
  await register(tab, "free");
  await expect(tab.at("#address")).toBeFocused();
  await tab.enter(null, "nonsense");
  await tab.shows("#announcements", "There is no account with this name or address. (4106");

  // Each control has a name, is reached with Tab, and shows that it has the focus.
  const unreached = await tab.page.evaluateHandle(() => {
    const all = document.querySelectorAll<HTMLInputElement>(
      "a, button, input, textarea, canvas, ol[tabindex], summary",
    );
    const controls = new Set([...all].filter((each) => each.checkVisibility()));
    document.addEventListener("focusin", ({ target }) => controls.delete(target as HTMLInputElement));
    return controls;
  });
  const names = await unreached.evaluate((controls) =>
    [...controls].map((each) => (each.labels?.[0]?.textContent || each.ariaLabel || each.textContent).trim()),
  );
  expect(names).not.toContain("");
  for (let presses = 0; presses <= names.length; presses++) {
    await keyboard.press("Tab");
    // After the last control, the focus leaves the page.
    const outline = ({ activeElement, body } = document) =>
      activeElement === body || getComputedStyle(activeElement ?? body).outlineStyle;
    expect(await tab.page.evaluate(outline, undefined)).not.toBe("none");
  }
  expect(await unreached.evaluate((controls) => [...controls].map((each) => each.outerHTML))).toEqual([]);
});
