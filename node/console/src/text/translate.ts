/** Translates the console's texts into the user's language. */
import type { LocalizedText } from "@api/health_pb";
import { preferences } from "../preferences";
import { zh } from "./zh";

/** An English text that has a translation: the type checker refuses any other. */
export type Text = keyof typeof zh;

/** The text in the user's language, with the values in place of `{0}`, `{1}` and so on. */
export function t(text: Text, ...values: (string | number | bigint)[]): string {
  const translated: string = preferences.language === "zh" ? zh[text] : text;
  return translated.replace(/\{(\d)\}/g, (_, at: string) => String(values[Number(at)]));
}

/** A text of the node in the user's language, or in English if it has no translation. */
export function localized(text?: Pick<LocalizedText, "en" | "zh">): string {
  return text?.[preferences.language] || (text?.en ?? "");
}
