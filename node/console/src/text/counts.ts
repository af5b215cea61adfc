/** Builds phrases from counts. Their English texts are written as `singular|plural`. */
import { preferences } from "../preferences";
import { count } from "./format";
import { t, type Text } from "./translate";

export type Counted = [amount: number | bigint | undefined, text: Text];

export function plural(...[amount, text]: Counted): string {
  return (
    t(text, count(amount))
      .split("|")
      .at(Number(amount) === 1 ? 0 : -1) ?? ""
  );
}

/** A sentence of the clauses whose count is not zero; empty if there is none. */
export function sentence(...clauses: Counted[]): string {
  const [comma, stop] = preferences.language === "zh" ? ["，", "。"] : [", ", "."];
  const text = clauses
    .filter(([amount]) => amount)
    .map((clause) => plural(...clause))
    .join(comma);
  return text && text + stop;
}
