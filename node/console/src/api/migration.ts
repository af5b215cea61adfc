/** A migration is a project with the reverse projects of its switchovers. */
import { HealthState } from "@api/health_pb";
import { ProjectState, type Migration, type MigrationDatabase, type Project } from "@api/project_pb";
import { projects } from "./clients";
import { usePolled } from "./queries";

/** The node reads both databases for each answer. */
const POLL_MS = 5000;

/** The node's answer about a project's migration. It is asked again at once when the project's switchover moves on. */
export function useMigration({ id, switchovers }: Project): Migration | undefined {
  const last = switchovers.at(-1);
  const key = ["migration", id, last?.number, last?.nextStep, last?.traffic, last?.writeStopBeganAtMs.toString()];
  const { data, error } = usePolled(key, () => projects.getMigration({ project: id }), POLL_MS);
  // An old answer about the writable database is worse than none.
  return !error && data?.projects.length ? data : undefined;
}

export function isInSwitchedMigration(project: Project): boolean {
  return project.switchovers.length > 0 || Boolean(project.reverseOf);
}

export function address(database?: MigrationDatabase): string {
  return database?.host ? `${database.host}:${database.port}` : (database?.dataSource ?? "");
}

/** One entry for each migration: its latest project, under the name of its first. */
export function asMigrations(all: Project[]): Project[] {
  const ids = new Set(all.map(({ id }) => id));
  const reverses = new Map<string, Project>();
  for (const project of all.toSorted((a, b) => Number(a.createdAtMs - b.createdAtMs)))
    reverses.set(project.reverseOf, project);

  const entry = (first: Project): Project => {
    const chain: Project[] = [];
    for (let next: Project | undefined = first; next; next = reverses.get(next.id)) chain.push(next);
    const latest = chain.findLast(({ state }) => state !== ProjectState.RELEASED) ?? first;
    if (latest === first) return first;

    // The first project's health includes the troubles of all later ones.
    const isCalm = [HealthState.HEALTHY, HealthState.INACTIVE].includes(first.health?.state ?? HealthState.HEALTHY);
    return {
      ...latest,
      spec: latest.spec && { ...latest.spec, name: first.spec?.name ?? "" },
      health: isCalm ? latest.health : first.health,
    };
  };
  return all.filter(({ reverseOf }) => !ids.has(reverseOf)).map(entry);
}
