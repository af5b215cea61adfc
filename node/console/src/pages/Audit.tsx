/** The page that shows the audit log. */
import type { ReactNode } from "react";
import { operations, projects } from "../api/clients";
import { usePolled } from "../api/queries";
import { count, time } from "../text/format";
import { t } from "../text/translate";
import { Card, Page } from "../ui/Layout";
import { Loaded } from "../ui/Loaded";
import { Badge } from "../ui/Status";
import { Table } from "../ui/Table";

const LIMIT = 1000;

export function Audit(): ReactNode {
  const audit = usePolled(["audit"], () => operations.listAuditEntries({ limit: LIMIT }), 10_000);
  const known = usePolled(["project names"], () => projects.listProjects({ withSubProjects: true }), 30_000);
  const names = new Map(known.data?.projects.map(({ id, spec }) => [id, spec?.name]));
  const named = (request: string): string =>
    request.replace(/(?<= |^)(projects?)="([^"]+)"/g, (field, key: string, id: string) =>
      names.has(id) ? `${key}=${JSON.stringify(names.get(id))}` : field,
    );
  return (
    <Page title={t("Audit")}>
      <Card title={t("The last {0} changes", count(LIMIT))}>
        <Loaded from={audit}>
          {(data) => (
            <Table
              searchable
              rows={data.entries}
              id={(entry) =>
                [entry.id, entry.user, entry.call, entry.request, named(entry.request), entry.result].join(" ")
              }
              empty={t("Nothing has been changed yet.")}
              columns={[
                [t("Time"), (entry) => time(entry.atMs), "nowrap"],
                [
                  t("User"),
                  (entry) => (
                    <>
                      {entry.user}
                      <small>{entry.address}</small>
                    </>
                  ),
                  "nowrap",
                ],
                [
                  t("Call"),
                  (entry) => (
                    <>
                      {entry.call}
                      <small>
                        <code title={entry.request}>{named(entry.request)}</code>
                      </small>
                    </>
                  ),
                ],
                [t("Result"), (entry) => <Badge tone={entry.result === "ok" ? "good" : "warn"}>{entry.result}</Badge>],
              ]}
            />
          )}
        </Loaded>
      </Card>
    </Page>
  );
}
