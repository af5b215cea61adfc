/** Tests pages against a mocked API. The node only serves the console's files. */
import { MonitoringService } from "@api/monitoring_pb";
import {
  ConversionSeverity,
  NextStep,
  ObjectKind,
  PrecheckStatus,
  ProjectService,
  ProjectState,
  Side,
  StepKind,
  StepState,
  SwitchoverState,
  TrafficState,
  WritableDatabase,
} from "@api/project_pb";
import { expect, type Page } from "@playwright/test";
import { button, inChinese, inspect, open, region, row, test, unfold } from "./browser";
import { answer, mockApi } from "./mockApi";

const { getMigration, previewProject, startSwitchover, validateProject, watchProject, watchProjects } =
  ProjectService.method;
const NOW_MS = 1_800_000_000_000n;

test.beforeEach(({ page }) => mockApi(page));

async function openReview(page: Page) {
  const draft = {
    name: "shop",
    source: "old",
    destination: "new",
    steps: { schema: true },
    databases: [{ name: "shop", allTables: true }],
  };
  await page.addInitScript((text) => sessionStorage.setItem("draft", text), JSON.stringify(draft));
  await page.goto("/new/review");
}

async function openProject(page: Page, tab: string) {
  const project = {
    id: "p1",
    spec: { name: "shop", source: "old", destination: "new" },
    state: ProjectState.RUNNING,
    steps: [{ kind: StepKind.INCR_TRANSFER, state: StepState.MONITORING }],
  };
  const progress = [{ kind: StepKind.INCR_TRANSFER, rowsPerSecond: 900n, bytesPerSecond: 512n * 1024n }];
  await answer(page, watchProject, () => [{ project, progress, atMs: NOW_MS }]);
  await page.goto(`/projects/p1${tab}`);
}

test("a precheck has a title and advice in both languages, beside the node's message", async ({ page }) => {
  const { WARNING, PASSED } = PrecheckStatus;
  const message = "tables without a key: `shop`.`log`";
  const action = "They are read in one consistent snapshot.";
  const items = [
    { key: "DB_UK_INDEX", side: Side.SOURCE, status: WARNING, message, action },
    { key: "DB_OF_A_NEWER_NODE", side: Side.SOURCE, status: WARNING, message: "something new" },
    { key: "DB_VERSION", side: Side.SOURCE, status: PASSED, message: "MySQL 8.0" },
  ];
  await answer(page, validateProject, () => [{ items }]);
  await openReview(page);
  const keyless = row(page, "DB_UK_INDEX");
  for (const text of ["Primary or unique keys", "Add a primary key", message, action])
    await expect(keyless).toContainText(text);
  await expect(row(page, "DB_OF_A_NEWER_NODE")).toContainText("something new");
  await unfold(page, "Passed checks");
  await expect(row(page, "DB_VERSION")).toContainText("Server version");
  await expect(row(page, "DB_VERSION")).not.toContainText("Advice");
  await inspect(page, "precheck-texts");
  await inChinese(page, "precheck-texts", async () => {
    for (const text of ["主键或唯一键", "请尽量添加主键", message, action]) await expect(keyless).toContainText(text);
  });
});

test("lossy conversions are grouped by kind, with their objects folded", async ({ page }) => {
  const { LOSSY, NOT_MOVED, EQUIVALENT } = ConversionSeverity;
  const collation = (column: string, from: string) => ({
    part: `column ${column}`,
    what: "collation",
    from,
    to: "utf8mb4_general_ci",
    severity: LOSSY,
  });
  const tables = {
    notes: [
      { part: "key body", what: "full-text index", from: "FULLTEXT (body)", severity: NOT_MOVED },
      { part: "column id", what: "display width", from: "int(11)", to: "int", severity: EQUIVALENT },
      collation("body", "utf8mb4_polish_ci"),
    ],
    orders: ["state", "note"].map((column) => collation(column, "utf8mb4_unicode_ci")),
    items: [collation("name", "utf8mb4_unicode_ci")],
  };
  await answer(page, previewProject, () =>
    Object.entries(tables).map(([table, conversions]) => ({
      object: { database: "shop", table, kind: ObjectKind.TABLE, conversions },
    })),
  );
  await openReview(page);
  const losses = row(page, "Conversions that lose something");
  await expect(losses.locator("summary")).toHaveText(["collation (4 affected)", "full-text index (1 affected)"]);
  await expect(losses).not.toContainText("shop.");
  await unfold(losses, "collation");
  await expect(losses.getByRole("listitem")).toHaveText([
    "shop.notes column body",
    "shop.orders column state, column note",
    "shop.items column name",
  ]);
  await expect(losses.getByText("utf8mb4_unicode_ci → utf8mb4_general_ci")).toHaveCount(1);
  await unfold(losses, "full-text index");
  await expect(losses).toContainText("FULLTEXT (body) → Not moved");
  await inspect(page, "losses");
});

test("the emergency cut-over never stands alone, and does not wait for the dry run", async ({ page }) => {
  let finishDryRun = () => {};
  const dryRun = new Promise<void>((resolve) => (finishDryRun = resolve));
  let missing = ["The project is behind."];
  await answer(page, startSwitchover, () => dryRun.then(() => [{ missing }]));
  await openProject(page, "/switchover");
  const start = button(page, "Start switchover");
  const emergency = button(page, "Emergency cut-over");
  await expect(start).toBeDisabled();
  await expect(emergency).toBeHidden();
  await unfold(page, "Cut over without the source");
  await expect(emergency).toBeEnabled();

  finishDryRun();
  await expect(page.getByText("The project is behind.")).toBeVisible();
  await expect(start).toBeDisabled();
  await inspect(page, "switchover-not-ready");

  missing = [];
  await button(page, "Check again").click();
  await expect(start).toBeEnabled();
});

test("a change of language keeps the switchover's options and its dry run", async ({ page }) => {
  let dryRuns = 0;
  await answer(page, startSwitchover, () => [{ sourceChanges: [`dry run ${++dryRuns}`] }]);
  await openProject(page, "/switchover");
  await expect(page.getByText("At the source: dry run 1")).toBeVisible();
  await page.getByLabel("Start reverse replication").uncheck();
  await expect(page.getByText("At the source: dry run 2")).toBeVisible();
  await inChinese(page, "switchover-plan", async () => {
    await expect(button(page, "开始切换")).toBeEnabled();
    await expect(page.getByRole("link", { name: "概览" })).toBeVisible();
  });
  await expect(button(page, "Start switchover")).toBeEnabled();
  await expect(page.getByLabel("Start reverse replication")).not.toBeChecked();
  expect(dryRuns).toBe(2);
});

test("traffic is charted in bytes per second, stored and live", async ({ page }) => {
  const stored = (component: string, mebibytes: number) => ({
    component,
    name: "bytes_per_second",
    points: [120_000n, 60_000n].map((agoMs) => ({ atMs: NOW_MS - agoMs, value: mebibytes * 2 ** 20 })),
  });
  // The store's bytes are those that incremental synchronization applies, and must not count twice.
  const series = [stored("full-import", 2), stored("incr-sync", 1), stored("store", 1)];
  await answer(page, MonitoringService.method.getHistory, () => [{ stepMs: 60_000n, series }]);
  await openProject(page, "");
  await expect(page.locator("figcaption")).toHaveText(["Lag in seconds", "Rows/s", "Bytes/s"]);
  const chart = page.getByRole("figure").filter({ hasText: "Bytes/s" });
  const plot = chart.locator(".u-over");
  await plot.hover({ position: { x: 5, y: 20 } });
  await expect(chart).toContainText("3 MiB");
  await plot.hover({ position: { x: (await plot.boundingBox())!.width - 5, y: 20 } });
  await expect(chart).toContainText("512 KiB");
  await inspect(page, "traffic");
});

test("a list with a title is imported from UTF-16", async ({ page }) => {
  await openReview(page);
  await open(page, "2. Objects");
  await button(page, "Import a list").click();
  const dialog = page.getByRole("dialog");
  const buffer = Buffer.from("\uFEFF迁移对象\r\nSource Database\tSource Table\r\nshop\t订单\r\n", "utf16le");
  await dialog.getByLabel("CSV file").setInputFiles({ name: "objects.txt", mimeType: "text/plain", buffer });
  await button(dialog, "Import a list").click();
  await expect(dialog).toBeHidden();
  await open(page, "4. Review");
  await unfold(page, "The project as YAML");
  await expect(region(page, "The project as YAML")).toContainText("name: 订单");
});

test("after a switch back, a migration is one entry that names the writable database", async ({ page }) => {
  const done = { number: 1, state: SwitchoverState.DONE, nextStep: NextStep.NONE };
  const chain = [
    { id: "p1", name: "shop", reverseOf: "", isBackward: false },
    { id: "p2", name: "shop (reverse)", reverseOf: "p1", isBackward: true },
    { id: "p3", name: "shop (forward)", reverseOf: "p2", isBackward: false },
  ];
  const projects = chain.map(({ id, name, reverseOf }) => ({
    id,
    reverseOf,
    spec: { name, source: "old", destination: "new" },
    state: id === "p3" ? ProjectState.RUNNING : ProjectState.FINISHED,
    steps: [{ kind: StepKind.INCR_TRANSFER, state: StepState.MONITORING }],
    switchovers: id === "p3" ? [] : [done],
  }));
  let writable = WritableDatabase.SOURCE;
  await answer(page, watchProjects, () => [{ snapshots: projects.map((project) => ({ project, atMs: NOW_MS })) }]);
  await answer(page, watchProject, () => [{ project: projects[0], atMs: NOW_MS }]);
  await answer(page, getMigration, () => [
    {
      projects: chain.map(({ id, name, isBackward }) => ({ id, name, isBackward })),
      source: { host: "10.0.0.5", port: 3306 },
      destination: { host: "10.0.0.9", port: 2881 },
      writable,
      replicatingProject: "p3",
      lagMs: 400n,
      switchingProject: "p2",
      switchover: { ...done, traffic: TrafficState.RELEASED, trafficHeldMs: 1400n, maxWriteStopMs: 30_000n },
    },
  ]);

  await page.goto("/");
  await expect(row(page, "shop")).toHaveCount(1);
  await expect(row(page, "shop")).toContainText(/10.0.0.5:3306 → 10.0.0.9:2881\s*Writable: 10.0.0.5:3306/);

  await page.goto("/projects/p1/switchover");
  const migration = region(page, "Migration");
  for (const text of [
    /Writable\s*10.0.0.5/,
    /Do not write\s*10.0.0.9/,
    "Source → destination",
    "Deadline: 30",
    "Moved after 1.4",
  ])
    await expect(migration).toContainText(text);
  await inspect(page, "migration");
  await inChinese(page, "migration", async () => {
    await expect(region(page, "迁移")).toContainText(/可写\s*10.0.0.5/);
  });

  writable = WritableDatabase.UNKNOWN;
  await page.reload();
  await expect(migration.getByText("Not known whether writable")).toHaveCount(2);
});
