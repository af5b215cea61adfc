/** The form that sets the leader's preferred regions. */
import type { ReactNode } from "react";
import { nodes } from "../../api/clients";
import { items } from "../../text/format";
import { t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { Field } from "../../ui/Fields";

export function PreferredRegions({ regions }: { regions: string[] }): ReactNode {
  return (
    <Action
      needs="root"
      label={t("Set preferred regions")}
      run={(value) => nodes.setPreferredRegions({ regions: items(value("regions")) })}
    >
      <Field
        name="regions"
        label={t("Preferred regions")}
        hint={t("Where the leader should be, the best first, separated by commas. Empty: anywhere.")}
        defaultValue={regions.join(", ")}
        autoFocus
      />
    </Action>
  );
}
