/** Tests that the console shows a failover and the loss of a node. */
import { expect } from "@playwright/test";
import { act, button, env, inspect, logIn, open, row, test } from "./browser";

// The test has made the certificate.
test.use({ ignoreHTTPSErrors: true });

test("a failover and the loss of the node are seen", async ({ page, context }) => {
  await page.goto("/cluster");
  await logIn(page, "ann");
  expect(await context.cookies()).toMatchObject([{ secure: true, httpOnly: true, sameSite: "Strict" }]);
  const node = (id: string) => page.getByRole("article", { name: `Node ${id}` });
  const sync = (id: string) => node(id).getByRole("listitem").filter({ hasText: "incr-sync" });
  await act(page.getByRole("main"), "Create join token", {}, "omsnode-join.");

  await button(sync(env.OWNER), "Move").click();
  await page.getByLabel("To node").selectOption(env.DOOMED);
  await button(page.getByRole("dialog"), "Move").click();
  await expect(sync(env.DOOMED)).toContainText("Running");
  process.kill(Number(env.DOOMED_PID), "SIGKILL");
  await expect(node(env.DOOMED)).toContainText("Down");
  await expect(page.getByRole("listitem").filter({ hasText: "incr-sync" })).toContainText(/Running.*Failovers: \d/);
  await expect(sync(env.DOOMED)).toBeHidden();
  await inspect(page, "cluster");

  await act(node(env.OTHER), "Drain");
  await expect(sync(env.OWNER)).toContainText("Running");
  await open(page, "Tickets");
  await expect(row(page, "Failover").first()).toBeVisible();
  await inspect(page, "tickets");

  await open(page, "Overview");
  await expect(row(page, "Incremental synchronization").first()).toBeVisible();
  process.kill(Number(env.OWNER_PID), "SIGKILL");
  await expect(page.getByText("The connection to this node is lost.")).toBeVisible();
  await inspect(page, "lost");
});
