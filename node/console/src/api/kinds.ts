import { DataSourceKind } from "@api/datasource_pb";

/** What forms need to know of a kind of data source. */
export interface Kind {
  port: number;
  /** Of a message queue: its section of a spec. */
  section?: "kafka" | "rocketmq";
  /** A connection is to one database, and projects select its schemas. */
  needsDatabase?: boolean;
  sasl?: boolean;
}

export const KINDS: Record<DataSourceKind, Kind> = {
  [DataSourceKind.UNSPECIFIED]: { port: 3306 },
  [DataSourceKind.MYSQL]: { port: 3306 },
  [DataSourceKind.MARIADB]: { port: 3306 },
  [DataSourceKind.OCEANBASE]: { port: 2881 },
  [DataSourceKind.POSTGRES]: { port: 5432, needsDatabase: true },
  [DataSourceKind.KAFKA]: { port: 9092, section: "kafka", sasl: true },
  [DataSourceKind.ROCKETMQ]: { port: 9876, section: "rocketmq" },
};
