/** The page of one replication group: its sites, links and actions. */
import type { Group } from "@api/group_pb";
import { HealthState } from "@api/health_pb";
import type { ReactNode } from "react";
import { Link, useLocation } from "wouter";
import { groups } from "../../api/clients";
import { asProject } from "../../api/health";
import { usePolled } from "../../api/queries";
import { groupYaml } from "../../api/specYaml";
import { duration } from "../../text/format";
import { localized, t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { Select } from "../../ui/Fields";
import { Card, Page, Tabs } from "../../ui/Layout";
import { Loaded } from "../../ui/Loaded";
import { Status } from "../../ui/Status";
import { Table } from "../../ui/Table";
import { Conflicts } from "../project/Conflicts";
import { Failure, hasPanel } from "../project/Failure";
import { GroupDiagram } from "./GroupDiagram";
import { GroupEditor } from "./GroupEditor";

function GroupActions({ group, name }: { group: Group; name: string }): ReactNode {
  const [, go] = useLocation();
  const request = { group: group.id };
  const state = group.health?.state;
  return (
    <>
      {state !== HealthState.INACTIVE && <Action label={t("Pause")} run={() => groups.pauseGroup(request)} />}
      {state !== HealthState.HEALTHY && <Action label={t("Resume")} run={() => groups.resumeGroup(request)} />}
      <Action
        needs="read"
        label={t("Wait until equal")}
        done={t("All earlier writes are at every site.")}
        run={() => groups.waitGroup(request)}
      />
      <Action
        label={t("Repair")}
        confirm={name}
        run={(value) => groups.repairGroup({ ...request, from: value("from") })}
      >
        <p>{t("Where rows differ, all sites get this site's. Replaced rows are listed as conflicts.")}</p>
        <Select
          name="from"
          label={t("The site that is right")}
          required
          options={["", ...(group.spec?.sites ?? [])].map((site) => [site, site])}
        />
      </Action>
      <Action label={t("Delete")} confirm={name} run={() => groups.deleteGroup(request).then(() => go("/groups"))}>
        <p>
          {t("Replication ends. The sites keep their rows. Changes in transit and the list of conflicts are lost.")}
        </p>
      </Action>
    </>
  );
}

function Links({ group }: { group: Group }): ReactNode {
  return (
    <Card title={t("Sites and the lag of each direction")}>
      {!hasPanel(asProject(group)) && <p>{localized(group.health?.summary)}</p>}
      <GroupDiagram group={group} />
      <Table
        rows={group.links}
        id={({ project }) => project}
        empty={t("No links yet.")}
        columns={[
          [
            t("Direction"),
            (link) => <Link href={`/projects/${link.project}`}>{`${link.source} → ${link.destination}`}</Link>,
          ],
          [
            t("Health"),
            ({ health }) => (
              <>
                <Status of={HealthState} value={health?.state ?? HealthState.INACTIVE} />
                <small>{localized(health?.summary)}</small>
              </>
            ),
          ],
          [t("Lag"), ({ health }) => duration(health?.lagMs), "number"],
        ]}
      />
    </Card>
  );
}

export default function GroupPage({ id, view }: { id: string; view: string }): ReactNode {
  const polled = usePolled(["group", id], () => groups.getGroup({ group: id }), 2000);
  return (
    <Loaded from={polled}>
      {(group) => {
        const name = group.spec?.name ?? id;
        const health = group.health;
        return (
          <Page
            title={name}
            status={<Status of={HealthState} value={health?.state ?? HealthState.INACTIVE} />}
            actions={<GroupActions group={group} name={name} />}
          >
            <Tabs
              label={name}
              tabs={[
                [`/groups/${id}`, t("Summary")],
                [`/groups/${id}/conflicts`, t("Conflicts")],
                [`/groups/${id}/settings`, t("Settings")],
              ]}
            />
            <Failure project={asProject(group)} />
            {view === "conflicts" ? (
              <Conflicts id={group.id} isGroup />
            ) : view === "settings" && group.spec ? (
              <GroupEditor title={t("Sites and rules")} yaml={groupYaml(group.spec)} name={name} />
            ) : (
              <Links group={group} />
            )}
          </Page>
        );
      }}
    </Loaded>
  );
}
