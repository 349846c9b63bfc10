import { expect, test } from "../support/fixtures.ts";

test("a history page that follows the echo keeps the sent message", async ({ open }) => {
  const tab = await open("chat");
  const messages = await tab.page.evaluate(async () => {
    const script = document.querySelector<HTMLScriptElement>("script[type=module]");
    const { Conversation } = await import(new URL("conversation.js", script?.src).href);
    const conversation = new Conversation();
    const sent = { id: 7, mine: true, text: "hello", since: 1 };
    conversation.addUnsent(sent);
    conversation.stored(sent, 3);
    conversation.add({ mid: 3, mine: true, text: "hello", state: "stored" });
    return conversation.messages;
  });
  expect(messages).toEqual([{ id: 7, mid: 3, mine: true, text: "hello", since: 1, state: "stored" }]);
});
