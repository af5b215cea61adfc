/** Tests creating a replication group and restoring a row that lost a conflict. */
import { expect } from "@playwright/test";
import { act, button, fill, inspect, open, row, sql, test } from "./browser";

const note = (side: "SOURCE" | "DESTINATION") => sql(side, "SELECT note FROM shop.orders");

test("a group is created, drawn, and a losing row is restored", async ({ page }) => {
  sql(
    "SOURCE",
    `CREATE DATABASE shop; CREATE TABLE shop.orders (id INT PRIMARY KEY, note VARCHAR(9));
     INSERT INTO shop.orders VALUES (1, 'a')`,
  );
  await page.goto("/");
  await open(page, "Groups");
  await fill(page, { YAML: "name: shop\nsites: [east, west]\ndatabases: [shop]\nconflicts: {winner: priority}\n" });
  await button(page, "Apply the spec").click();
  await page.locator(".notice.good").getByRole("link", { name: "shop" }).click();
  await expect(page.getByText("All sites keep up with each other.")).toBeVisible({ timeout: 120_000 });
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
  const lost = row(page, "note = 'west'").first();
  await expect(lost).toContainText("note = 'east'");
  await inspect(page, "group-conflicts");
  await act(lost, "Restore");
  await expect.poll(() => [note("SOURCE"), note("DESTINATION")]).toEqual(["west", "west"]);
});
