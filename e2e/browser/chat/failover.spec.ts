import { requestToken } from "../../../node/clients/typescript/src/index.ts";
import { expect, test } from "../support/fixtures.ts";
import { choose, hasReceipt, LOGIN, register, say } from "./steps.ts";

test.use({ clusterOptions: { secondDataCenter: true } });

test("the page fails over to another data centre", async ({ open, cluster }) => {
  const tab = await open(LOGIN);
  const route = tab.page.waitForResponse(/\/route\?/).then((response) => response.json());
  await register(tab, "alice");
  const { dataCenters } = await route;
  tab.expectedUrls.push(
    ...dataCenters.flatMap(({ url }: { url: string }) => [url, new URL("/", url.replace("ws", "http")).href]),
  );
  // After each login the page asks its own server for a newer version.
  tab.expectedProblems.push(/net::ERR_CONNECTION_REFUSED/);

  // Accounts are replicated asynchronously.
  const { url } = dataCenters.find(({ url }: { url: string }) => !url.includes(new URL(cluster.url).host));
  await expect(() => requestToken(url, { name: "alice", password: "secret" })).toPass();

  const elsewhere = tab.page.waitForEvent("websocket", (socket) => !socket.url().includes(new URL(cluster.url).host));
  await cluster.kill();
  await elsewhere;
  await tab.shows("#connection", "Online");
  await choose(tab, "Notes to self");
  await say(tab, "from the west");
  await hasReceipt(tab, "from the west", "Sent");
});
