/** The properties of each kind of data source that the project wizard needs. */
import { DataSourceKind, type DataSource } from "@api/datasource_pb";

/** What the wizard needs to know of a kind of data source. The node declares its connection settings. */
export interface Kind {
  /** Of a message queue: its section of a spec. */
  section?: "kafka" | "rocketmq";
  /** No new project writes to it. */
  sourceOnly?: boolean;
  /** It takes no GRANT, and has the section `hbase` of a spec. */
  cells?: boolean;
}

export const KINDS: Record<DataSourceKind, Kind> = {
  [DataSourceKind.UNSPECIFIED]: {},
  [DataSourceKind.MYSQL]: {},
  [DataSourceKind.MARIADB]: {},
  [DataSourceKind.OCEANBASE]: {},
  [DataSourceKind.POSTGRES]: {},
  [DataSourceKind.TIDB]: { sourceOnly: true },
  [DataSourceKind.HBASE]: { sourceOnly: true, cells: true },
  [DataSourceKind.KAFKA]: { section: "kafka" },
  [DataSourceKind.ROCKETMQ]: { section: "rocketmq" },
};

export function kindOf(source?: DataSource): Kind {
  return KINDS[source?.connection?.kind ?? DataSourceKind.UNSPECIFIED];
}
