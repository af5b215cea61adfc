/** Tests creating a project that publishes to Kafka. */
import { expect } from "@playwright/test";
import { act, button, env, fill, inspect, open, region, row, test, unfold } from "./browser";

test("a project to Kafka is made", async ({ page }) => {
  await page.goto("/new");
  await act(page.getByRole("main"), "Add data source", {
    Name: "brokers",
    Kind: "Kafka",
    Host: env.BROKERS,
    TLS: "Required, with a checked certificate",
    "TLS roots": env.CA,
    "TLS certificate": env.CERTIFICATE,
    "TLS key": env.KEY,
  });
  await fill(page, { "Project name": "events", Source: "src (MariaDB)", Destination: "brokers (Kafka)" });
  await expect(page.getByLabel("Verification: compare")).not.toBeChecked();
  await page.getByRole("link", { name: "Continue" }).click();
  await page.getByLabel("shop", { exact: true }).check();
  await page.getByRole("link", { name: "Continue" }).click();
  await expect(page.getByLabel("DDL of the source").locator("option:checked")).toHaveText("Replicate");
  await expect(page.getByLabel("After an error of one table").locator("option:checked")).toHaveText(/^Park/);
  await fill(page, { Format: "debezium" });
  expect(await page.evaluate(() => sessionStorage.getItem("draft"))).toContain('"sendTruncates":true');
  await fill(page, { Format: "canal", Topic: "changes", Compression: "lz4" });
  await page.getByRole("link", { name: "Continue" }).click();
  await unfold(page, "What moves");
  await unfold(page, "The project as YAML");
  await expect(row(region(page, "Report").locator("details"), "shop.items")).toContainText("changes");
  await expect(region(page, "The project as YAML")).toContainText(/kafka:\s+format: canal\s+topic: changes/);
  await expect(region(page, "The project as YAML")).toContainText("compression: lz4");
  await expect(region(page, "The project as YAML")).not.toContainText("debezium");
  await inspect(page, "new-review-kafka");
  await button(page, "Create and start").click();
  await expect(row(page, "Full import")).toContainText("Finished");
  await expect(page.getByText("Healthy", { exact: true })).toBeVisible();
  await expect(row(page, "Full import")).toContainText("100");
  await open(page, "Settings");
  await expect(region(page, "The project as YAML")).toContainText("destination: brokers");
});
