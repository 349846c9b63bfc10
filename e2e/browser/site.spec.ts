import { execFileSync } from "node:child_process";
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { expect, test } from "@playwright/test";

declare const mermaid: { parse(source: string): Promise<unknown> };

/** Returns the HTML of each diagram's source, with the page that has it. */
function diagramsIn(site: string): [string, string][] {
  const pages = readdirSync(site, { recursive: true, encoding: "utf8" }).filter((name) => name.endsWith(".html"));
  return pages.flatMap((name) => {
    const diagrams = readFileSync(join(site, name), "utf8").match(/<pre class="mermaid".*?<\/pre>/gs) ?? [];
    return diagrams.map((diagram): [string, string] => [name, diagram]);
  });
}

/** Returns the number of diagrams in the Markdown pages of a directory. */
function countSources(docs: string): number {
  const pages = readdirSync(docs, { recursive: true, encoding: "utf8" }).filter((name) => name.endsWith(".md"));
  return pages.flatMap((name) => readFileSync(join(docs, name), "utf8").match(/```mermaid/g) ?? []).length;
}

test("the site draws its diagrams and searches without a server or a network", async ({ page }, { project }) => {
  const site = mkdtempSync(join(tmpdir(), "site-"));
  const faults: string[] = [];
  page.on("request", (request) => {
    if (!/^(file|data|blob):/.test(request.url())) faults.push(`requested ${request.url()}`);
  });
  page.on("pageerror", (error) => faults.push(error.message));
  try {
    execFileSync(join(project.testDir, "../site/build"), [site]);
    await page.setViewportSize({ width: 1280, height: 800 });
    await page.goto(pathToFileURL(join(site, "architecture.html")).href);
    // The theme replaces a diagram's source once it has drawn it.
    await expect(page.locator("div.mermaid").first()).toBeVisible();

    const diagrams = diagramsIn(site);
    expect(diagrams.length).toBe(countSources(join(project.testDir, "../../docs")));
    for (const [name, diagram] of diagrams) {
      const parsing = page.evaluate(async (html) => {
        await mermaid.parse(new DOMParser().parseFromString(html, "text/html").body.textContent ?? "");
      }, diagram);
      await parsing.catch((error: Error) => faults.push(`${name}: ${error.message}`));
    }

    const search = page.getByRole("textbox", { name: "Search" });
    await search.pressSequentially("restore a backup");
    await expect(page.locator(".md-search-result__link").first()).toHaveAttribute("href", /restore\.html/);
    await search.clear();
    await search.pressSequentially("TIM-C101");
    await page.locator(".md-search-result__link", { hasText: "UnknownField" }).first().click();
    await expect(page).toHaveURL(/reference\/errors\.html.*#tim-c101/);
    expect(faults).toEqual([]);
  } finally {
    rmSync(site, { recursive: true });
  }
});
