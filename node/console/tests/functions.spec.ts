/** Tests table repair, labels, templates, cluster settings, API keys, conflicts and alerts. */
// Runs after migration.spec.ts, with its users and data sources.
import { expect, type Page } from "@playwright/test";
import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { act, button, env, fill, inspect, logIn, open, region, row, sql, take, test } from "./browser";

const confirm = "depot";

test.describe.configure({ mode: "serial" });

const main = (page: Page) => page.getByRole("main");
const arrives = (query: string, expected: string) => expect.poll(() => sql("DESTINATION", query)).toBe(expected);

function omsnode(words: string[], tokenFile = env.CONSOLE_TOKEN_FILE) {
  const options = ["--server", new URL(env.CONSOLE_URL).host, "--api-token-file", tokenFile, "--output", "json"];
  return execFileSync(env.CONSOLE_BINARY, [...options, ...words], {
    encoding: "utf8",
    stdio: "pipe",
    timeout: 180_000,
  });
}

function saved(name: string, content: string) {
  const file = test.info().outputPath(name);
  writeFileSync(file, content);
  return file;
}

/** Starts a project that moves the database of its name. */
function start(name: string, options: object) {
  const spec = { name, source: "mariadb", destination: "oceanbase", databases: [{ name }], ...options };
  omsnode(["project", "create", "-f", saved("spec.json", JSON.stringify(spec))]);
  omsnode(["project", "start", name]);
}

async function enter(page: Page, path: string, user = "ann") {
  await page.goto(path);
  await logIn(page, user);
}

/** Also checks that a narrow page does not scroll sideways. */
async function inspectNarrow(page: Page, name: string) {
  await inspect(page, name);
  const size = page.viewportSize()!;
  await page.setViewportSize({ width: 420, height: size.height });
  expect.soft(await page.evaluate(() => document.documentElement.scrollWidth), name).toBeLessThanOrEqual(420);
  if (env.OMSNODE_SCREENSHOTS)
    await page.screenshot({ path: `${env.OMSNODE_SCREENSHOTS}/${name}-narrow.png`, fullPage: true });
  await page.setViewportSize(size);
}

test("tables are repaired, copied, rebuilt, added and removed", async ({ page }) => {
  const table = (name: string) =>
    `CREATE TABLE depot.${name} (id INT PRIMARY KEY, v VARCHAR(20)); INSERT INTO depot.${name} VALUES (1, 'one');`;
  sql("SOURCE", `CREATE DATABASE depot; ${["bins", "items", "spare", "taken"].map(table).join("")}`);
  start("depot", {
    databases: [{ name: "depot", exclude: ["spare", "taken"] }],
    full: { max_rows_per_second: 4321 },
    incremental: { on_bad_value: "skip" },
  });
  await enter(page, "/projects/depot/tables");
  const tables = region(page, "Tables");
  const changes = region(page, "Additions and removals");
  const settled = () => omsnode(["project", "watch", "depot", "--until", "verified"]);
  const use = async (name: string, action: string) => {
    await tables.getByLabel(`depot.${name}`).check();
    await act(tables, action, { confirm });
  };
  settled();

  sql("DESTINATION", "ALTER TABLE depot.items MODIFY v VARCHAR(5)");
  sql("SOURCE", "INSERT INTO depot.items VALUES (2, 'much too long')");
  await expect(row(tables, "depot.items")).toContainText("Incomplete");
  await expect(row(region(page, "Skipped changes"), "depot.items")).toContainText(/id.* = 2/);
  await tables.getByLabel("depot.items").check();
  await inspectNarrow(page, "tables-incomplete");
  await use("items", "Rebuild");
  await arrives("SELECT v FROM depot.items WHERE id = 2", "much too long");
  settled();

  for (const action of ["Repair", "Recopy"]) {
    sql("DESTINATION", "UPDATE depot.bins SET v = 'planted'");
    await use("bins", action);
    await arrives("SELECT v FROM depot.bins", "one");
    settled();
    await expect(row(tables, "Streaming")).toHaveCount(2);
  }

  const add = async (name: string) => {
    await button(tables, "Add tables").click();
    await button(page, "Tables of depot").click();
    await page.getByLabel(name, { exact: true }).check();
    await expect(page.getByLabel("bins", { exact: true })).toBeHidden();
    if (name === "spare") await inspectNarrow(page, "tables-add");
    await button(page, "Add the selected tables").click();
  };
  await add("spare");
  await expect(row(changes, "depot.spare")).toContainText("Succeeded");
  await arrives("SELECT v FROM depot.spare", "one");

  sql("DESTINATION", table("taken").replace("'one'", "'foreign'"));
  await add("taken");
  await expect(page.getByRole("alert").filter({ hasText: "OMS-IMPORT-0001" })).toHaveCount(1);
  await expect(row(changes, "depot.taken")).toContainText("Failed");
  await inspectNarrow(page, "tables-addition-failed");
  await take(page, "abort-addition", confirm);
  await expect(row(changes, "depot.taken")).toContainText("Aborted");
  expect(sql("DESTINATION", "SELECT v FROM depot.taken")).toBe("foreign");

  sql("SOURCE", table("late"));
  await button(row(region(page, "New tables that are not replicated"), "depot.late"), "Add").click();
  await expect(row(changes, "depot.late")).toContainText("Succeeded");
  await arrives("SELECT v FROM depot.late", "one");

  await use("spare", "Remove");
  await expect(row(tables, "depot.spare")).toBeHidden();
  sql("SOURCE", "UPDATE depot.spare SET v = 'two'; UPDATE depot.late SET v = 'two'");
  await arrives("SELECT v FROM depot.late", "two");
  expect(sql("DESTINATION", "SELECT v FROM depot.spare")).toBe("one");
  await expect(row(tables, "Streaming")).toHaveCount(3);
});

test("a project is labelled and made a template; a data source is copied", async ({ page }) => {
  await enter(page, "/projects/depot/settings");
  await act(main(page), "Edit labels", { "Labels to add": "eu, old" });
  await expect(region(page, "The project as YAML")).toContainText(/labels:\s*- eu\s*- old/);
  await button(page, "Edit labels").click();
  await page.getByLabel("Remove the label old").check();
  await button(page.getByRole("dialog"), "Edit labels").click();
  await expect(region(page, "The project as YAML")).toContainText(/labels:\s*- eu\s*source/);

  await act(main(page), "Save as template", { Name: "throttled" });

  await open(page, "Data sources");
  await act(row(page, "oceanbase"), "Make a copy", { Name: "twin" });
  await button(row(page, "twin"), "Test").click();
  await expect(page.getByRole("dialog")).toContainText("Connected in");
  await page.keyboard.press("Escape");
  await act(row(page, "twin"), "Delete", { confirm: "twin" });

  await open(page, "Templates");
  await row(page, "throttled").getByText("YAML").click();
  await expect(row(page, "throttled")).toContainText("max_rows_per_second: 4321");
  await inspectNarrow(page, "templates");
  await button(row(page, "throttled"), "New project").click();
  await fill(page, { "Project name": "third" });
  await page.getByLabel("Source", { exact: true }).selectOption("mariadb");
  await page.getByLabel("Destination", { exact: true }).selectOption("oceanbase");
  await page.getByRole("link", { name: "Continue" }).click();
  await button(page, "Tables of depot").click();
  await page.getByLabel("spare", { exact: true }).check();
  await open(page, "4. Review");
  await button(page, "Save without starting").click();
  await open(page, "Settings");
  await expect(region(page, "The project as YAML")).toContainText("max_rows_per_second: 4321");
  await act(main(page), "Delete", { confirm: "third" });
  await open(page, "Templates");
  await act(row(page, "throttled"), "Delete", { confirm: "throttled" });
  await expect(main(page)).toContainText("No templates");
});

test("the cluster is tuned and backed up, and an API key is made and revoked", async ({ page }) => {
  await enter(page, "/cluster");
  const node = page.getByRole("article");
  const sync = node.getByRole("listitem").filter({ hasText: /depot incr-sync/ });
  await act(sync, "Freeze", { Reason: "maintenance" });
  await expect(sync).toContainText("Frozen: maintenance");
  await act(node, "Set quota", { "Components that the node may run": "77" });
  await expect(node).toContainText("Quota of components: 77");
  await act(main(page), "Set preferred regions", { "Preferred regions": "default" });
  await expect(main(page)).toContainText(/Preferred regions\s*default/);
  await inspectNarrow(page, "cluster-tuned");
  await button(sync, "Unfreeze").click();
  await expect(sync).not.toContainText("Frozen");

  const download = page.waitForEvent("download");
  await button(page, "Download a backup").click();
  const key = env.CONSOLE_TOKEN_FILE.replace(/local\.token$/, "secret.key");
  const backup = await (await download).path();
  expect(readFileSync(backup).length).toBeGreaterThan(0);
  omsnode(["--yes", "admin", "restore", backup, "--key", key, "--data-dir", test.info().outputPath("restored")]);

  await open(page, "API keys");
  await button(page, "Create API key").click();
  const dialog = page.getByRole("dialog");
  await fill(dialog, { "What it is for (optional)": "nightly", User: "vera" });
  await button(dialog, "Create API key").click();
  const token = saved("token", await dialog.getByText(/^omsnode-api\./).innerText());
  await button(dialog, "Close").click();
  expect(omsnode(["project", "list"], token)).toContain("depot");
  await expect(row(page, "nightly")).toContainText("vera");
  await inspectNarrow(page, "api-keys");
  await act(row(page, "nightly"), "Revoke", { confirm: "vera" });
  expect(() => omsnode(["project", "list"], token)).toThrow(/OMS-API-0012/);
});

test("a viewer is offered none of it", async ({ page }) => {
  await enter(page, "/projects/depot/tables", "vera");
  await expect(row(region(page, "Tables"), "depot.bins")).toBeVisible();
  await expect(main(page).getByRole("button").or(main(page).getByRole("checkbox"))).toHaveText(["Download the list"]);
});

test("a released project is copied", async ({ page }) => {
  await enter(page, "/projects/depot");
  await button(page, "Pause").click();
  await act(main(page), "Release", { confirm });
  await expect(button(page, "Delete")).toBeVisible();
  await act(main(page), "Make a copy", { "Project name": "depot-again" });
  await expect(page.getByRole("heading", { level: 1 })).toHaveText("depot-again");
  await open(page, "Tables");
  await expect(row(region(page, "Tables"), "depot.")).toHaveCount(3);
  await act(main(page), "Delete", { confirm: "depot-again" });
});

test("a conflict is shown, and an alert is silenced", async ({ page }) => {
  sql(
    "SOURCE",
    `CREATE DATABASE ledger; CREATE TABLE ledger.sums (id INT PRIMARY KEY, v VARCHAR(20));
    INSERT INTO ledger.sums VALUES (1, 'one')`,
  );
  start("ledger", { conflicts: { winner: "source" }, alert_level: "high" });
  omsnode(["project", "watch", "ledger", "--until", "verified"]);
  sql("DESTINATION", "UPDATE ledger.sums SET v = 'theirs'");
  sql("SOURCE", "UPDATE ledger.sums SET v = 'ours'");
  await arrives("SELECT v FROM ledger.sums", "ours");
  await enter(page, "/projects/ledger/conflicts");
  await expect(row(region(page, "Rows that were changed at both ends"), "ledger.sums")).toContainText(
    /id = 1.*Kept.*Given up.*theirs/s,
  );
  await inspectNarrow(page, "conflicts");

  sql("DESTINATION", "DROP TABLE ledger.sums");
  sql("SOURCE", "UPDATE ledger.sums SET v = 'again'");
  await open(page, "Alerts");
  const alert = row(region(page, "Open alerts"), "ledger").first();
  await act(alert, "Silence");
  await expect(alert).toContainText("Silenced until");
  await button(alert, "End the silence").click();
  await expect(alert).not.toContainText("Silenced until");
});
