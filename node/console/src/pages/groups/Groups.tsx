/** The page that lists replication groups. */
import { HealthState } from "@api/health_pb";
import type { ReactNode } from "react";
import { Link } from "wouter";
import { groups } from "../../api/clients";
import { useMay } from "../../api/identity";
import { usePolled } from "../../api/queries";
import { duration } from "../../text/format";
import { localized, t } from "../../text/translate";
import { Card, Page } from "../../ui/Layout";
import { Loaded } from "../../ui/Loaded";
import { Status } from "../../ui/Status";
import { Table } from "../../ui/Table";
import { NewGroup } from "./NewGroup";

export default function Groups(): ReactNode {
  const listed = usePolled(["groups"], () => groups.listGroups({}));
  const writes = useMay("write");
  return (
    <Page title={t("Groups")}>
      <Card title={t("Replication groups")}>
        <Loaded from={listed}>
          {(answer) => (
            <Table
              searchable
              rows={answer.groups}
              id={({ id, spec }) => spec?.name ?? id}
              empty={t("No groups. A group keeps the same rows at several sites that all take writes.")}
              columns={[
                [t("Name"), ({ id, spec }) => <Link href={`/groups/${id}`}>{spec?.name}</Link>],
                [
                  t("Health"),
                  ({ health }) => (
                    <>
                      <Status of={HealthState} value={health?.state ?? HealthState.INACTIVE} />
                      <small>{localized(health?.summary)}</small>
                    </>
                  ),
                ],
                [t("Sites"), ({ sites }) => sites.map(({ name }) => name).join(", ")],
                [t("Lag"), ({ health }) => duration(health?.lagMs), "number"],
              ]}
            />
          )}
        </Loaded>
      </Card>
      {writes && <NewGroup />}
    </Page>
  );
}
