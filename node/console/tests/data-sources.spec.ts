/** Tests the data source forms for OCP tenants, TiDB and HBase. */
import { expect } from "@playwright/test";
import { act, button, env, fill, inspect, region, row, test } from "./browser";

test("a tenant of OCP becomes a data source", async ({ page }) => {
  await page.goto("/data-sources");
  const platform = region(page, "OceanBase Cloud Platform");
  await act(platform, "Associate OCP", { Name: "east", Address: env.OCP, User: "viewer", Password: env.OCP_PASSWORD });
  await expect(row(platform, "east")).toContainText("4.2.1");
  await act(row(platform, "east"), "Add a tenant", {
    Name: "trade",
    Cluster: `prod (4.2.1.3, 127.0.0.1:${env.PORT})`,
    "Tenant in MySQL mode": "trade",
    User: "oms",
    Password: env.PASSWORD,
  });
  const created = row(region(page, "Databases and message queues"), "oms@trade#prod");
  await expect(created).toContainText("Redo log");
  await inspect(page, "data-sources-ocp");

  await button(created, "Edit").click();
  const dialog = page.getByRole("dialog");
  await fill(dialog, { Capture: "Binlog Service" });
  await button(dialog, "Edit").click();
  await expect(dialog).toContainText("OMS-SRC-0034");
  await expect(dialog).toContainText("ODP reaches no Binlog Service");
  await button(dialog, "Close").click();

  await act(row(platform, "east"), "Dissociate", { confirm: "east" });
  await expect(row(platform, "east")).toHaveCount(0);
  await expect(created).toBeVisible();
});

test("the forms of TiDB and HBase send what these take", async ({ page }) => {
  await page.goto("/data-sources");
  await button(page, "Add data source").click();
  const dialog = page.getByRole("dialog");
  const field = (label: string) => dialog.getByLabel(label, { exact: true });

  await fill(dialog, { Kind: "TiDB" });
  await expect(field("Port")).toHaveValue("4000");
  await expect(field("Changefeed's Kafka")).toHaveValue("");
  await expect(field("Changefeed's topic")).toHaveCount(0);
  await expect(field("Standby")).toHaveCount(0);
  await fill(dialog, { Host: "127.0.0.1", Port: env.PORT, User: "oms", Password: env.PASSWORD });
  await button(dialog, "Test connection").click();
  await expect(dialog).toContainText("not tidb");

  await fill(dialog, { Kind: "HBase" });
  await expect(field("Port")).toHaveValue("2181");
  await expect(field("Password")).toHaveCount(0);
  await expect(field("TLS")).toHaveCount(0);
  await fill(dialog, { Host: "127.0.0.1", Port: env.PORT, "ZooKeeper path": "/hbase-unsecure" });
  const sent = page.waitForRequest(/TestDataSource/);
  await button(dialog, "Test connection").click();
  expect((await sent).postDataBuffer()?.toString("latin1")).toContain("/hbase-unsecure");
  await inspect(page, "data-source-hbase");
});
