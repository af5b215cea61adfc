/** Tests a replication group: its form, conflicts, repair and failure. */
import { expect } from "@playwright/test";
import type { RowConflict } from "../generated/oms/v1/project_pb";
import { finalDecisions } from "../src/api/conflicts";
import { act, button, fill, inChinese, inspect, open, region, row, sql, test, unfold } from "./browser";

test.describe.configure({ mode: "serial" });

const note = (side: "SOURCE" | "DESTINATION") => sql(side, "SELECT note FROM shop.orders");

test("a group is created, drawn, and a losing row is restored", async ({ page }) => {
  sql(
    "SOURCE",
    `CREATE DATABASE shop; CREATE TABLE shop.orders (id INT PRIMARY KEY, note VARCHAR(9));
     INSERT INTO shop.orders VALUES (1, 'a')`,
  );
  await page.goto("/");
  await open(page, "Groups");
  await inChinese(page, "group-form", () => expect(page.getByLabel("east")).toBeVisible());
  await fill(page, { Name: "shop", "Winner of a conflict": "The site with priority" });
  for (const name of ["east", "west", "shop"]) await page.getByRole("checkbox", { name }).check();
  await expect(page.getByLabel("Keep writes to different columns of a row")).toBeChecked();
  await inspect(page, "group-form");
  await button(page, "Create the group").click();
  await page.locator(".notice.good").getByRole("link", { name: "shop" }).click();
  await expect(page.locator("h1 + .badge")).toHaveText("Healthy");
  await expect(page.locator(".site", { hasText: "Active" })).toHaveCount(2);
  const picture = page.getByRole("img", { name: "Sites and the lag of each direction" });
  await expect(picture.locator(".site")).toHaveCount(2);
  await expect(picture.locator(".link")).toHaveCount(2);
  await expect(row(page, "west → east")).toContainText("Healthy");
  await inspect(page, "group");

  await button(page, "Pause").click();
  await expect(row(page, "Healthy")).toHaveCount(0);
  sql("SOURCE", "UPDATE shop.orders SET note = 'east'");
  sql("DESTINATION", "UPDATE shop.orders SET note = 'west'");
  await button(page, "Resume").click();
  await expect.poll(() => note("DESTINATION")).toBe("east");

  await page.getByRole("link", { name: "Conflicts", exact: true }).click();
  const lost = row(page, "note = 'west'");
  await button(page, "Wait until equal").click();
  await expect(page.getByText("All earlier writes are at every site.")).toBeVisible();
  await page.reload();
  await expect(lost).toHaveText([/Kept.*note = 'east'.*Given up.*note = 'west'/s]);
  await inspect(page, "group-conflicts");
  await act(lost, "Restore");
  await expect.poll(() => [note("SOURCE"), note("DESTINATION")]).toEqual(["west", "west"]);
});

test("the form does not overwrite a group", async ({ page }) => {
  await page.goto("/groups");
  await unfold(page, "Edit as YAML");
  await fill(page, { YAML: "name: shop\nsites: [west, east]\ndatabases: [shop]\n" });
  await expect(page.getByLabel("Name", { exact: true })).toBeDisabled();
  await button(page, "Create the group").click();
  await expect(page.getByRole("dialog")).toContainText("A group named shop exists already.");
});

test("a repair gives all sites the rows of the chosen one", async ({ page }) => {
  await page.goto("/groups/shop");
  await button(page, "Wait until equal").click();
  await expect(page.getByText("All earlier writes are at every site.")).toBeVisible();
  sql("DESTINATION", "SET sql_log_bin = 0; UPDATE shop.orders SET note = 'unlogged'");
  await act(page.getByRole("main"), "Repair", { "The site that is right": "west", confirm: "shop" });
  expect([note("SOURCE"), note("DESTINATION")]).toEqual(["unlogged", "unlogged"]);
});

test("a failed group is counted and listed in the overview", async ({ page }) => {
  sql("DESTINATION", "ALTER TABLE shop.orders ADD misplaced INT");
  await page.goto("/");
  await page.getByRole("radio", { name: "Failed 1" }).check();
  const listed = row(region(page, "Projects"), "east ⇄ west");
  await expect(listed).toContainText("OMS-");
  await expect(listed.getByRole("checkbox")).toHaveCount(0);
  await inspect(page, "overview-group");
  await listed.getByRole("link", { name: "shop" }).click();
  await expect(page).toHaveURL(/\/groups\//);
});

test("overruled and repeated conflict records give way to the final decision", () => {
  // A record is written as its key, the kept value and the lost one.
  const decide = (...records: string[]) => {
    const cell = (value: string) => [{ column: "c", value }];
    const all = records.map(([key, kept, lost]) => ({ key: cell(key), kept: cell(kept), lost: cell(lost) }));
    return finalDecisions(all as RowConflict[]).map(
      ({ key, kept, lost }) => key[0].value + kept[0].value + lost[0].value,
    );
  };
  expect(decide("1ab", "1ba", "1ba")).toEqual(["1ba"]);
  expect(decide("1ba", "1cb", "1ca")).toEqual(["1cb", "1ca"]);
  expect(decide("1ab", "2ba", "1cd")).toEqual(["1ab", "2ba", "1cd"]);
});
