/** Tests the actions for stopped projects and waiting switchovers, and the selection of objects. */
import { expect, type Page } from "@playwright/test";
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import {
  act,
  button,
  downloaded,
  env,
  fill,
  inChinese,
  inspect,
  open,
  region,
  remedy,
  row,
  sql,
  take,
  test,
  textFile,
  unfold,
} from "./browser";

const TABLE = "CREATE TABLE orders (id INT PRIMARY KEY, note VARCHAR(9))";

const omsnode = (...words: string[]) =>
  execFileSync(env.CONSOLE_BINARY, ["--server", new URL(env.CONSOLE_URL).host, ...words], { encoding: "utf8" });
const show = (name: string) => JSON.parse(omsnode("--output", "json", "project", "show", name));
const stop = (page: Page, action: string) => page.getByRole("alert").filter({ has: button(page, action) });

/** Starts a project of a database of its name, and opens its page. */
async function launch(page: Page, name: string, { waits = true, spec = "" } = {}) {
  sql(
    "SOURCE",
    `CREATE DATABASE ${name}; USE ${name}; ${TABLE}; CREATE TABLE coupons LIKE orders;
     INSERT INTO orders VALUES (1, 'a'); INSERT INTO coupons VALUES (1, 'c')`,
  );
  const file = test.info().outputPath("spec.yaml");
  writeFileSync(file, `name: ${name}\nsource: src\ndestination: dst\ndatabases: [${name}]\n${spec}`);
  omsnode("project", "create", "-f", file, "--start", ...(waits ? ["--until", "verified"] : []));
  await page.goto(`/projects/${show(name).id}`);
}

async function arrives(table: string, rows: string) {
  await expect.poll(() => sql("DESTINATION", `SELECT GROUP_CONCAT(id, note ORDER BY id) FROM ${table}`)).toBe(rows);
}

/** Checks the stop in both languages, and that its action is on the screen at 420 px too. It ends in English. */
async function look(page: Page, name: string, labels: { en: string; zh: string }) {
  await expect(stop(page, labels.en)).toBeVisible();
  await inspect(page, `stop-${name}`);
  for (const [language, control] of [
    ["zh", "中文"],
    ["en", "English"],
  ] as const) {
    await page.locator("button", { hasText: control }).dispatchEvent("click");
    for (const width of [420, 1360]) {
      await page.setViewportSize({ width, height: 860 });
      const action = button(stop(page, labels[language]), labels[language]);
      await expect(action).toBeVisible();
      const box = (await action.boundingBox())!;
      expect(box.x + box.width).toBeLessThanOrEqual(width);
      const path = `${env.OMSNODE_SCREENSHOTS}/stop-${name}-${language}-${width}.png`;
      if (env.OMSNODE_SCREENSHOTS) await page.screenshot({ path, fullPage: true });
    }
  }
}

test("a dropped table is removed", async ({ page }) => {
  const remove = "Remove from the project and resume";
  await launch(page, "dropped");
  sql("SOURCE", "DROP TABLE dropped.coupons; INSERT INTO dropped.orders VALUES (2, 'b')");
  await look(page, "dropped-table", { en: remove, zh: "移出项目并恢复" });
  await expect(button(page, "The DDL is applied")).toBeHidden();
  await act(stop(page, remove), remove, { confirm: "dropped" });
  await expect(page.getByText(`Action taken: ${remove}`)).toBeVisible();
  await arrives("dropped.orders", "1a,2b");
  await arrives("dropped.coupons", "1c");
  await expect(stop(page, remove)).toBeHidden();
  await expect(row(page, "Change capture")).toContainText("Running");
  await expect(row(page, "Full import")).toContainText("Copied 2 rows from 2 tables.");
  await expect(row(page, "Schema migration")).toContainText("3 objects migrated.");
  await button(page, "中文").click();
  await expect(page.getByRole("main")).toContainText("2 张表，共 2 行");
});

test("a destination that has rows is replaced only after a confirmation", async ({ page }) => {
  const replace = "Replace the rows";
  sql("DESTINATION", `CREATE DATABASE filled; USE filled; ${TABLE}; INSERT INTO orders VALUES (9, 'foreign')`);
  await launch(page, "filled", { waits: false });
  await look(page, "not-empty", { en: replace, zh: "替换已有数据" });
  for (const name of ["Keep the rows", "Cancel the project"]) {
    await button(stop(page, name), name).click();
    await expect(button(page.getByRole("dialog"), name)).toBeDisabled();
    await button(page.getByRole("dialog"), "Close").click();
  }
  await arrives("filled.orders", "9foreign");
  await act(stop(page, replace), replace, { confirm: "filled" });
  await arrives("filled.orders", "1a");
});

test("a waiting switchover is confirmed", async ({ page }) => {
  const confirm = "Confirm that writes have stopped";
  await launch(page, "switching");
  sql("SOURCE", "CREATE TRIGGER switching.stamp BEFORE UPDATE ON switching.coupons FOR EACH ROW SET NEW.note = 't'");
  omsnode("project", "switchover", "start", "switching", "--without-way-back", "test", "--max-lag", "120");
  sql("SOURCE", "INSERT INTO switching.orders VALUES (2, 'last')");
  await look(page, "waiting-switchover", { en: confirm, zh: "确认写入已停止" });
  await expect(button(stop(page, confirm), "Cancel the switchover")).toBeVisible();
  await page.getByRole("link", { name: "Show the switchover" }).click();
  const trigger = row(page, "trigger/switching.stamp");
  await expect(trigger).toContainText("omsnode does this");
  await expect(trigger.getByRole("button")).toHaveCount(0);
  await expect(page.getByRole("link", { name: "Show the switchover" })).toBeHidden();
  for (const name of [/writes have stopped/i, /cancel/i])
    await expect(page.getByRole("button", { name })).toHaveCount(1);
  await inChinese(page, "checklist", async () => {
    await expect(trigger).toContainText("自动完成");
    await expect(region(page, "切换步骤")).not.toContainText(/[a-z]+ [a-z]+/);
  });
  await act(stop(page, confirm), confirm, { confirm: "switching" });
  await expect.poll(() => show("switching").switchovers[0].state, { intervals: [1000] }).toBe("done");
  await arrives("switching.orders", "1a,2last");
  expect(sql("DESTINATION", "SHOW TRIGGERS FROM switching")).toContain("stamp");
  await inspect(page, "checklist-done");
});

test("a difference has its correction SQL, and old addresses lead to their tabs", async ({ page }) => {
  await launch(page, "differing");
  sql("DESTINATION", "UPDATE differing.orders SET note = 'x'; INSERT INTO differing.orders VALUES (7, 'y')");
  await open(page, "Verification");
  await button(page, "Verify again").click();
  await expect(remedy(page, "repair-table")).toHaveClass("destructive");
  await expect(page.locator("[data-action]").first()).toHaveAttribute("data-action", "verify");
  await button(page, "Correction SQL").click();
  sql("DESTINATION", await downloaded(button(page, "Download")));
  await inspect(page, "correction");
  await arrives("differing.orders", "1a");

  const tabs = page.getByRole("navigation", { name: "Project" });
  for (const [path, tab, card] of [
    ["precheck", "Report", "Report"],
    ["assessment", "Report", "Report"],
    ["objects", "Tables", "Objects of the schema migration"],
    ["ddl", "Tables", "DDL of the source"],
    ["logs", "Summary", "Log"],
  ]) {
    await page.goto(`/projects/differing/${path}`);
    await expect(tabs.locator("[aria-current]")).toHaveText(tab);
    await expect(region(page, card)).toBeVisible();
  }
  await expect(tabs.getByRole("link")).toHaveCount(6);
});

test("a parked table has one panel, without fixed advice", async ({ page }) => {
  await launch(page, "shop", { spec: "incremental: {on_table_error: park}" });
  sql("DESTINATION", "ALTER TABLE shop.orders MODIFY note VARCHAR(1)");
  sql("SOURCE", "INSERT INTO shop.orders VALUES (2, 'long')");
  await expect(remedy(page, "recopy-table")).toHaveClass("destructive");
  await inspect(page, "parked");
  await expect(page.getByRole("main")).not.toContainText("What to do:");
  await page.getByRole("link", { name: "Show the tables" }).click();
  await expect(row(page, "shop.orders")).toHaveText([/Parked/]);
  await inChinese(page, "parked", async () => {
    await expect(row(page, "shop.orders")).toContainText("已搁置");
    await expect(page.getByRole("main")).not.toContainText("处理方法");
  });
  expect(await downloaded(button(page, "Download the list"))).toContain("\nshop,orders,shop,orders,,\n");
  await take(page, "rebuild-table", "shop");
  await arrives("shop.orders", "1a,2long");
});

test("objects are selected by rules and by a list that the command line reads alike", async ({ page }) => {
  sql(
    "SOURCE",
    `CREATE DATABASE listed; USE listed; ${TABLE}; CREATE TABLE old_log LIKE orders; CREATE TABLE \`=1,"<b>\` LIKE orders`,
  );
  await page.goto("/new");
  await fill(page, { "Project name": "listed", Source: "src (MariaDB)", Destination: "dst (MariaDB)" });
  await open(page, "2. Objects");
  await page.getByLabel("Select by wildcard rules").check();
  await fill(page, { Include: "listed.*\n\nlisted.orders=other.sales", Exclude: "listed.*_log" });
  await inChinese(page, "rules", () => expect(page.getByLabel("排除")).toHaveValue("listed.*_log"));
  const dialog = page.getByRole("dialog");
  await button(page, "Show the matches").click();
  await expect(row(dialog, "listed.")).toHaveCount(2);
  await expect(row(dialog, "listed.orders")).toContainText("other.sales");
  await button(dialog, "Close").click();

  const importList = async (text: string) => {
    await button(page, "Import a list").click();
    await dialog.getByLabel("CSV file").setInputFiles(textFile("objects.csv", text));
    await button(dialog, "Import a list").click();
  };
  const [spec, list] = ["spec.yaml", "objects.csv"].map((name) => test.info().outputPath(name));
  writeFileSync(spec, "name: listed\nsource: src\ndestination: dst\n");
  const header = "source_database;source_table;column_mapping;filter\r\n";
  for (const text of [
    await downloaded(button(page, "Download the list")),
    'Objects to migrate,\r\n"Wave 2, by Ann",\r\nSource Database,Source Table\r\nlisted,orders\r\n',
    `\uFEFFsep=;\r\n${header}listed;orders;id, note = \`a,b\`;-id < 0\r\n\r\nlisted;old_log;*, -note;`,
  ]) {
    await importList(text);
    await expect(dialog).toBeHidden();
    writeFileSync(list, text);
    expect(await downloaded(button(page, "Download the list"))).toBe(
      omsnode("project", "preview", "-f", spec, "--objects", list, "--csv"),
    );
  }
  await importList(`${header}listed;a;;\nlisted;a;;\nlisted;;;\nlisted;b;-note;\nlisted`);
  await expect(dialog).toContainText(/Line 3: .*twice.*Line 4: source_table.*Line 5: column_mapping.*Line 6/s);
  await button(dialog, "Close").click();

  await open(page, "4. Review");
  await inChinese(page, "report", () => expect(page.getByText("迁移对象：2 张表。")).toBeVisible());
  const report = region(page, "Report");
  await expect(report.locator(".notice.warn")).toContainText("not checked");
  await expect(report.locator(".good")).toHaveCount(0);
  await unfold(page, "The project as YAML");
  await expect(region(page, "The project as YAML")).toContainText("filter: -id < 0");
});

// Last, because it locks omsnode out of the destination.
test("a refused password leads to its data source", async ({ page }) => {
  await launch(page, "refused");
  await button(page, "Pause").click();
  await expect(button(page, "Resume")).toBeVisible();
  const user = env.DESTINATION_USER;
  for (const host of sql("DESTINATION", `SELECT host FROM mysql.user WHERE user = '${user}'`).split("\n"))
    sql("DESTINATION", `ALTER USER '${user}'@'${host}' IDENTIFIED BY 'rotated'`);
  sql("DESTINATION", `KILL USER '${user}'`);
  await button(page, "Resume").click();
  await page.getByRole("link", { name: "Open the data source dst" }).click();
  await expect(row(page, "MariaDB")).toHaveText([/^dst/]);
});
