/** Formats numbers, sizes and times. An unknown value is a dash, never a zero. */
import { preferences } from "../preferences";

type Amount = number | bigint | undefined;
export const UNKNOWN = "–";

export function count(value: Amount): string {
  return value?.toLocaleString(preferences.language, { maximumFractionDigits: 1 }) ?? UNKNOWN;
}

export function bytes(value: Amount): string {
  if (value === undefined) return UNKNOWN;
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, Number(value))) / 10));
  return `${count(Number(value) / 1024 ** power)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

export function duration(milliseconds: Amount): string {
  if (milliseconds === undefined) return UNKNOWN;
  const ms = Math.max(0, Number(milliseconds));
  const units: [string, number][] = [
    ["day", 86_400_000],
    ["hour", 3_600_000],
    ["minute", 60_000],
    ["second", 1000],
  ];
  const [unit, size] = units.find(([, size]) => ms >= size) ?? ["millisecond", 1];
  return (ms / size).toLocaleString(preferences.language, { style: "unit", unit, maximumFractionDigits: 1 });
}

/** As on a stopwatch: `9:05`, or `1:09:05`. */
export function clockTime(milliseconds: number): string {
  const seconds = Math.max(0, Math.floor(milliseconds / 1000));
  const [hours, minutes] = [Math.floor(seconds / 3600), Math.floor(seconds / 60) % 60];
  const padded = (part: number): string => String(part).padStart(2, "0");
  return `${hours ? `${hours}:${padded(minutes)}` : minutes}:${padded(seconds % 60)}`;
}

export function time(milliseconds: bigint): string {
  return milliseconds
    ? new Date(Number(milliseconds)).toLocaleString(preferences.language, {
        dateStyle: "medium",
        timeStyle: "medium",
        hour12: false,
      })
    : UNKNOWN;
}

export function objectName(object: { database: string; table: string; part?: string }): string {
  return [object.database, object.table, object.part].filter(Boolean).join(".");
}

export function destinationName(object: { destinationDatabase: string; destinationTable: string }): string {
  return objectName({ database: object.destinationDatabase, table: object.destinationTable });
}

/** Tells objects apart also where their names hold dots. */
export function objectKey({ database, table }: { database: string; table: string }): string {
  return JSON.stringify([database, table]);
}

/** The items of a list that was typed with commas. */
export function items(list: string): string[] {
  return list
    .split(/[,，]/)
    .map((item) => item.trim())
    .filter(Boolean);
}
