import { CaptureMethod, type Connection } from "@api/datasource_pb";
import type { ReactNode } from "react";
import { choices } from "../../text/labels";
import { t } from "../../text/translate";
import { Select } from "../../ui/Fields";

/** How the changes of OceanBase are captured. */
export function CaptureField({ stored }: { stored?: Connection }): ReactNode {
  return (
    <Select
      name="capture"
      label={t("Capture")}
      options={[["0", t("Automatic")], ...choices(CaptureMethod)]}
      defaultValue={stored ? stored.capture || CaptureMethod.POLLING : CaptureMethod.UNSPECIFIED}
    />
  );
}
