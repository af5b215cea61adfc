/** Reads and writes CSV. */
import { t } from "../text/translate";

export interface CsvRecord {
  /** From 1. */
  line: number;
  cells: string[];
}

/** The records that are not blank, with trimmed cells. The first comma, semicolon, tab or `|` is the separator. */
export function readCsv(text: string): CsvRecord[] {
  const separator = /[,;\t|]/.exec(text)?.[0] ?? ",";
  const cell = new RegExp(
    `(?:"([^"]*(?:""[^"]*)*)" *|(?!")([^${separator}\\r\\n]*))([${separator}]|\\r\\n?|\\n|$)`,
    "y",
  );
  const records: CsvRecord[] = [];
  let line = 1;
  let record: CsvRecord = { line, cells: [] };
  for (;;) {
    const [whole, quoted, plain = "", end] = cell.exec(text) ?? [];
    if (whole === undefined) throw new Error(t("Line {0}: {1}", line, t("A quote is not closed.")));
    record.cells.push((quoted?.replaceAll('""', '"') ?? plain).trim());
    line += whole.split(/\r\n?|\n/).length - 1;
    if (end === separator) continue;
    // Spreadsheets may name the separator in a line of its own.
    const namesSeparator = records.length === 0 && record.cells[0]?.startsWith("sep=");
    if (!namesSeparator && record.cells.some(Boolean)) records.push(record);
    if (!end) return records;
    record = { line, cells: [] };
  }
}

export function writeCsv(records: string[][]): string {
  const escaped = (cell: string): string => (/[",;\t\r\n]/.test(cell) ? `"${cell.replaceAll('"', '""')}"` : cell);
  return records.map((cells) => `${cells.map(escaped).join(",")}\n`).join("");
}
