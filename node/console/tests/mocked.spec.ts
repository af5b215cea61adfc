/** Tests pages against a mocked API. The node only serves the console's files. */
import { PrecheckStatus, ProjectService, Side } from "@api/project_pb";
import { expect, type Page } from "@playwright/test";
import { inChinese, inspect, row, test, unfold } from "./browser";
import { answer, mockApi } from "./mockApi";

const { validateProject } = ProjectService.method;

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
