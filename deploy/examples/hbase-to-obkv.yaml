# HBase to OBKV; see node/docs/guide/hbase.md.
#
#   omsnode datasource create hbase-prod hbase://zk1,zk2,zk3:2181
#   omsnode project create -f hbase-to-obkv.yaml --start
name: orders
source: hbase-prod
destination: oceanbase-prod

databases:
  # A namespace. Each column family is a table.
  - name: shop
    tables:
      - name: shop:orders$f

hbase:
  # The newest versions of each column; 0: all.
  max_versions: 3
  # Instead of OBKV's usual table.
  create_table: >-
    CREATE TABLE ${table} (K varbinary(1024) NOT NULL, Q varbinary(256) NOT NULL, T bigint NOT NULL, V longblob NOT NULL,
    PRIMARY KEY (K, Q, T)) PARTITION BY KEY(K) PARTITIONS 97
  # The port of the nodes that region servers may reach; 0: any.
  receiver_port: 16090
  # true: cells with a TTL, labels or permissions of their own move without these.
  drop_cell_tags: false
