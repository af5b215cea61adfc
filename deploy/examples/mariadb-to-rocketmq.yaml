# Rows and changes of a MariaDB database as messages of RocketMQ topics, at least once. Every option of `rocketmq`, each with
# its default or a typical value; none is needed. The other groups are in mariadb-to-oceanbase.yaml, except `schema` and
# `verify`, which a project to RocketMQ does not have. node/docs/design/synchronization-projects.md says what consumers may rely on.
name: orders-to-rocketmq
source: orders-mariadb
destination: queues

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
  # follow: statements that define selected tables are sent, in their place. stop, the default: they stop the project.
  ddl: follow
  # park: an error of one table leaves that table out, and the others go on. stop, the default: it stops the project.
  on_table_error: park

rocketmq:
  # default, default_with_schema, canal, dataworks_v2, shareplex, debezium, debezium_flatten or debezium_smt
  # (node/docs/reference/message-formats.md).
  format: default
  # Names at the destination stand for the placeholders. Without placeholders all tables have one topic.
  topic: Topic_${database}_${table}
  # Of single tables, or of those that a pattern matches; the first counts.
  topics:
    - { tables: orders.customers, topic: people, key_columns: [country] }
  # Which message queue: hash by the key's values, order holds for each of them. table: by the table.
  partition: hash
  # An update of columns of the key is sent as a delete and an insert. With false, no message deletes the old key.
  split_key_change: true
  # Do not create topics; all must be there.
  existing_topics_only: false
  # Of topics that are created: message queues on each broker. 0: 4.
  queues: 8
  # The tag is `shop_tag`. Empty: `default_tag`.
  tag: shop
  # Empty: OMS.
  producer_group: ""
  # How long a broker may take to answer. 0: 3000.
  send_timeout_ms: 3000
  # Send NULL for a value that no message can hold, such as malformed text, and name its column in a header.
  replace_invalid_values: false
  # Only with dataworks_v2: name of the business system.
  business: ""
  # Only with shareplex: tell the place of each change in its transaction, and the zone of times. Empty: +08:00.
  shareplex_sequence: false
  shareplex_zone: ""
  # Only with debezium: none, oms or connect.
  debezium_schema: none
  # A message that brokers do not take: fail stops the project, split sends contents of more than `split_bytes` in parts.
  oversized: split
  split_bytes: 900000
  # Only with debezium and canal: oms, or upstream, which is what the tool of that name writes itself.
  dialect: oms
  # Every message queue is told so often up to when the source was read. 0: never.
  heartbeat_seconds: 10
