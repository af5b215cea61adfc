/** The page that lists alerts. */
import { AlertState, type Alert } from "@api/monitoring_pb";
import { AlertLevel } from "@api/spec_pb";
import type { ReactNode } from "react";
import { Link, useSearchParams } from "wouter";
import { monitoring } from "../api/clients";
import { useMay } from "../api/identity";
import { usePolled } from "../api/queries";
import { alertTitle } from "../text/alerts";
import { time } from "../text/format";
import { t } from "../text/translate";
import { Check } from "../ui/Fields";
import { Card, Page } from "../ui/Layout";
import { Loaded } from "../ui/Loaded";
import { Status } from "../ui/Status";
import { Table } from "../ui/Table";
import { Channels } from "./Channels";
import { Silence, SilencedUntil } from "./Silence";

export function AlertTable({ alerts }: { alerts: Alert[] }): ReactNode {
  return (
    <Table
      rows={alerts}
      id={(alert) => String(alert.id)}
      empty={t("No alerts.")}
      columns={[
        [t("State"), (alert) => <Status of={AlertState} value={alert.state} />],
        [t("Level"), (alert) => <Status of={AlertLevel} value={alert.level} />],
        [
          t("Subject"),
          (alert) => <Link href={alert.project ? `/projects/${alert.project}` : "/cluster"}>{alert.subject}</Link>,
        ],
        [
          t("Message"),
          (alert) => (
            <>
              {alertTitle(alert) + alert.message}
              <SilencedUntil alert={alert} />
              {alert.deliveries
                .filter((sent) => sent.error)
                .map((sent) => (
                  <small key={sent.channel}>{t("Not delivered to {0}: {1}", sent.channel, sent.error)}</small>
                ))}
            </>
          ),
        ],
        [t("Time"), (alert) => time(alert.firedAtMs), "nowrap"],
        [t("Actions"), (alert) => <Silence alert={alert} />, "tools"],
      ]}
    />
  );
}

export function Alerts(): ReactNode {
  const [search, setSearch] = useSearchParams();
  const all = search.has("all");
  const alerts = usePolled(["alerts", all], () => monitoring.listAlerts({ all }));
  return (
    <Page title={t("Alerts")}>
      <Card
        title={all ? t("All alerts") : t("Open alerts")}
        actions={
          <Check label={t("Also resolved ones")} checked={all} onChange={() => setSearch(all ? {} : { all: "" })} />
        }
      >
        <Loaded from={alerts}>{(data) => <AlertTable alerts={data.alerts} />}</Loaded>
      </Card>
      {useMay("oversee") && <Channels />}
    </Page>
  );
}
