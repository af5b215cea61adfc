/** Compares the console's precheck texts with the node's list of keys. */
import { expect, test } from "@playwright/test";
import { readFileSync } from "node:fs";
import { PRECHECKS } from "../src/text/prechecks";

const source = readFileSync(new URL("../../../actors/model/core/src/precheck/keys.rs", import.meta.url), "utf8");
const [, variants = ""] = /pub enum PrecheckKey \{(.*?)\}/s.exec(source) ?? [];
const keys = [...variants.matchAll(/\w+/g)].map(([name]) => name.replaceAll(/\B[A-Z]/g, "_$&").toUpperCase());
const CHINESE = /\p{Script=Han}/u;

test("the texts have exactly the node's keys", () => {
  expect(Object.keys(PRECHECKS).toSorted()).toEqual(keys.toSorted());
});

test("every precheck has a title and advice in English and in Chinese", () => {
  const missing = keys.flatMap((key) =>
    (["title", "advice"] as const).flatMap((part) => {
      const { en = "", zh = "" } = PRECHECKS[key]?.[part] ?? {};
      return en && !CHINESE.test(en) && CHINESE.test(zh) ? [] : `${key} ${part}`;
    }),
  );
  expect(missing).toEqual([]);
});
