/** Tests a whole migration in the console, beginning with the first user. */
import { expect, type Page } from "@playwright/test";
import { execFileSync } from "node:child_process";
import { copyFileSync, rmSync, writeFileSync } from "node:fs";
import { extname } from "node:path";
import {
  act,
  button,
  downloaded,
  env,
  fill,
  inspect,
  logIn,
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

const TAG = "<script>alert(1)</script>";
const VALUE = "<img src=x onerror=alert(2)>";
const NAME = "shop-to-oceanbase";
const confirm = NAME;

test.describe.configure({ mode: "serial" });

// A slow node shows an alert, too.
const failure = (page: Page) => page.getByRole("alert").filter({ hasText: "OMS-" });
const main = (page: Page) => page.getByRole("main");

async function enter(page: Page, user: string, view?: string) {
  await page.goto("/");
  await logIn(page, user);
  if (!view) return;
  await page.getByRole("link", { name: NAME }).first().click();
  await open(page, view);
}

async function arrives(query: string, expected: string) {
  await expect.poll(() => sql("DESTINATION", query)).toBe(expected);
}

test("the first user is made, and the first view is small", async ({ page }) => {
  const sizes: Promise<number>[] = [];
  page.on("requestfinished", (request) => sizes.push(request.sizes().then((size) => size.responseBodySize)));
  await page.goto("/");
  await expect(main(page)).toContainText("No projects yet");
  const total = (await Promise.all(sizes)).reduce((sum, size) => sum + size);
  // Asking for the size of a later request would fail when the page closes.
  await page.removeAllListeners("requestfinished", { behavior: "wait" });
  await Promise.all(sizes);
  console.log(`first view: ${total} bytes`);
  expect(total).toBeGreaterThan(50_000);
  expect(total).toBeLessThan(400_000);

  await page.getByRole("link", { name: "Create the first user" }).click();
  await act(main(page), "Add user", { Name: "ann", "New password": env.CONSOLE_PASSWORD });
  await fill(page, { User: "ann", Password: "a wrong one" });
  await button(page, "Log in").click();
  await expect(failure(page)).toContainText("OMS-API-0012");
  await inspect(page, "login");
  await logIn(page, "ann");
  await act(main(page), "Add user", { Name: "vera", "New password": env.CONSOLE_PASSWORD, Role: "root_viewer" });
  await expect(row(page, "vera")).toContainText("root_viewer");
  await inspect(page, "users");
  expect(await page.evaluate(() => document.cookie + JSON.stringify([localStorage, sessionStorage]))).not.toContain(
    "omsnode-api",
  );
});

test("data sources are added and tested", async ({ page }) => {
  await enter(page, "ann");
  await open(page, "Data sources");
  await act(main(page), "Show grants", { Databases: "shop" }, /GRANT .*REPLICATION SLAVE/);
  for (const [side, Name, Kind] of [
    ["SOURCE", "mariadb", "MariaDB"],
    ["DESTINATION", "oceanbase", "OceanBase"],
  ]) {
    await button(page, "Add data source").click();
    const dialog = page.getByRole("dialog");
    await fill(dialog, {
      Name,
      Kind,
      Host: env[`${side}_HOST`],
      Port: env[`${side}_PORT`],
      User: env[`${side}_USER`],
      Password: "wrong",
    });
    await button(dialog, "Test connection").click();
    await expect(dialog.getByRole("alert")).toContainText("What to do:");
    if (side === "SOURCE") await inspect(page, "data-source-dialog");
    await fill(dialog, { Password: env[`${side}_PASSWORD`] });
    await button(dialog, "Test connection").click();
    await expect(dialog).toContainText("Connected in");
    await button(dialog, "Add data source").click();
    await expect(row(page, Kind)).toBeVisible();
  }
  await act(row(page, "mariadb"), "Edit");
  await inspect(page, "data-sources");
});

test("a project is made, and is verified", async ({ page }) => {
  sql(
    "SOURCE",
    `CREATE DATABASE shop; USE shop;
    CREATE TABLE orders (id INT PRIMARY KEY, note VARCHAR(60)); INSERT INTO orders SELECT seq, 'first' FROM seq_1_to_3000;
    CREATE TABLE customers (id INT PRIMARY KEY, address INET6, name VARCHAR(20) COLLATE utf8mb4_unicode_520_nopad_ci); INSERT INTO customers SELECT seq, '::1', 'x' FROM seq_1_to_20;
    CREATE TABLE \`${TAG}\` (id INT PRIMARY KEY, v VARCHAR(60)); INSERT INTO \`${TAG}\` VALUES (1, '${VALUE}');
    CREATE EVENT nightly ON SCHEDULE EVERY 1 DAY DISABLE DO DO 1;
    CREATE TABLE scratch (id INT PRIMARY KEY);
    CREATE DATABASE many; CREATE TABLE many.t0 (id INT) ENGINE = MyISAM`,
  );
  sql(
    "DESTINATION",
    "CREATE DATABASE shop; CREATE TABLE shop.orders (id INT PRIMARY KEY, note VARCHAR(60)); INSERT INTO shop.orders VALUES (1, 'foreign')",
  );
  // Copies of its files are tables. Creating each would sync the disk 10,000 times.
  const many = `${sql("SOURCE", "SELECT @@datadir")}/many`;
  const copies = ["frm", "MYI", "MYD"].flatMap((end) =>
    Array.from({ length: 9_999 }, (_, at) => `${many}/t${at + 1}.${end}`),
  );
  copies.forEach((copy) => copyFileSync(`${many}/t0${extname(copy)}`, copy));
  await enter(page, "ann");
  await page.getByRole("link", { name: "New project" }).click();
  await fill(page, { "Project name": NAME, Source: "mariadb (MariaDB)", Destination: "oceanbase (OceanBase)" });
  await inspect(page, "new-ends");
  await page.getByRole("link", { name: "Continue" }).click();

  const tree = page.getByRole("list", { name: "Objects" });
  const item = (text: string) => tree.getByRole("listitem").filter({ hasText: text });
  await button(page, "Tables of many").click();
  await tree.getByLabel("many", { exact: true }).check();
  await tree.getByLabel("t1", { exact: true }).uncheck();
  await expect(item("many")).toContainText("9,999 of 10,000 selected");
  expect(await tree.getByRole("listitem").count()).toBeLessThan(50);
  await page.getByLabel("Search tables").fill("t9876");
  await expect(tree.getByRole("listitem")).toHaveCount(2);
  await expect(tree.getByLabel("t9876")).toBeChecked();
  await page.getByLabel("Search tables").fill("");
  await tree.getByLabel("many", { exact: true }).check();
  await tree.getByLabel("many", { exact: true }).uncheck();
  await button(page, "Tables of many").click();
  copies.forEach((copy) => rmSync(copy));

  await button(page, "Tables of shop").click();
  await expect(tree.getByLabel(TAG)).toBeVisible();
  await tree.getByLabel("shop", { exact: true }).check();
  await tree.getByLabel("scratch").uncheck();
  await act(item("customers"), "Rename or filter", { "Name at the destination": "no", "Row filter": "id <= 10" });
  await inspect(page, "new-objects");
  await page.getByRole("link", { name: "Continue" }).click();
  await expect(page.getByLabel("DDL of the source").locator("option:checked")).toHaveText("Replicate");
  await expect(page.getByLabel("After an error of one table").locator("option:checked")).toHaveText(/^Park/);
  await fill(page, { "After an error of one table": "Stop", "Throttle in rows/s": "500", "Alert level": "High" });
  const more = region(page, "More options");
  await more.locator("summary", { hasText: "Incremental synchronization" }).click();
  await act(row(more, "incremental.retention_hours"), "Edit", { "Log retention in hours": "36" });
  await expect(row(more, "incremental.retention_hours")).toContainText("36");
  await inspect(page, "new-options");
  await page.getByRole("link", { name: "Continue" }).click();
  await page.reload();
  const report = region(page, "Report");
  await expect(row(report, "DB_TABLE_EMPTY")).toContainText("`shop`.`orders`");
  await expect(row(report, "ASSESSMENT")).toContainText("Not checked");
  await inspect(page, "new-review");
  await unfold(report, "What moves: 3 tables.");
  await expect(row(report.locator("details"), "shop.customers").first()).toContainText("shop.no");
  await unfold(report, "Stays at the source");
  await expect(row(report, "shop.scratch")).toBeVisible();

  const dialog = page.getByRole("dialog");
  await button(report, "Assess").click();
  await fill(dialog, { "Expected copy rate in MB/s": "25" });
  await dialog
    .getByLabel("Slow or general log")
    .setInputFiles(textFile("general.log", "\t\t 9 Init DB\tshop\n\t\t 9 Query\tCALL from_the_log()\n"));
  await button(dialog, "Assess").click();
  await unfold(report, /^\d+ notes?$/);
  await expect(row(report, "LOG_RETENTION")).toContainText(/25(,?000 k| M)B\/s/);
  await expect(row(report, "DB_TABLE_EMPTY")).toHaveText([/`shop`\.`orders`/]);
  await expect(report).toContainText("CALL from_the_log()");
  expect(await downloaded(button(report, "Download the report"))).toContain("LOG_RETENTION");
  await inspect(page, "new-assessment");

  // The command line reads the YAML as the same project.
  const file = test.info().outputPath("spec.yaml");
  await unfold(page, "The project as YAML");
  writeFileSync(file, await region(page, "The project as YAML").locator("pre").innerText());
  const omsnode = (...words: string[]) =>
    execFileSync(
      env.CONSOLE_BINARY,
      [
        "--server",
        new URL(env.CONSOLE_URL).host,
        "--api-token-file",
        env.CONSOLE_TOKEN_FILE,
        "--output",
        "json",
        ...words,
      ],
      { encoding: "utf8" },
    );
  const fromYaml = JSON.parse(omsnode("project", "create", "-f", file)).spec;
  omsnode("--yes", "project", "delete", NAME);
  await button(page, "Create and start").click();
  await open(page, "Tables");
  expect(JSON.parse(omsnode("project", "list")).projects[0].spec).toEqual(fromYaml);
  expect(fromYaml.databases[0].tables).toHaveLength(3);

  await expect(failure(page)).toContainText("OMS-IMPORT-0001");
  await remedy(page, "keep-rows").click();
  const { actions } = JSON.parse(omsnode("project", "show", NAME)).health;
  await expect(dialog.locator(".warn")).toHaveText(
    actions.find(({ id }: { id: string }) => id === "keep-rows").consequence.en,
  );
  await button(page.getByRole("dialog"), "Close").click();
  expect(sql("DESTINATION", "SELECT note FROM shop.orders")).toBe("foreign");
  await take(page, "keep-rows", confirm);

  await expect(row(page, "shop.orders")).toContainText(/Finished\s*3,000/);
  sql("SOURCE", "UPDATE shop.orders SET note = 'second' WHERE id <= 77");
  await expect(row(page, "shop.orders")).toContainText("77");
  await inspect(page, "project-tables");
  await open(page, "Summary");
  await expect(page.getByText("Equal", { exact: true })).toBeVisible();
  await expect(page.locator("canvas")).toHaveCount(3);
  await fill(page, { Range: "15 min" });
  await expect(page).toHaveURL(/hours=0.25/);
  await expect(page.locator("canvas")).toHaveCount(3);
  await inspect(page, "project-summary");
  expect(sql("DESTINATION", "SELECT count(*) FROM shop.no")).toBe("10");
  const shows = async (view: string, text: string) => {
    await expect(main(page)).toContainText(text, { ignoreCase: true });
    await inspect(page, `project-${view}`);
  };
  await page.getByRole("link", { name: "Show the log" }).click();
  await shows("logs", "INFO");
  await open(page, "Report");
  await unfold(page, "Passed checks");
  await shows("report", "DB_INCR_LOG");
  await open(page, "Tables");
  await row(page, TAG).getByRole("link").click();
  await expect(row(region(page, "Objects of the schema migration"), "shop")).toHaveCount(1);
  await page.getByRole("link", { name: "Show all" }).click();
  await shows("objects", TAG);
  await open(page, "Settings");
  await shows("settings", "max_rows_per_second: 500");
  const setting = (key: string) => row(region(page, "Options"), key);
  const yaml = region(page, "The project as YAML");
  await expect(yaml).toContainText("retention_hours: 36");
  await act(setting("full.max_rows_per_second"), "Edit", { "Limit in rows/s": "" }, "full.max_rows_per_second");
  await expect(yaml).not.toContainText("max_rows_per_second");
  await act(setting("verify.recheck_rounds"), "Edit", { "Re-checks": "19" }, "verify.recheck_rounds");
  await act(setting("verify.concurrency"), "Edit", { Speed: "Fast" }, "with the next verification");
  await expect(yaml).toContainText(/verify:\s+concurrency: fast\s+recheck_rounds: 19/);
  await button(setting("incremental.scan_keyless_tables"), "Edit").click();
  await dialog.getByLabel("Scan tables without a key").check();
  await button(dialog, "Edit").click();
  await expect(dialog).toContainText("restarts from its checkpoint");
  await button(dialog, "Close").click();
  await expect(setting("incremental.scan_keyless_tables")).toContainText("Turned on");
  await button(setting("incremental.lanes"), "Edit").click();
  await fill(dialog, { Lanes: "500" });
  await button(dialog, "Edit").click();
  await expect(dialog.getByRole("alert")).toContainText("OMS-API-0001");
  await button(dialog, "Close").click();
  await expect(setting("full.on_existing_rows")).toContainText("Before the start");
  await expect(button(setting("full.on_existing_rows"), "Edit")).toHaveCount(0);
});

test("a difference is shown and repaired", async ({ page }) => {
  sql("DESTINATION", `UPDATE shop.\`${TAG}\` SET v = 'planted'`);
  await enter(page, "ann", "Verification");
  await button(page, "Verify again").click();
  const differences = region(page, "Differences");
  await expect(row(differences, TAG)).toContainText(new RegExp(`onerror=alert.*planted`));
  await expect(page.getByText("Equal", { exact: true })).toBeHidden();
  await button(page, "Verify one table").click();
  await page.getByLabel("Database at the source").fill("shop");
  await page.getByLabel("Table at the source").fill(TAG);
  await button(page.getByRole("dialog"), "Verify one table").click();
  await expect(region(page, "Partial verification")).toContainText("Different, or not fully compared");
  await inspect(page, "project-verification");
  await row(region(page, "Last verification"), TAG).getByRole("link").click();
  await act(region(page, `Differences in shop.${TAG}`), "Repair", { confirm });
  await expect(page.getByText("Equal", { exact: true })).toBeVisible();
  expect(sql("DESTINATION", `SELECT v FROM shop.\`${TAG}\``)).toBe(VALUE);
});

test("a failure shows its cause and its way out", async ({ page }) => {
  await enter(page, "ann");
  sql("DESTINATION", "INSERT INTO shop.orders VALUES (9000, 'in the way')");
  sql("SOURCE", "INSERT INTO shop.orders VALUES (9000, 'new')");
  await expect(row(region(page, "Projects"), NAME)).toContainText("OMS-APPLY-0002");
  await expect(row(region(page, "Projects"), NAME)).toContainText("Expired");
  await expect(region(page, "Open alerts")).toContainText(NAME);
  await inspect(page, "overview");
  await region(page, "Projects").getByRole("link", { name: NAME }).click();
  await expect(failure(page)).toContainText("9000");
  await inspect(page, "project-failed");
  await take(page, "safe-mode", confirm);
  await arrives("SELECT note FROM shop.orders WHERE id = 9000", "new");
  await expect(page.getByText("Equal", { exact: true })).toBeVisible();

  // Rows that exist get a NULL, which omsnode cannot know.
  sql("SOURCE", "ALTER TABLE shop.orders ADD shipped DATE DEFAULT (IF(RAND() < 0, CURDATE(), NULL))");
  await page.getByRole("link", { name: "Show the DDL" }).click();
  await expect(row(page, "shipped")).toContainText("Waiting");
  await inspect(page, "project-ddl");
  await act(main(page), "Edit SQL", { "Statement 1": "ALTER TABLE shop.orders ADD shipped DATE" });
  sql("SOURCE", "UPDATE shop.orders SET note = 'sent', shipped = '2026-01-02' WHERE id = 1");
  await arrives("SELECT note FROM shop.orders WHERE id = 1", "sent");
});

test("the cluster is operated", async ({ page }) => {
  await enter(page, "ann");
  await open(page, "Alerts");
  await act(main(page), "Add channel", { Name: "hook", URL: env.CONSOLE_WEBHOOK });
  await button(row(page, "hook"), "Test").click();
  await expect(page.getByRole("dialog")).toContainText("was delivered");
  await page.keyboard.press("Escape");
  await page.getByLabel("Also resolved ones").check();
  await expect(region(page, "All alerts")).toContainText(NAME);
  await inspect(page, "alerts");
  await open(page, "Parameters");
  await act(row(page, "login.session_hours"), "Edit", { "login.session_hours": "37" });
  await expect(row(page, "login.session_hours")).toContainText("37");
  await inspect(page, "parameters");
  await open(page, "Audit");
  await expect(row(page, "RecopyTables").first()).toContainText(new RegExp(`ann.*project="${NAME}"`));
  await inspect(page, "audit");
  await button(page, "中文").click();
  await open(page, "概览");
  await expect(page.getByRole("heading", { name: "项目", exact: true })).toBeVisible();
  await expect(page.locator("html")).toHaveAttribute("lang", "zh");
  if (env.OMSNODE_SCREENSHOTS) await page.screenshot({ path: `${env.OMSNODE_SCREENSHOTS}/chinese.png` });
});

test("a viewer can change nothing", async ({ page }) => {
  await enter(page, "vera", "Summary");
  const project = new URL(page.url()).pathname;
  const views = ["", "/tables", "/precheck", "/objects", "/ddl", "/verification", "/switchover", "/settings"].map(
    (view) => project + view,
  );
  for (const path of [...views, "/", "/data-sources", "/cluster", "/alerts", "/tickets", "/users", "/parameters"]) {
    await page.goto(path);
    await expect(page.getByRole("heading", { level: 1 })).toBeVisible();
    await expect(page.locator(".loading")).toHaveCount(0);
    const offered = await main(page).getByRole("button").allInnerTexts();
    expect(
      offered.filter((name) => !["Copy", "Diagnose", "Download the list", "Show grants"].includes(name)),
      path,
    ).toEqual([]);
  }
  const code = await page.evaluate(async (name) => {
    const body = new Uint8Array([0, 0, 0, 0, name.length + 2, 10, name.length, ...new TextEncoder().encode(name)]);
    const answer = await fetch("/oms.v1.ProjectService/PauseProject", {
      method: "POST",
      headers: { "content-type": "application/grpc-web+proto" },
      body,
    });
    return answer.headers.get("oms-code");
  }, NAME);
  expect(code).toBe("OMS-API-0013");
  await button(page, "Log out").click();
  await expect(button(page, "Log in")).toBeVisible();
});

test("the applications switch over", async ({ page }) => {
  await enter(page, "ann", "Switchover");
  await page.getByLabel("Start reverse replication").uncheck();
  await expect(async () => {
    await button(page, "Check again").click();
    await expect(button(page, "Start switchover")).toBeEnabled({ timeout: 5000 });
  }).toPass({ timeout: 120_000 });
  await expect(main(page)).toContainText(/Expected write stop\s*\d/);
  await inspect(page, "switchover-plan");
  await act(main(page), "Start switchover", {
    "Why is no reverse replication needed?": "rows are filtered",
  });
  await expect(row(page, "Stop writes at the source")).toContainText("Needs you");
  await inspect(page, "switchover-checklist");
  await expect(async () => {
    const defer = button(page, "Do it after writes stop");
    if (await defer.count()) await defer.first().click();
    await expect(remedy(page, "confirm-writes-stopped")).toBeVisible({ timeout: 2000 });
  }).toPass({ timeout: 60_000 });
  await take(page, "confirm-writes-stopped", confirm);
  // seekdb has no events.
  await expect(row(page, "Create the remaining objects")).toContainText("Needs you");
  await expect(page.locator(".write-stop").getByRole("timer")).toHaveText(/^\d+:\d\d$/);
  await act(main(page), "I have done all of these", { confirm });
  await expect(main(page)).toContainText("The switchover is done");
  await expect(main(page)).toContainText(/Write stop\s*\d/);
  await act(main(page), "Release", { confirm });
  await act(main(page), "Delete", { confirm });
  await expect(main(page)).toContainText("No projects yet");
});
