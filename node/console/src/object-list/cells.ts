/** Reads and writes the cells of an object list: names, column mappings and filters. */
import { NameRuleSchema, type TableSelection } from "@api/spec_pb";
import { create } from "@bufbuild/protobuf";
import { t } from "../text/translate";

type ColumnMapping = Pick<TableSelection, "columns" | "omitColumns" | "renameColumns">;

export const quoted = (name: string): string => `\`${name.replaceAll("`", "``")}\``;
export const readName = (cell: string): string =>
  /^`(.*)`$/s.exec(cell.trim())?.[1]?.replaceAll("``", "`") ?? cell.trim();

/** A spreadsheet would compute such a cell. */
const FORMULA = /^\s*[=+\-@]/;

export const writeName = (name: string): string =>
  FORMULA.test(name) || /^[`\s]|\s$/.test(name) ? quoted(name) : name;
export const writeFilter = (filter: string): string => (FORMULA.test(filter) ? `(${filter})` : filter);

const NAME = "\\s*(`(?:[^`]|``)+`\\s*|[^`,=\\s][^,=]*)";

/** Entries between commas: `name` or `name=new` moves a column, `*` all others, and `-name` leaves one out. */
export function readMapping(cell: string): ColumnMapping {
  const mapping: ColumnMapping = { columns: [], omitColumns: [], renameColumns: [] };
  const entry = new RegExp(`\\s*(?:(\\*)\\s*|-${NAME}|(?![-*\\s])${NAME}(?:=${NAME})?)(?:,(?!$)|$)`, "y");
  const invalid = (): Error => new Error(t("{0}: the value is missing or not allowed.", "column_mapping"));
  let movesAll = false;
  while (entry.lastIndex < cell.length) {
    const [whole, star, omitted, from, to] = entry.exec(cell) ?? [];
    if (!whole) throw invalid();
    if (star) movesAll = true;
    if (omitted) mapping.omitColumns.push(readName(omitted));
    if (from) mapping.columns.push(readName(from));
    if (from && to) mapping.renameColumns.push(create(NameRuleSchema, { from: readName(from), to: readName(to) }));
  }
  if (!movesAll && mapping.omitColumns.length > 0) throw invalid();
  return movesAll ? { ...mapping, columns: [] } : mapping;
}

/** Empty if all columns move under their names. */
export function writeMapping({ columns, omitColumns, renameColumns }: ColumnMapping): string {
  const entry = (name: string): string => {
    const rule = renameColumns.find(({ from }) => from.toLowerCase() === name.toLowerCase());
    return rule ? `${quoted(name)}=${quoted(rule.to)}` : quoted(name);
  };
  if (columns.length > 0) return columns.map(entry).join(", ");
  const changes = [...renameColumns.map(({ from }) => entry(from)), ...omitColumns.map((name) => `-${quoted(name)}`)];
  return changes.length > 0 ? ["*", ...changes].join(", ") : "";
}
