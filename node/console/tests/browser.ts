/** The Playwright fixture and helpers shared by the browser tests. */
import AxeBuilder from "@axe-core/playwright";
import { test as base, expect, type Locator, type Page } from "@playwright/test";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";

export const env = process.env as Record<string, string>;

/** Fails on script errors, violations of the content security policy, alert boxes, and requests to other origins. */
export const test = base.extend({
  page: async ({ page, baseURL }, run) => {
    const faults: string[] = [];
    page.on("pageerror", (error) => faults.push(String(error)));
    page.on("console", (line) => /Content Security Policy|Trusted/.test(line.text()) && faults.push(line.text()));
    page.on("dialog", (dialog) => faults.push(`a script ran: ${dialog.message()}`));
    page.on("request", (request) => request.url().startsWith(baseURL!) || faults.push(request.url()));
    await run(page);
    if (base.info().errors.length) console.log((await page.locator("body").innerText()).replace(/\s+/g, " "));
    expect(faults).toEqual([]);
  },
});

export function sql(side: "SOURCE" | "DESTINATION", statements: string) {
  const [host, port, user, password] = ["HOST", "PORT", "ROOT", "PASSWORD"].map((part) => env[`${side}_${part}`]);
  const options = ["--no-defaults", "-h", host, "-P", port, "-u", user, "-N", "--default-character-set=utf8mb4"];
  return execFileSync("mariadb", options, {
    input: statements,
    env: { ...env, MYSQL_PWD: password },
    encoding: "utf8",
  }).trim();
}

export const button = (within: Page | Locator, name: string) => within.getByRole("button", { name, exact: true });
export const region = (page: Page, name: string) => page.getByRole("region", { name, exact: true });
export const row = (within: Page | Locator, text: string) => within.getByRole("row").filter({ hasText: text });
export const open = (page: Page, name: string) =>
  page.getByRole("navigation").getByRole("link", { name, exact: true }).click();

export const unfold = (within: Page | Locator, title: string | RegExp) =>
  within.locator("summary", { hasText: title }).click();
export const textFile = (name: string, text: string) => ({ name, mimeType: "text/plain", buffer: Buffer.from(text) });

/** Presses a button, and returns the text of the file that it saves. */
export async function downloaded(control: Locator) {
  const download = control.page().waitForEvent("download");
  await control.click();
  return readFileSync(await (await download).path(), "utf8");
}

/** The button of an action that the node offers, by the kind in its id. */
export const remedy = (page: Page, kind: string) => page.locator(`[data-action="${kind}"]`).getByRole("button");

export async function take(page: Page, kind: string, confirm?: string) {
  await act(page.getByRole("main"), await remedy(page, kind).innerText(), confirm ? { confirm } : {});
}

/** Runs `check` on the Chinese page, and returns to English. */
export async function inChinese(page: Page, name: string, check: () => Promise<void>) {
  await button(page, "中文").click();
  await check();
  if (env.OMSNODE_SCREENSHOTS)
    await page.screenshot({ path: `${env.OMSNODE_SCREENSHOTS}/${name}-zh.png`, fullPage: true });
  await button(page, "English").click();
}

export async function fill(within: Page | Locator, fields: Record<string, string>) {
  for (const [label, value] of Object.entries(fields)) {
    const field = within.getByLabel(label === "confirm" ? /cannot be undone/ : label, { exact: true });
    if (await field.evaluate((element) => element.tagName === "SELECT")) await field.selectOption({ label: value });
    else await field.fill(value);
  }
}

/** Presses a button, fills in its dialog and submits it. `confirm` is the name that it asks for. */
export async function act(within: Locator, name: string, fields: Record<string, string> = {}, shows?: string | RegExp) {
  await button(within, name).click();
  const dialog = within.page().getByRole("dialog");
  if (fields.confirm) await expect(button(dialog, name)).toBeDisabled();
  await fill(dialog, fields);
  await button(dialog, name).click();
  if (shows) {
    await expect(dialog).toContainText(shows);
    await button(dialog, "Close").click();
  }
  await expect(dialog).toBeHidden();
}

export async function logIn(page: Page, user: string) {
  await page.getByLabel("User", { exact: true }).fill(user);
  await page.keyboard.press("Tab");
  await page.keyboard.type(env.CONSOLE_PASSWORD);
  await page.keyboard.press("Enter");
  await expect(button(page, "Log out")).toBeVisible();
}

/** Has axe look at the page in both themes. With `OMSNODE_SCREENSHOTS`, a folder, it also saves both. */
export async function inspect(page: Page, name: string) {
  await expect(page.locator(".loading")).toHaveCount(0);
  for (const theme of ["Dark", "Light"]) {
    // A dialog covers the button.
    await page.locator("button", { hasText: new RegExp(`^${theme}$`) }).dispatchEvent("click");
    await expect(page.locator("html")).toHaveAttribute("data-theme", theme.toLowerCase());
    const axe = new AxeBuilder({ page }).setLegacyMode();
    const { violations } = await (theme === "Dark" ? axe.withRules("color-contrast") : axe).analyze();
    const serious = violations.filter(({ impact }) => impact === "serious" || impact === "critical");
    expect
      .soft(serious.flatMap(({ id, nodes }) => nodes.map((node) => `${name}, ${theme}: ${id} ${node.html}`)))
      .toEqual([]);
    if (env.OMSNODE_SCREENSHOTS)
      await page.screenshot({ path: `${env.OMSNODE_SCREENSHOTS}/${name}-${theme.toLowerCase()}.png`, fullPage: true });
  }
}
