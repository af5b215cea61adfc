/** Filters, order and page of the list of projects. They are kept in the URL. */
import { HealthState, Verdict } from "@api/health_pb";
import type { Project } from "@api/project_pb";
import { useSearchParams } from "wouter";
import type { Text } from "../../text/translate";

type Comparison = (a: Project, b: Project) => number;

const names = new Intl.Collator(undefined, { numeric: true });
const byName: Comparison = (a, b) => names.compare(a.spec?.name ?? "", b.spec?.name ?? "");

/** Projects without a value come last. */
function highestFirst(value: (project: Project) => number | bigint | undefined): Comparison {
  return (a, b) => Number(value(b) ?? -1) - Number(value(a) ?? -1);
}

const VERDICTS = [Verdict.EQUAL, Verdict.UNSPECIFIED, Verdict.EXPIRED, Verdict.DIFFERENT];

/** By their names in the URL; the empty one is the default. */
export const ORDERS = new Map<string, [Text, Comparison]>([
  ["", ["Most urgent first", (a, b) => (a.health?.rank ?? 0) - (b.health?.rank ?? 0)]],
  ["name", ["Name", byName]],
  ["lag", ["Longest lag first", highestFirst((project) => project.health?.lagMs)]],
  ["left", ["Most time left first", highestFirst((project) => project.health?.etaSeconds)]],
  ["verdict", ["Differences first", highestFirst((project) => VERDICTS.indexOf(project.health?.verdict ?? 0))]],
  ["created", ["Newest first", highestFirst((project) => project.createdAtMs)]],
]);

export const HEALTH_STATES = [
  HealthState.NEEDS_YOU,
  HealthState.FAILED,
  HealthState.RETRYING,
  HealthState.BEHIND,
  HealthState.HEALTHY,
  HealthState.INACTIVE,
];

/** A state's name in the URL. */
export function healthKey(state?: HealthState): string {
  return HealthState[state ?? 0]?.toLowerCase() ?? "";
}

export interface View {
  search: string;
  health: string;
  label: string;
  order: string;
  /** From 1. */
  page: string;
}

export type ViewChange = (key: keyof View, value: string) => void;

/** Any other change returns to the first page. Typing adds nothing to the browser's history. */
export function useView(): [View, ViewChange] {
  const [parameters, setParameters] = useSearchParams();
  const get = (key: keyof View): string => parameters.get(key) ?? "";
  const change: ViewChange = (key, value) => {
    const changed = new URLSearchParams(parameters);
    changed.delete("page");
    if (value) changed.set(key, value);
    else changed.delete(key);
    setParameters(changed, { replace: key === "search" });
  };
  return [
    { search: get("search"), health: get("health"), label: get("label"), order: get("order"), page: get("page") },
    change,
  ];
}

/** The projects that pass the view's filters, in its order. Stopped writes come first in every order. */
export function listed(projects: Project[], view: View): Project[] {
  const words = view.search.toLowerCase().split(/\s+/);
  const matches = ({ id, spec, health }: Project): boolean => {
    const text = [spec?.name, spec?.source, spec?.destination, health?.failure?.code, ...(spec?.labels ?? [])]
      .join(" ")
      .toLowerCase();
    return (
      words.every((word) => text.includes(word) || word === id) &&
      (!view.health || healthKey(health?.state) === view.health) &&
      (!view.label || Boolean(spec?.labels.includes(view.label)))
    );
  };
  const byWriteStop = highestFirst((project) => (project.health?.writesStoppedAtMs ? 1 : 0));
  const [, byOrder = byName] = ORDERS.get(view.order) ?? ORDERS.get("") ?? [];
  return projects.filter(matches).sort((a, b) => byWriteStop(a, b) || byOrder(a, b) || byName(a, b));
}
