/** A virtualized list. */
import { useState, type ReactNode } from "react";

const ROW = 40;
const HEIGHT = 12 * ROW;
/** Rows beyond the visible ones, which the Tab key can reach before the list scrolls. */
const MARGIN = 8;

/** Renders only the rows in view, so that its speed does not depend on their number. */
export function LongList({
  label,
  rows,
}: {
  label: string;
  rows: { key: string; render: () => ReactNode }[];
}): ReactNode {
  const [top, setTop] = useState(0);
  const first = Math.max(0, Math.floor(Math.min(top, rows.length * ROW - HEIGHT) / ROW) - MARGIN);
  return (
    <div className="long-list" style={{ height: HEIGHT }} onScroll={(event) => setTop(event.currentTarget.scrollTop)}>
      <ul aria-label={label} style={{ height: rows.length * ROW, paddingTop: first * ROW }}>
        {rows.slice(first, first + HEIGHT / ROW + 2 * MARGIN).map(({ key, render }, at) => (
          <li key={key} style={{ height: ROW }} aria-posinset={first + at + 1} aria-setsize={rows.length}>
            {render()}
          </li>
        ))}
      </ul>
    </div>
  );
}
