// The main path through the page in Firefox and WebKitGTK. Runs with TIM_TEST_FULL, and saves screenshots.

import { writeFileSync } from "node:fs";
import { By, Key } from "selenium-webdriver";
import { befriend, memoryStore, record, test } from "../sdk/steps.ts";
import { expect } from "../support/fixtures.ts";
import { type BrowserWindow, withBrowser } from "../support/selenium.ts";
import { blankPicture, LOGIN } from "./steps.ts";

test.use({ clusterOptions: { attachments: true, config: "[sessions]\nlogin_interval_seconds = 0\n" } });

const ANSWER = "Hello **Alice**\nשלום, מה שלומך היום?\n- C:\\Users\\me\\.ssh\n- `code`";

/** Checks at a phone's and a desktop's width that the element is within the window. */
async function review(window: BrowserWindow, name: string, selector: string): Promise<void> {
  const fits = (element: Element) => {
    const { left, right, bottom } = element.getBoundingClientRect();
    return (
      left >= 0 && Math.max(right, document.documentElement.scrollWidth) <= innerWidth && bottom <= innerHeight + 1
    );
  };
  for (const width of [390, 1280]) {
    await window.setWidth(width);
    await window.shows(selector, "", async (element) =>
      expect(await window.driver.executeScript(fits, element)).toBe(true),
    );
    await window.saveScreenshot(`${name}-${width}`);
  }
}

for (const name of ["Firefox", "WebKitGTK"] as const) {
  test(`${name} logs in, exchanges encrypted messages and files, and reloads`, async ({ cluster, logIn }) => {
    const [alice, bob] = [
      await logIn("alice"),
      await logIn("bob", undefined, { encryption: memoryStore(), device: { id: "test" } }),
    ];
    const [chat, received] = [{ account: alice.account }, record(bob, "message")];
    await alice.updateProfile({ nickName: "Alice" });
    await bob.updateProfile({ nickName: "Bob" });
    await bob.encryption.create(await bob.encryption.generateRecoveryKey(), "test");
    await befriend(alice, bob);
    alice.close();

    await withBrowser(name, async (window) => {
      const { driver } = window;
      await driver.get(cluster.url + LOGIN);
      await review(window, "login", "#login");
      await window.type("#name", "alice");
      await window.type("#password", "secret", Key.ENTER);
      await window.shows("#conversations a", "Bob");
      await review(window, "list", "#conversations");
      await window.click("button", "Account and settings");
      await window.click("dialog button", "Set up encryption");
      await window.click("dialog label", "I have saved it");
      await window.click("dialog:has(.recovery) button", "Set up");
      await window.shows("#my-fingerprint", " ");
      await review(window, "settings", "dialog");
      await window.click("dialog button", "Close");
      await window.click("#conversations a", "Bob");
      await bob.encryption.enable(chat);
      await window.shows("#lock-state", "Encrypted");

      await window.type("#conversation textarea", "a secret", Key.ENTER);
      const path = test.info().outputPath("notes.txt");
      writeFileSync(path, "the file's content");
      await driver.findElement(By.css(".composer [type=file]")).sendKeys(path);
      await window.click("dialog button", "Send");
      const encrypted = expect.any(Object);
      await expect
        .poll(() => received)
        .toMatchObject([
          { text: "a secret", encrypted },
          { attachment: { name: "notes.txt" }, encrypted },
        ]);
      expect(Buffer.from(await bob.download(chat, received[1].mid)).toString()).toBe("the file's content");
      await bob.send(chat, ANSWER);
      const attachment = await bob.upload(chat, blankPicture(96), { name: "square.png", mediaType: "image/png" });
      await bob.send(chat, { attachment });
      await window.shows(".theirs .text strong", "Alice");

      await driver.navigate().refresh();
      await window.shows(".mine .text", "a secret");
      await window.shows(".theirs .text strong", "Alice");
      await window.shows(".theirs .media img", "", async (picture) =>
        expect(await picture.getAttribute("naturalWidth")).toBe("96"),
      );
      await window.type("#conversation textarea", "after the reload", Key.ENTER);
      await expect.poll(() => received.at(-1)).toMatchObject({ text: "after the reload", encrypted });
      await review(window, "chat", ".composer");
    });
  });
}
