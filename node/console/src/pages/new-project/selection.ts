/** Edits a spec's object selection. A database without `tables` selects all its tables, so an emptied one is removed. */
import {
  DatabaseSelectionSchema,
  TableSelectionSchema,
  type DatabaseSelection,
  type ProjectSpec,
  type TableSelection,
} from "@api/spec_pb";
import { create } from "@bufbuild/protobuf";
import { writeMapping } from "../../object-list/cells";

export const hasSelection = ({ databases, rules }: ProjectSpec): boolean => (rules?.include ?? databases).length > 0;

export function selectionOf(spec: ProjectSpec, database: string): DatabaseSelection | undefined {
  return spec.databases.find((selection) => selection.name === database);
}

/** The selected tables by name, out of `all` that the database has. */
export function selectedTables(
  selection: DatabaseSelection | undefined,
  all: string[],
): Map<string, TableSelection | undefined> {
  if (selection?.tables.length === 0) return new Map(all.map((name) => [name, undefined]));
  return new Map(selection?.tables.map((table) => [table.name, table]));
}

export function selectDatabase(
  spec: ProjectSpec,
  name: string,
  isSelected: boolean,
  tables: TableSelection[] = [],
): void {
  const renameTo = selectionOf(spec, name)?.renameTo;
  spec.databases = spec.databases.filter((selection) => selection.name !== name);
  if (isSelected) spec.databases.push(create(DatabaseSelectionSchema, { name, renameTo, tables }));
}

function store(
  spec: ProjectSpec,
  database: string,
  all: string[],
  selected: Map<string, TableSelection | undefined>,
): void {
  const tables = [...selected].map(([name, table]) => table ?? create(TableSelectionSchema, { name }));
  const isWhole =
    all.every((name) => selected.has(name)) &&
    tables.every((table) => !table.renameTo && !table.filter && !writeMapping(table));
  selectDatabase(spec, database, tables.length > 0, isWhole ? [] : tables);
}

export function selectTables(
  spec: ProjectSpec,
  database: string,
  all: string[],
  names: string[],
  isSelected: boolean,
): void {
  const selected = selectedTables(selectionOf(spec, database), all);
  for (const name of names) {
    if (isSelected) selected.set(name, selected.get(name));
    else selected.delete(name);
  }
  store(spec, database, all, selected);
}

export function setTable(
  spec: ProjectSpec,
  database: string,
  all: string[],
  table: Pick<TableSelection, "name" | "renameTo" | "filter" | "filterRules" | "omitColumns">,
): void {
  const selected = selectedTables(selectionOf(spec, database), all);
  selected.set(table.name, { ...(selected.get(table.name) ?? create(TableSelectionSchema)), ...table });
  store(spec, database, all, selected);
}
