import type { Cluster as Overview } from "../../../node/admin/console/types.d.ts";
import { pick, press } from "../chat/steps.ts";
import { expect, test } from "../support/fixtures.ts";
import { cells, checkAppearance, fact, openConsole, signIn } from "./steps.ts";

const API = "**/api/v1/cluster";

test.describe("one node", () => {
  test.use({ clusterOptions: { admin: true } });

  test("cluster data needs a token, which is never stored or put in a URL", async ({ open, cluster, request }) => {
    expect((await request.get(`${cluster.adminUrl}api/v1/cluster`)).status()).toBe(401);
    const policy = (await request.get(`${cluster.adminUrl}console`)).headers()["content-security-policy"];
    expect(policy).toMatch(/^default-src 'none';.*require-trusted-types-for 'script'/);

    const tab = await openConsole(open, cluster, "console/");
    tab.expectedProblems.push(/status of 401/);
    await tab.enter("#token", "not a tökén");
    await tab.shows("#alert", "only ASCII characters");
    await tab.enter("#token", "tim-admin-wrong");
    await tab.shows("#alert", "Sign-in failed. TIM-A102 unknown token");
    expect(await tab.page.content()).not.toContain("chat-0");
    await checkAppearance(tab, "sign-in");

    await signIn(tab, cluster);
    await expect(tab.at("#alert")).toBeEmpty();
    await expect(tab.at("#advice")).toContainText("TIM-N266");
    await tab.shows("#repartition", "No repartition is running");
    expect(await tab.page.context().storageState()).toEqual({ cookies: [], origins: [] });
    expect(await tab.page.evaluate(() => sessionStorage.length)).toBe(0);

    await tab.click("button", "Sign out");
    await expect(tab.at("#token")).toHaveValue("");
    expect(await tab.page.content()).not.toContain("chat-0");
    expect(tab.requests.filter((url) => url.includes("tim-admin"))).toEqual([]);
  });

  test("data is marked as stale while the node is down", async ({ open, cluster }) => {
    const tab = await openConsole(open, cluster);
    tab.expectedProblems.push(/net::ERR_|status of 503/);
    await signIn(tab, cluster);
    await cluster.kill();
    await tab.shows("#alert", /Stale: last updated .* not responding/);
    await expect(tab.at("#cluster")).toHaveClass("stale");
    await tab.shows("#nodes", "chat-0");
    await checkAppearance(tab, "stale");
    await cluster.start();
    await expect(tab.at("#alert")).toBeEmpty();
    await expect(tab.at("#cluster")).not.toHaveClass("stale");
  });

  test("markup in the data is shown as text, and only an admin acknowledges a rewind", async ({ open, cluster }) => {
    const markup = `<img src=x onerror="alert(1)">`;
    const tab = await openConsole(open, cluster);
    await tab.page.route(API, async (route) => {
      const overview: Overview = await (await route.fetch()).json();
      overview.clusterId = overview.nodes[0].name = overview.databases[0].engine = markup;
      overview.nodes[0].summary?.problems.push({ code: "TIM-S103", detail: markup, remedy: markup });
      const cause = { code: "TIM-S100", detail: markup, remedy: markup };
      overview.nodes[0].summary?.capacity?.push(cause);
      overview.nodes[0].summary?.slowRequests?.unshift({
        name: "tim.frame message",
        detail: markup,
        ageSeconds: 0,
        durationMilliseconds: 2040,
        error: "timeout",
        traceId: "4bf92f3577b34da6a3ce929d0e0e4736",
        messageId: "77",
        waits: [{ cause: "database", place: "d0", durationMilliseconds: 2000 }],
      });
      overview.rewind = { epoch: 7, closed: false, cause };
      const moves = [{ from: 0, until: 256, source: markup, target: "d0", bytes: 1 }];
      overview.balance = {
        state: "AwaitingApproval",
        message: markup,
        databases: [{ name: "d0", percent: 50, targetPercent: 100, plannedPercent: 100, bytes: 1, daysUntilFull: 9 }],
        plan: { id: "plan-0123abcd", bytes: 1, seconds: 2, moves, layout: [{ from: 0, database: "d0" }] },
      };
      overview.health.reason = markup;
      const peer = { name: markup, number: 2, sinceUnixMs: 0, oldestOwedSeconds: 9, filesMissing: 0, cause };
      const peers = [{ ...peer, state: "Unreachable", owed: 1200, clockOffsetMs: null }];
      overview.dataCenter = { name: "east", number: 1, phase: "Active", peers };
      await route.fulfill({ json: overview });
    });
    await signIn(tab, cluster);
    for (const place of ["#updated", "#nodes", "#databases", "#problems", "#capacity", "#rewind", "#slow"])
      await tab.shows(place, markup);
    await tab.shows("#slow", /2,040 ms timeout.*database \(d0\) 2,000 ms.*Trace 4bf92f.*Message 77/s);
    await tab.shows("#health", markup);
    await tab.shows("#centres", /<img.*Unreachable Unconfirmed changes: 1,200\. TIM-S100/);
    await expect(tab.at("img, #rewind button")).toHaveCount(0);

    await press(tab, "Sign out");
    await tab.enter("#token", cluster.tokens?.admin ?? "");
    await press(tab, "Acknowledge");
    tab.expectedProblems.push(/status of 400/);
    await pick(tab, "Acknowledge");
    await tab.shows("dialog [role=alert]", "the cluster has had no rewind");
    const bodies: unknown[] = [];
    await tab.shows("#balance", /50% → 100%.*under 1 MiB.*Days until full: 9.*plan-0123abcd moves.*slots 0–255/s);
    await tab.page.route(`${API}/rewind/acknowledge`, (route) => {
      bodies.push(route.request().postDataJSON());
      return route.fulfill({ status: 204 });
    });
    await pick(tab, "Acknowledge");
    await expect(tab.at("dialog")).toHaveCount(0);
    expect(bodies).toEqual([{ epoch: 7 }]);
    await tab.page.unrouteAll({ behavior: "wait" });
  });
});

test.describe("three nodes", () => {
  const config = '[partitioning]\nlayout = [{ from = 0, database = "d0" }]';
  test.use({ clusterOptions: { admin: true, nodes: 3, databases: ["d0", "d1"], config } });

  test("the page follows load and a throttled split", async ({ open, cluster }) => {
    const tab = await openConsole(open, cluster);
    await signIn(tab, cluster);
    await expect(cells(tab, "#databases", "d1")).toHaveText(["None", "0%", /./]);
    await cluster.chat(1, 2);
    await cluster.split({ at: 1024, rowsPerSecond: 2 });
    await expect(fact(tab, "Nodes serving")).toHaveText("3 of 3");
    await expect(fact(tab, "Sessions")).toHaveText("2");
    await expect(fact(tab, "Messages/s")).toHaveText(/[1-9]/);
    await expect(cells(tab, "#nodes", "chat-1")).toHaveText(["Serving", /^\d+\.\d+\.\d+/, "1", /[1-9]/]);
    await expect(cells(tab, "#nodes", "chat-2")).toHaveText(["Serving", /^\d+\.\d+\.\d+/, "1", "0"]);

    await tab.shows("#repartition", "Split: slots 1024–1048575 from d0 to d1");
    await tab.shows("#repartition .badge", "Copying");
    await expect(fact(tab, "Rows copied")).toHaveText(/^[1-9][\d,]*( of about [\d,]+)?$/);
    await expect(fact(tab, "Rows per second")).toContainText("(limit 2)");
    await expect(fact(tab, "Copy ETA")).toHaveText(/\d+ (s|min)/);
    await expect(tab.page.getByRole("progressbar")).toHaveAttribute("value", /^[1-9]\d?$/);
    // On a busy machine, the cutover would never catch up with the chat.
    await cluster.stopChat();
    await checkAppearance(tab, "copying");

    await cluster.updateSplit({ paused: true, rowsPerSecond: 2, rollbackWindowSeconds: 600 });
    await tab.shows("#repartition .badge", "Paused");
    await cluster.updateSplit({ approved: true, rollbackWindowSeconds: 600 });
    await expect(fact(tab, "Rollback window closes in")).toContainText("min");
    await cluster.updateSplit({ approved: true });
    await tab.shows("#repartition .badge", "Succeeded");
    await expect(cells(tab, "#databases", "d0")).toHaveText(["0–1023", "0.0977%", /./]);
    await expect(cells(tab, "#databases", "d1")).toHaveText(["1024–1048575", "99.9%", /./]);
    // Another node than the serving one has acknowledged the messages.
    await tab.shows("#rate", /peak [\d.]*[1-9]/);
    await tab.shows("#latency", /p99 .*peak [\d.,]+ ms/);
  });

  test("stalled and failed nodes are shown as such", async ({ open, cluster }) => {
    const tab = await openConsole(open, cluster);
    await cluster.killPeer(2);
    await cluster.stall(1);
    await signIn(tab, cluster);
    for (const name of ["chat-1", "chat-2"]) {
      await expect(cells(tab, "#nodes", name)).toHaveText(["Unreachable", "–", "–", "–"]);
    }
    await expect(fact(tab, "Nodes serving")).toHaveText("1 of 3");
    await tab.shows("#health", /DEGRADED.*2 of 3 nodes are not responding: chat-1, chat-2/);
    await expect(fact(tab, "Sessions")).toHaveText(["0", "Excludes 2 nodes"]);
    await tab.shows("#problems li", /chat-0 TIM-N111 .*Fix: /);
    await tab.shows("#problems li", /TIM-N104 not responding/);
    await checkAppearance(tab, "degraded");
  });
});
