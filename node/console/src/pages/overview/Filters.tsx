/** The filters of the project list: health, search text and label. */
import { HealthState } from "@api/health_pb";
import type { Project } from "@api/project_pb";
import type { ReactNode } from "react";
import { count } from "../../text/format";
import { label, tone } from "../../text/labels";
import { t } from "../../text/translate";
import { Field, Select } from "../../ui/Fields";
import { HEALTH_STATES, healthKey, ORDERS, type View, type ViewChange } from "./view";

interface Props {
  all: Project[];
  view: View;
  change: ViewChange;
}

/** The number of projects and groups in each state. Choosing one filters the list. */
export function HealthCounts({ all, view, change }: Props): ReactNode {
  const choice = (key: string, name: string, projects: number, colour = ""): ReactNode => (
    <label key={key} className={projects > 0 ? colour : ""}>
      <input type="radio" name="health" checked={view.health === key} onChange={() => change("health", key)} />
      <span>{name}</span> <b>{count(projects)}</b>
    </label>
  );
  return (
    <div className="counts" role="radiogroup" aria-label={t("Health")}>
      {choice("", t("All"), all.length)}
      {HEALTH_STATES.map((state) =>
        choice(
          healthKey(state),
          label(HealthState, state),
          all.filter((project) => project.health?.state === state).length,
          state === HealthState.INACTIVE ? "" : tone(HealthState, state),
        ),
      )}
    </div>
  );
}

export function Filters({ all, view, change }: Props): ReactNode {
  // The URL's label is offered also if no project carries it, so that the filter can be seen and removed.
  const labels = new Set([view.label, ...all.flatMap((project) => project.spec?.labels ?? [])].filter(Boolean));
  return (
    <div className="filters">
      <Field label={t("Search")} type="search" value={view.search} onChange={(text) => change("search", text)} />
      <Select
        label={t("With label")}
        value={view.label}
        options={[["", t("Any")], ...[...labels].sort().map((name): [string, string] => [name, name])]}
        onChange={(event) => change("label", event.target.value)}
      />
      <Select
        label={t("Sort by")}
        value={view.order}
        options={[...ORDERS].map(([key, [name]]) => [key, t(name)])}
        onChange={(event) => change("order", event.target.value)}
      />
    </div>
  );
}
