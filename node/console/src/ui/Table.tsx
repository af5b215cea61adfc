/** A responsive data table. */
import { useState, type ReactNode } from "react";
import { Button } from "react-aria-components";
import { count } from "../text/format";
import { t } from "../text/translate";
import { Empty } from "./Layout";

const PAGE = 50;

/** Heading, content, and how it is set. */
export type Column<T> = [string, (row: T) => ReactNode, ("number" | "tools" | "nowrap" | "wide" | "selection")?];

interface Props<T> {
  rows: T[];
  /** Keeps an open dialog with its row while rows come and go. Also what the search looks at. */
  id: (row: T, at: number) => string;
  columns: Column<T>[];
  empty: ReactNode;
  searchable?: boolean;
  /** Rows of a page. With `page`, from 0, and `turnTo` the caller keeps the page. */
  paging?: { size: number; page?: number; turnTo?: (page: number) => void };
}

/** On a narrow screen each row becomes a card, and each cell shows its heading. */
export function Table<T>({ rows, id, columns, empty, searchable, paging }: Props<T>): ReactNode {
  const [ownPage, setOwnPage] = useState(0);
  const { size = PAGE, page: wanted = ownPage, turnTo = setOwnPage } = paging ?? {};
  const [search, setSearch] = useState("");
  if (rows.length === 0) return <Empty>{empty}</Empty>;
  const found = rows
    .map((row, at) => ({ row, key: id(row, at) }))
    .filter(({ key }) => key.toLowerCase().includes(search.toLowerCase()));
  const page = Math.max(0, Math.min(wanted, Math.ceil(found.length / size) - 1));
  const end = Math.min(found.length, (page + 1) * size);
  return (
    <>
      {searchable && (rows.length > 10 || search) && (
        <input
          type="search"
          aria-label={t("Search")}
          placeholder={t("Search")}
          value={search}
          onChange={(event) => setSearch(event.target.value)}
        />
      )}
      <table className="stacks">
        <thead>
          <tr>
            {columns.map(([name, , kind]) => (
              <th key={name} className={kind}>
                {kind === "tools" || kind === "selection" ? <span className="unseen">{name}</span> : name}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {found.slice(page * size, end).map(({ row, key }) => (
            <tr key={key}>
              {columns.map(([name, cell, kind]) => (
                <td key={name} className={kind} data-heading={name}>
                  {cell(row)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      {found.length === 0 && <Empty>{t("Nothing matches.")}</Empty>}
      {found.length > size && (
        <div className="actions">
          <span className="muted">
            {t("{0} to {1} of {2}", count(page * size + 1), count(end), count(found.length))}
          </span>
          <Button isDisabled={page === 0} onPress={() => turnTo(page - 1)}>
            {t("Previous")}
          </Button>
          <Button isDisabled={end === found.length} onPress={() => turnTo(page + 1)}>
            {t("Next")}
          </Button>
        </div>
      )}
    </>
  );
}
