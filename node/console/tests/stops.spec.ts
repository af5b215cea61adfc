/** Tests the actions that the console offers for stopped projects and waiting switchovers. */
import { expect, type Page } from "@playwright/test";
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { act, button, env, inspect, sql, test } from "./browser";

const TABLE = "CREATE TABLE orders (id INT PRIMARY KEY, note VARCHAR(9))";

const omsnode = (...words: string[]) =>
  execFileSync(env.CONSOLE_BINARY, ["--server", new URL(env.CONSOLE_URL).host, ...words], { encoding: "utf8" });
const show = (name: string) => JSON.parse(omsnode("--output", "json", "project", "show", name));
const stop = (page: Page, action: string) => page.getByRole("alert").filter({ has: button(page, action) });

/** Starts a project of a database of its name, and opens its page. */
async function launch(page: Page, name: string, ...options: string[]) {
  sql(
    "SOURCE",
    `CREATE DATABASE ${name}; USE ${name}; ${TABLE}; CREATE TABLE coupons LIKE orders;
     INSERT INTO orders VALUES (1, 'a'); INSERT INTO coupons VALUES (1, 'c')`,
  );
  const file = test.info().outputPath("spec.yaml");
  writeFileSync(file, `name: ${name}\nsource: src\ndestination: dst\ndatabases: [${name}]\n`);
  omsnode("project", "create", "-f", file, "--start", ...options);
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
  await launch(page, "dropped", "--until", "verified");
  sql("SOURCE", "DROP TABLE dropped.coupons; INSERT INTO dropped.orders VALUES (2, 'b')");
  await look(page, "dropped-table", { en: remove, zh: "移出项目并恢复" });
  await expect(button(page, "The DDL is applied")).toBeHidden();
  await act(stop(page, remove), remove, { confirm: "dropped" });
  await expect(page.getByText(`Action taken: ${remove}`)).toBeVisible();
  await arrives("dropped.orders", "1a,2b");
  await arrives("dropped.coupons", "1c");
  await expect(stop(page, remove)).toBeHidden();
  await button(page, "中文").click();
  await expect(page.getByRole("main")).toContainText("2 张表，共 2 行");
});

test("a destination that has rows is replaced only after a confirmation", async ({ page }) => {
  const replace = "Replace the rows";
  sql("DESTINATION", `CREATE DATABASE filled; USE filled; ${TABLE}; INSERT INTO orders VALUES (9, 'foreign')`);
  await launch(page, "filled");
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
  await launch(page, "switching", "--until", "verified");
  omsnode("project", "switchover", "start", "switching", "--without-way-back", "test", "--max-lag", "120");
  sql("SOURCE", "INSERT INTO switching.orders VALUES (2, 'last')");
  await look(page, "waiting-switchover", { en: confirm, zh: "确认写入已停止" });
  await expect(button(stop(page, confirm), "Cancel the switchover")).toBeVisible();
  await act(stop(page, confirm), confirm);
  await expect.poll(() => show("switching").switchovers[0].state, { intervals: [1000] }).toBe("done");
  await arrives("switching.orders", "1a,2last");
});
