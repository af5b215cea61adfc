/** Tests the project list: filters, batch operations and narrow screens. */
// The node has the projects tenant-1 to tenant-200, none of them started. Each has the label wave-N, its number modulo 4.
import { expect, type Page } from "@playwright/test";
import { act, button, env, fill, inspect, open, region, row, test } from "./browser";

test.describe.configure({ mode: "serial" });

const list = (page: Page) => region(page, "Projects");
const names = (page: Page) => list(page).getByRole("table").getByRole("link");

test("filters, order and page are kept in the URL", async ({ page }) => {
  await page.goto("/");
  await expect(list(page)).toContainText("1 to 25 of 200");
  await inspect(page, "overview-crowded");
  await fill(page, { "Sort by": "Newest first" });
  await expect(names(page).first()).toHaveText("tenant-200");
  await fill(page, { "Sort by": "Name", "With label": "wave-1" });
  await page.getByRole("radio", { name: "Inactive 200" }).check();
  await button(list(page), "Next").click();
  await expect(page).toHaveURL("/?order=name&label=wave-1&health=inactive&page=2");
  await page.reload();
  await expect(list(page)).toContainText("26 to 50 of 50");
  await expect(names(page).first()).toHaveText("tenant-101");

  await page.getByLabel("Search").pressSequentially("tenant-19");
  await expect(names(page)).toHaveText(["tenant-193", "tenant-197"]);
  await page.getByRole("radio", { name: "Failed 0" }).check();
  await page.getByRole("link", { name: "Remove the filters" }).click();
  await expect(list(page)).toContainText("1 to 25 of 200");
  await page.goto("/?page=99&order=unknown");
  await expect(list(page)).toContainText("176 to 200 of 200");
});

test("a batch reports each result, and leaves hidden projects alone", async ({ page }) => {
  const report = region(page, "Result of the batch");
  await page.goto("/?search=tenant-19");
  await page.getByLabel("Select all 11").check();
  await act(list(page), "Add labels", { Labels: "late, small" });
  await expect(page.getByRole("status").filter({ hasText: "Add labels: 11 of 11 done" })).toBeVisible();
  await act(list(page), "Remove labels", { Labels: "small" });
  await expect(row(list(page), "tenant-190").locator(".tag")).toHaveCount(2);
  await expect(row(list(page), "tenant-190")).toContainText("late");

  await act(list(page), "Pause");
  await expect(report).toContainText("Pause: 0 of 11 done");
  await expect(row(report, "tenant-190")).toContainText(/Not done\s*OMS-API-/);
  await inspect(page, "overview-batch");

  await fill(page, { "With label": "wave-1" });
  await act(list(page), "Delete", { confirm: "2" });
  await expect(report).toContainText("Delete: 2 of 2 done");
  await expect(page.getByRole("radio", { name: "All 198" })).toBeVisible();
  await open(page, "Audit");
  await expect(row(page, "LabelProject").filter({ hasText: 'project="tenant-190"' })).toHaveCount(2);
});

test("pages fit 420 px in both languages", async ({ page }) => {
  await page.goto("/");
  const project = await names(page).first().getAttribute("href");
  const pages = {
    overview: "/",
    project: `${project}`,
    switchover: `${project}/switchover`,
    "data-sources": "/data-sources",
    cluster: "/cluster",
    audit: "/audit",
    parameters: "/parameters",
  };
  const overflowing = () =>
    [...document.querySelectorAll("html, .card")]
      .filter((box) => box.scrollWidth > box.clientWidth)
      .map((box) => box.getAttribute("aria-label") ?? box.tagName);
  for (const language of ["zh", "en"]) {
    await page.evaluate((language) => localStorage.setItem("language", language), language);
    for (const [name, path] of Object.entries(pages)) {
      await page.goto(path);
      await expect(page.getByRole("heading", { level: 1 })).toBeVisible();
      await expect(page.locator(".loading")).toHaveCount(0);
      for (const width of [1280, 420]) {
        await page.setViewportSize({ width, height: 860 });
        await expect.poll(() => page.evaluate(overflowing), `${name}, ${language}, ${width} px`).toEqual([]);
        if (env.OMSNODE_SCREENSHOTS)
          await page.screenshot({
            path: `${env.OMSNODE_SCREENSHOTS}/${name}-${language}-${width}.png`,
            fullPage: true,
          });
      }
    }
  }
  expect((await page.getByRole("banner").boundingBox())?.height).toBeLessThan(60);
  await button(page, "Menu").click();
  await open(page, "Overview");
  await expect(list(page)).toBeVisible();
  await expect(page.getByRole("navigation", { name: "Pages" })).toBeHidden();
});
