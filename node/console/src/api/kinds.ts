import { DataSourceKind, type DataSource } from "@api/datasource_pb";

/** What forms need to know of a kind of data source. */
export interface Kind {
  port: number;
  /** Of a message queue: its section of a spec. */
  section?: "kafka" | "rocketmq";
  /** A connection is to one database, and projects select its schemas. */
  needsDatabase?: boolean;
  sasl?: boolean;
  /** No new project writes to it. */
  sourceOnly?: boolean;
  /** Its changes are polled or read from a log. */
  choosesCapture?: boolean;
  /** Its changes come from TiCDC. */
  changefeed?: boolean;
  /** It is found through ZooKeeper, takes no password, no TLS and no GRANT, and has the section `hbase` of a spec. */
  cells?: boolean;
}

export const KINDS: Record<DataSourceKind, Kind> = {
  [DataSourceKind.UNSPECIFIED]: { port: 3306 },
  [DataSourceKind.MYSQL]: { port: 3306 },
  [DataSourceKind.MARIADB]: { port: 3306 },
  [DataSourceKind.OCEANBASE]: { port: 2881, choosesCapture: true },
  [DataSourceKind.POSTGRES]: { port: 5432, needsDatabase: true },
  [DataSourceKind.TIDB]: { port: 4000, sourceOnly: true, changefeed: true },
  [DataSourceKind.HBASE]: { port: 2181, sourceOnly: true, cells: true },
  [DataSourceKind.KAFKA]: { port: 9092, section: "kafka", sasl: true },
  [DataSourceKind.ROCKETMQ]: { port: 9876, section: "rocketmq" },
};

export function kindOf(source?: DataSource): Kind {
  return KINDS[source?.connection?.kind ?? DataSourceKind.UNSPECIFIED];
}
