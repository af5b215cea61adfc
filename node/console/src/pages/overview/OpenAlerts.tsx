/** The overview page's summary of open alerts. */
import { AlertLevel } from "@api/spec_pb";
import type { ReactNode } from "react";
import { Link } from "wouter";
import { monitoring } from "../../api/clients";
import { usePolled } from "../../api/queries";
import { alertTitle } from "../../text/alerts";
import { count } from "../../text/format";
import { t } from "../../text/translate";
import { Card } from "../../ui/Layout";
import { Loaded } from "../../ui/Loaded";
import { Status } from "../../ui/Status";

const MOST = 3;
const LEVELS = [AlertLevel.LOW, AlertLevel.MEDIUM, AlertLevel.HIGH];

/** The gravest open alerts that are not silenced, one line each; nothing if there is none. */
export function OpenAlerts(): ReactNode {
  const open = usePolled(["alerts", false], () => monitoring.listAlerts({}));
  const alerts = open.data?.alerts.filter((alert) => alert.silencedUntilMs <= open.dataUpdatedAt) ?? [];
  if (!open.error && !alerts.length) return null;
  return (
    <Card
      title={t("Open alerts")}
      actions={<Link href="/alerts">{t("Show or silence ({0})", count(alerts.length))}</Link>}
    >
      <Loaded from={open}>
        {() => (
          <ul className="alert-lines">
            {alerts
              .toSorted((a, b) => LEVELS.indexOf(b.level) - LEVELS.indexOf(a.level) || Number(b.id - a.id))
              .slice(0, MOST)
              .map((alert) => (
                <li key={alert.id}>
                  <Status of={AlertLevel} value={alert.level} />
                  <Link href={alert.project ? `/projects/${alert.project}` : "/cluster"}>{alert.subject}</Link>
                  <span title={alert.message}>{alertTitle(alert) + alert.message}</span>
                </li>
              ))}
          </ul>
        )}
      </Loaded>
    </Card>
  );
}
