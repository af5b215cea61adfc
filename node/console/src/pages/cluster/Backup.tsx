/** Downloads a backup of the cluster's metadata. */
import type { ReactNode } from "react";
import { admin } from "../../api/clients";
import { collect } from "../../api/queries";
import { t } from "../../text/translate";
import { Action } from "../../ui/Action";
import { download } from "../../ui/download";
import { Card } from "../../ui/Layout";

/** The file is saved only when all of it has arrived. */
async function save(): Promise<void> {
  const chunks = await collect(admin.backup({}));
  const stamp = new Date().toISOString().replace(/[-:]|\.\d+/g, "");
  download(`omsnode-${stamp}.backup`, new Blob(chunks.map(({ data }) => data.slice())));
}

export function Backup(): ReactNode {
  return (
    <Card title={t("Backup")} actions={<Action needs="root" label={t("Download a backup")} run={save} />}>
      <p className="muted">
        {t(
          "A backup holds the cluster's metadata, not the migrated rows. Restoring it also needs the file secret.key from a node's data directory; keep that apart.",
        )}
      </p>
    </Card>
  );
}
