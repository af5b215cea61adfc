/** Reads and writes CSV. */
import { t } from "../text/translate";

export interface CsvRecord {
  /** From 1. */
  line: number;
  cells: string[];
}

interface Cell {
  value: string;
  isUnclosed: boolean;
  endsRecord: boolean;
  lineBreaks: number;
}

export const SEPARATORS = [",", ";", "\t", "|"];

/** Decodes UTF-8, or UTF-16 with a byte order mark. Code pages are not guessed. */
export function decode(bytes: Uint8Array): string {
  let encoding = "utf-8";
  if (bytes[0] === 0xff && bytes[1] === 0xfe) encoding = "utf-16le";
  if (bytes[0] === 0xfe && bytes[1] === 0xff) encoding = "utf-16be";
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch {
    throw new Error(t("Save the list as CSV in UTF-8."));
  }
}

/** The trimmed cells of a text, each with what ends it. Text after a closing quote belongs to the cell. */
function* scan(text: string, separator: string): Generator<Cell> {
  const cell = new RegExp(`(?:"([^"]*(?:""[^"]*)*)("?))?([^${separator}\\r\\n]*)([${separator}]|\\r\\n?|\\n|$)`, "y");
  for (;;) {
    const [whole = "", quoted = "", closingQuote, plain = "", end] = cell.exec(text) ?? [];
    yield {
      value: (quoted.replaceAll('""', '"') + plain).trim(),
      isUnclosed: closingQuote === "",
      endsRecord: end !== separator,
      lineBreaks: whole.split(/\r\n?|\n/).length - 1,
    };
    if (!end) return;
  }
}

/** The cells of one line, which may leave a quote open. */
export function cellsOf(line: string, separator: string): string[] {
  return [...scan(line.replace(/[\r\n]+$/, ""), separator)].map(({ value }) => value);
}

/** The records that are not blank. `firstLine` is the number of the text's first line in its file. */
export function readCsv(text: string, separator: string, firstLine: number): CsvRecord[] {
  const records: CsvRecord[] = [];
  let line = firstLine;
  let record: CsvRecord = { line, cells: [] };
  for (const { value, isUnclosed, endsRecord, lineBreaks } of scan(text, separator)) {
    if (isUnclosed) throw new Error(t("Line {0}: {1}", line, t("A quote is not closed.")));
    record.cells.push(value);
    line += lineBreaks;
    if (!endsRecord) continue;
    if (record.cells.some(Boolean)) records.push(record);
    record = { line, cells: [] };
  }
  return records;
}

export function writeCsv(records: string[][]): string {
  const escaped = (cell: string): string => (/[",;\t\r\n]/.test(cell) ? `"${cell.replaceAll('"', '""')}"` : cell);
  return records.map((cells) => `${cells.map(escaped).join(",")}\n`).join("");
}
