/** Controls that silence an alert and show when the silence ends. */
import { AlertState, type Alert } from "@api/monitoring_pb";
import type { ReactNode } from "react";
import { monitoring } from "../api/clients";
import { duration, time } from "../text/format";
import { t } from "../text/translate";
import { Action } from "../ui/Action";
import { Select } from "../ui/Fields";

const HOURS = [1, 4, 24, 168];

const isSilenced = (alert: Alert): boolean => alert.state === AlertState.FIRING && alert.silencedUntilMs > Date.now();

export function SilencedUntil({ alert }: { alert: Alert }): ReactNode {
  return isSilenced(alert) && <small>{t("Silenced until {0}", time(alert.silencedUntilMs))}</small>;
}

/** Begins or ends the silence of a firing alert. */
export function Silence({ alert }: { alert: Alert }): ReactNode {
  if (alert.state !== AlertState.FIRING) return null;
  const silence = (seconds: bigint): Promise<Alert> => monitoring.silenceAlert({ id: alert.id, seconds });
  return isSilenced(alert) ? (
    <Action key="end" label={t("End the silence")} run={() => silence(0n)} />
  ) : (
    <Action key="begin" label={t("Silence")} run={(value) => silence(BigInt(value("hours")) * 3600n)}>
      <p>{t("The alert stays listed, and the channels get no messages about it.")}</p>
      <Select
        name="hours"
        label={t("Duration")}
        options={HOURS.map((hours) => [String(hours), duration(hours * 3_600_000)])}
      />
    </Action>
  );
}
