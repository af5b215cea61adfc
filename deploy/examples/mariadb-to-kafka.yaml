# Rows and changes of a MariaDB database as messages of Kafka topics. Every option of `kafka`, each with its default or a
# typical value; none is needed. The other groups are in mariadb-to-oceanbase.yaml, except `schema` and `verify`, which a
# project to Kafka does not have. node/docs/design/synchronization-projects.md says what consumers may rely on.
name: orders-to-kafka
source: orders-mariadb
destination: brokers

steps:
  schema: true # create topics that are missing
  full: true # send the rows that exist
  incremental: true # send changes until the project is released

databases:
  - name: orders
    tables:
      - name: customers
      - name: orders
        # Rows, columns and changes are chosen as in every project.
        omit_columns: [note]

# Read the source's log together with other projects that say so, instead of each for itself.
share_log: false

incremental:
  # Without the step `full`, changes may be taken from a time in the past on, as far as the source's log reaches back:
  # start_at: 2026-01-31T08:30:00+08:00
  # follow: statements that define selected tables are sent, in their place. stop, the default: they stop the project.
  ddl: follow
  # park: an error of one table leaves that table out, and the others go on. stop, the default: it stops the project.
  on_table_error: park

kafka:
  # default, default_with_schema, canal, dataworks_v2, shareplex, debezium, debezium_flatten, debezium_smt or maxwell
  # (node/docs/reference/message-formats.md).
  format: default
  # Names at the destination stand for the placeholders. Without placeholders all tables have one topic.
  topic: Topic_${database}_${table}
  # Of single tables, or of those that a pattern matches; the first counts.
  topics:
    - { tables: orders.customers, topic: people, key_columns: [country] }
  # hash: by the key's values, order holds for each of them. table: by the table. one: all to `partition_number`.
  partition: hash
  partition_number: 0
  # An update of columns of the key is sent as a delete and an insert. With false, no message deletes the old key.
  split_key_change: true
  # Do not create topics; all must be there.
  existing_topics_only: false
  # Of topics that are created. 0: 3 partitions, and as many copies as the brokers are set to keep.
  partitions: 6
  replication: 3
  topic_config: [{ name: min.insync.replicas, value: "2" }]
  # How the producer compresses batches: none, gzip, snappy, lz4, or from Kafka 2.1 on zstd.
  compression: lz4
  # Send NULL for a value that no message can hold, such as malformed text, and name its column in a header.
  replace_invalid_values: false
  # Only with dataworks_v2: name of the business system.
  business: ""
  # Only with shareplex: tell the place of each change in its transaction, and the zone of times. Empty: +08:00.
  shareplex_sequence: false
  shareplex_zone: ""
  # Only with debezium: none, oms or connect.
  debezium_schema: none
  # A message that its topic does not take: fail stops the project, split sends contents of more than `split_bytes` in parts,
  # claim_check puts them into `oversized_topic` and says in the message where.
  oversized: split
  split_bytes: 900000
  oversized_topic: ""
  # Only with debezium, canal and maxwell: oms, or upstream, which is what the tool of that name writes itself.
  # With debezium also debezium_3, which is what Debezium 3 writes.
  dialect: oms
  # Only with `dialect: debezium_3`: the connector's settings.
  # debezium:
  #   topic_prefix: shop                # by default the project's name
  #   decimal_handling: precise         # or double, string
  #   time_precision: adaptive_time_microseconds  # or adaptive, connect, isostring, microseconds, nanoseconds
  #   bigint_unsigned_handling: long    # or precise
  #   binary_handling: bytes            # or base64, base64_url_safe, hex
  #   interval_handling: numeric        # or string
  #   send_truncates: true              # false, the default: TRUNCATE stops the project
  #   transaction_metadata: false
  #   unavailable_value: __debezium_unavailable_value
  #   key_without_schema: false
  #   value_without_schema: false
  #   keep_nulls: true                  # false, the default: nullable columns with a default are refused
  #   keep_early_years: true            # false, the default: a year below 100 stops the project
  #   flatten:                          # ExtractNewRecordState; not with send_truncates
  #     enabled: false
  #     deletes: tombstone              # or drop, rewrite, rewrite_with_tombstone, delete_to_tombstone
  #     add_fields: [op, source.ts_ms]
  #     fields_prefix: __               # none: no prefix
  #     add_headers: [table]
  #     headers_prefix: __
  # send: a message without content follows that of a deleted row, so that compacted topics forget it. none: it does not.
  tombstones: none
  # json; with debezium and `dialect: upstream` or `debezium_3` also avro, whose schemas go to the registry, such as http://registry:8081.
  encoding: json
  registry: ""
  # Every partition is told so often up to when the source was read. 0: never.
  heartbeat_seconds: 10
