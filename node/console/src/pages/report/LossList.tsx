/** Lists lossy conversions: one entry for each kind, with its objects folded. */
import { Fragment, type ReactNode } from "react";
import { count } from "../../text/format";
import { t } from "../../text/translate";
import { Fold } from "../../ui/Layout";
import type { LossGroup } from "./losses";

function Objects({ changes }: Pick<LossGroup, "changes">): ReactNode {
  return [...changes].map(([change, objects]) => (
    <Fragment key={change}>
      <code className="lines">{change}</code>
      <ul>
        {[...objects].map(([name, parts]) => (
          <li key={name}>
            <code>{name}</code> <span className="muted">{parts.join(", ")}</span>
          </li>
        ))}
      </ul>
    </Fragment>
  ));
}

export function LossList({ groups }: { groups: LossGroup[] }): ReactNode {
  return groups.map((group) => (
    <Fold key={group.what} title={t("{0} ({1} affected)", group.what, count(group.count))}>
      <Objects changes={group.changes} />
    </Fold>
  ));
}
