/** The tree of the source's databases, tables and views, for selecting, renaming and filtering them. */
import type { CatalogEntry } from "@api/datasource_pb";
import { FilterRules, type TableSelection } from "@api/spec_pb";
import { useQueries } from "@tanstack/react-query";
import { useState, type ReactNode } from "react";
import { Button } from "react-aria-components";
import { dataSources } from "../../api/clients";
import { problemOf } from "../../api/errors";
import { useOnce } from "../../api/queries";
import { writeMapping } from "../../object-list/cells";
import { bytes, count, items, objectKey } from "../../text/format";
import { t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { ErrorBox } from "../../ui/ErrorBox";
import { Check, Field } from "../../ui/Fields";
import { Card, Empty } from "../../ui/Layout";
import { Loaded } from "../../ui/Loaded";
import { LongList } from "../../ui/LongList";
import type { Draft } from "./draft";
import { selectDatabase, selectedTables, selectionOf, selectTables, setTable } from "./selection";

interface Branch extends Draft {
  database: string;
  all: string[];
}

interface Props extends Draft {
  /** The objects that are not offered, by `objectKey`. */
  hidden?: Set<string>;
}

function TableRow({
  edit,
  database,
  all,
  entry,
  isSelected,
  chosen,
}: Branch & { entry: CatalogEntry; isSelected: boolean; chosen?: TableSelection }): ReactNode {
  const { name } = entry;
  const choices = [
    chosen?.renameTo && `→ ${chosen.renameTo}`,
    chosen?.filter && `WHERE ${chosen.filter}`,
    chosen && writeMapping(chosen),
  ];
  return (
    <div className="leaf">
      <Check
        label={name}
        checked={isSelected}
        onChange={() => edit((spec) => selectTables(spec, database, all, [name], !isSelected))}
      />
      <code className="grows">{choices.filter(Boolean).join(" ")}</code>
      <span className="muted">
        {entry.view ? t("View") : t("rows: about {0} · {1}", count(entry.estimatedRows), bytes(entry.estimatedBytes))}
      </span>
      {isSelected && (
        <Action
          label={t("Rename or filter")}
          run={async (value) =>
            edit((spec) =>
              setTable(spec, database, all, {
                name,
                renameTo: value("to").trim(),
                filter: value("filter").trim(),
                filterRules: value("oms") && value("filter").trim() ? FilterRules.OMS : FilterRules.UNSPECIFIED,
                omitColumns: items(value("omit")),
              }),
            )
          }
        >
          <Field
            name="to"
            label={t("Name at the destination")}
            defaultValue={chosen?.renameTo}
            hint={t("Empty: {0}", name)}
            autoFocus
          />
          {!entry.view && (
            <>
              <Field
                name="filter"
                label={t("Row filter")}
                defaultValue={chosen?.filter}
                hint={t("Selects the same rows as after WHERE at the source, or is refused. Empty: all rows.")}
              />
              <Check
                name="oms"
                label={t("Use OMS's rules instead: case counts, NULL compares as false, TIMESTAMP is at +08:00")}
                defaultChecked={chosen?.filterRules === FilterRules.OMS}
              />
              <Field
                name="omit"
                label={t("Columns to leave out")}
                defaultValue={chosen?.omitColumns.join(", ")}
                hint={t("Separated by commas.")}
              />
            </>
          )}
        </Action>
      )}
    </div>
  );
}

/** During a search, `matches` are the tables that its box selects. */
function DatabaseRow({
  spec,
  edit,
  database,
  all,
  matches,
  isOpen,
  toggle,
  status,
}: Branch & { matches?: string[]; isOpen: boolean; toggle: () => void; status: string }): ReactNode {
  const selection = selectionOf(spec, database);
  const selected = selectedTables(selection, all);
  const isChecked = matches
    ? matches.every((name) => selected.has(name))
    : selection !== undefined && all.every((name) => selected.has(name));
  return (
    <div className="branch">
      <Button aria-expanded={isOpen} aria-label={t("Tables of {0}", database)} onPress={toggle}>
        {isOpen ? "−" : "+"}
      </Button>
      <Check
        label={database}
        checked={isChecked}
        ref={(box) => {
          if (box) box.indeterminate = !isChecked && selection !== undefined;
        }}
        onChange={() =>
          edit((spec) =>
            matches || (selection && !isChecked)
              ? selectTables(spec, database, all, matches ?? all, !isChecked)
              : selectDatabase(spec, database, !isChecked),
          )
        }
      />
      <code className="grows">{selection?.renameTo && `→ ${selection.renameTo}`}</code>
      <span className="muted">
        {status || (all.length > 0 && t("{0} of {1} selected", count(selected.size), count(all.length)))}
      </span>
      {selection && (
        <Action
          label={t("Rename")}
          run={async (value) =>
            edit((spec) => Object.assign(selectionOf(spec, database) ?? {}, { renameTo: value("to").trim() }))
          }
        >
          <Field
            name="to"
            label={t("Name at the destination")}
            defaultValue={selection.renameTo}
            hint={t("Empty: {0}", database)}
            autoFocus
          />
        </Action>
      )}
    </div>
  );
}

/** The tables of a database are asked for when it is opened, selected or searched. */
function Tree({ databases, hidden, ...draft }: Props & { databases: string[] }): ReactNode {
  const { source } = draft.spec;
  const [search, setSearch] = useState("");
  const [opened, setOpened] = useState<string[]>([]);
  const catalogs = useQueries({
    queries: databases.map((database) => ({
      queryKey: ["catalog", source, database],
      queryFn: () => dataSources.listCatalog({ dataSource: source, database }),
      enabled: search !== "" || opened.includes(database) || selectionOf(draft.spec, database) !== undefined,
      staleTime: Infinity,
      gcTime: 0,
    })),
  });
  const wanted = search.toLowerCase();
  const rows = databases.flatMap((database, at) => {
    const catalog = catalogs[at];
    const entries = (catalog?.data?.objects ?? []).filter(
      ({ name }) => !hidden?.has(objectKey({ database, table: name })),
    );
    const found = entries.filter((entry) => `${database}.${entry.name}`.toLowerCase().includes(wanted));
    if (search && found.length === 0) return [];
    const branch = { ...draft, database, all: entries.map((entry) => entry.name) };
    const isOpen = search !== "" || opened.includes(database);
    const toggle = (): void => setOpened(isOpen ? opened.filter((name) => name !== database) : [...opened, database]);
    const selected = selectedTables(selectionOf(draft.spec, database), branch.all);
    const leaves = (isOpen ? found : []).map((entry) => ({
      key: `${at}.${entry.name}`,
      render: () => (
        <TableRow {...branch} entry={entry} isSelected={selected.has(entry.name)} chosen={selected.get(entry.name)} />
      ),
    }));
    const matches = search ? found.map((entry) => entry.name) : undefined;
    return [
      {
        key: String(at),
        render: () => (
          <DatabaseRow
            {...branch}
            matches={matches}
            isOpen={isOpen}
            toggle={toggle}
            status={catalog?.isFetching ? t("Loading…") : ""}
          />
        ),
      },
      ...leaves,
    ];
  });
  const error = catalogs.find((catalog) => catalog.error)?.error;
  return (
    <>
      <input
        type="search"
        aria-label={t("Search tables")}
        placeholder={t("Search tables")}
        value={search}
        onChange={(event) => setSearch(event.target.value)}
      />
      {error && <ErrorBox problem={problemOf(error)} />}
      {search && catalogs.some((catalog) => catalog.isFetching) ? (
        <p className="loading" role="status">
          {t("Loading…")}
        </p>
      ) : rows.length ? (
        <LongList label={t("Objects")} rows={rows} />
      ) : (
        <Empty>{t("Nothing matches.")}</Empty>
      )}
    </>
  );
}

export function ObjectTree(draft: Props): ReactNode {
  const listed = useOnce(["databases", draft.spec.source], () =>
    dataSources.listCatalog({ dataSource: draft.spec.source }),
  );
  return (
    <Card title={t("What moves from {0}", draft.spec.source)}>
      <Loaded from={listed}>
        {({ databases }) =>
          databases.length ? (
            <Tree {...draft} databases={databases} />
          ) : (
            <Empty>{t("The account sees no database. The page of data sources shows the grants that it needs.")}</Empty>
          )
        }
      </Loaded>
    </Card>
  );
}
