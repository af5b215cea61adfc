/** The cluster page: the leader, the nodes and their components. */
import type { ReactNode } from "react";
import { components, nodes } from "../../api/clients";
import { useMay } from "../../api/identity";
import { usePolled } from "../../api/queries";
import { t } from "../../text/translate";
import { Card, Figures, Page } from "../../ui/Layout";
import { Loaded } from "../../ui/Loaded";
import { Backup } from "./Backup";
import { JoinTokens } from "./JoinTokens";
import { NodeBox } from "./NodeBox";
import { PreferredRegions } from "./PreferredRegions";

const EVERY_MS = 1000;

/** Three calls, because nodes are listed also while there is no leader, and components are not. */
export function ClusterPage(): ReactNode {
  const cluster = usePolled(["cluster"], () => nodes.getCluster({}), EVERY_MS);
  const members = usePolled(["nodes"], () => nodes.listNodes({}), EVERY_MS);
  const placed = usePolled(["components"], () => components.listComponents({}), EVERY_MS);
  const isRoot = useMay("root");
  return (
    <Page title={t("Cluster")} actions={cluster.data && <PreferredRegions regions={cluster.data.preferredRegions} />}>
      <Loaded from={cluster}>
        {({ leader, voters, tolerates, answeredBy, preferredRegions }) => (
          <Figures
            figures={[
              [t("Leader"), leader ? t("Node {0}", leader) : t("No leader")],
              [t("Preferred regions"), preferredRegions.join(", ") || t("None")],
              [t("Voters"), voters.length],
              [t("Node failures tolerated"), tolerates],
              [t("Connected to"), t("Node {0}", answeredBy)],
            ]}
          />
        )}
      </Loaded>
      <Loaded from={placed}>{() => null}</Loaded>
      <Loaded from={members}>
        {({ nodes: all }) => (
          <div className="regions">
            {[...new Set(all.map((node) => node.region))].sort().map((region) => (
              <Card key={region} title={t("Region {0}", region)}>
                <div className="nodes">
                  {all
                    .filter((node) => node.region === region)
                    .map((node) => (
                      <NodeBox key={node.id} node={node} all={all} placed={placed.data?.components} />
                    ))}
                </div>
              </Card>
            ))}
          </div>
        )}
      </Loaded>
      {isRoot && <JoinTokens />}
      {isRoot && <Backup />}
    </Page>
  );
}
