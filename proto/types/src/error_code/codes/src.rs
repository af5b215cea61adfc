//! Error codes of sources.

area! {
    UNREACHABLE = "OMS-SRC-0001", Retry, "the source cannot be reached",
        "No connection could be opened, or it broke.",
        "Check host, port and network. A running component continues by itself when the source is back.";
    ACCESS_DENIED = "OMS-SRC-0002", StopAndAsk, "the source refuses the account",
        "User or password is wrong, or the account may not connect from this host.",
        "Check the user name and the password. `omsnode datasource update` corrects a stored data source. A running project retries a wrong password for ten minutes; resume it if it has failed.";
    TLS_REQUIRED = "OMS-SRC-0003", StopAndAsk, "the source wants an encrypted connection",
        "The server refuses connections without TLS, or TLS could not be established.",
        "Set `tls` in the data source (`prefer`, `require`, `verify`).";
    WRONG_PROTOCOL = "OMS-SRC-0004", StopAndAsk, "this port does not speak the MySQL protocol",
        "The answer of the server is not a MySQL greeting.",
        "Check the port.";
    PRIVILEGE_MISSING = "OMS-SRC-0005", StopAndAsk, "a privilege is missing at the source",
        "The account may not read what the component needs.",
        "Grant the privilege that the message names.";
    LOG_DISABLED = "OMS-SRC-0006", StopAndAsk, "the source writes no binary log",
        "log_bin is off.",
        "Set log_bin and a server_id in the server's configuration and restart it.";
    LOG_FORMAT = "OMS-SRC-0007", StopAndAsk, "the source does not log rows",
        "binlog_format is STATEMENT or MIXED, or a statement that may change a migrated table, itself or through a trigger, view or function, was logged as text.",
        "If the message names a GRANT, run it and resume. Otherwise set binlog_format=ROW for all sessions at the source, then copy the tables that the statement changed again: `omsnode project recopy PROJECT --table DB.TABLE`, or `--all` if you cannot tell which.";
    LOG_PURGED = "OMS-SRC-0008", StopAndAsk, "the source no longer has the log after the position",
        "The binary log files that hold the next changes were purged, or the replication slot was lost.",
        "Keep the log longer at the source (binlog_expire_logs_seconds, expire_logs_days; of OceanBase undo_retention; of PostgreSQL max_slot_wal_keep_size; of TiDB the topic's retention.ms), then `omsnode project recopy PROJECT --all` (to a queue: `omsnode project restart-capture PROJECT --resend`). A project from OceanBase or TiDB can instead compare all rows: `omsnode project set PROJECT incremental.lost_changes=reconcile`, then `omsnode project resume PROJECT`. A reverse project refuses `recopy --all`: use `omsnode project restart-capture PROJECT` and `omsnode project repair PROJECT --all`, or `omsnode migrate --switch-back --reconcile`.";
    UNKNOWN_EVENT = "OMS-SRC-0009", StopAndAsk, "an event of the log is not known",
        "The log holds an event, a type or a flag that this version cannot decode; going on could lose rows.",
        "Report the position and the event type; exclude the table if the event belongs to one.";
    CORRUPT_EVENT = "OMS-SRC-0010", StopAndAsk, "an event of the log is damaged",
        "The checksum or the structure of an event is wrong.",
        "Check the source's binary log with mysqlbinlog at the position that the message names.";
    TABLE_MISSING = "OMS-SRC-0011", StopAndAsk, "an object does not exist at the source",
        "A database or table of the project was not found.",
        "Check the name and the account's privileges (an object that may not be read is not visible).";
    STATEMENT_FAILED = "OMS-SRC-0012", StopAndAsk, "the source refused a statement",
        "The server answered with an error that is not transient.",
        "The message holds the server's error number and text.";
    TRANSIENT = "OMS-SRC-0013", Retry, "the source is busy",
        "A lock wait, deadlock or time-out at the source.",
        "Nothing: the component retries.";
    SERVER_CHANGED = "OMS-SRC-0014", StopAndAsk, "another server answers at the source's address",
        "The server's identity differs from the one the position belongs to, and the position cannot be translated.",
        "If it is a promoted replica that still applies its relay log, wait and resume. Otherwise point the data source at the original server, or at a replica that has all its transactions, and resume; that needs GTIDs, and does not work between Galera nodes. To go on with this server, compare first (`omsnode project verify PROJECT --wait`), because the destination may have commits that it lacks; then `omsnode project recopy PROJECT --all`.";
    ROW_IMAGE = "OMS-SRC-0015", StopAndAsk, "the source logs partial rows",
        "binlog_row_image is not FULL and the project's policy refuses partial rows.",
        "Set binlog_row_image=FULL at the source.";
    TYPE_NOT_SUPPORTED = "OMS-SRC-0016", StopAndAsk, "a column type of the source is not supported",
        "The type's values cannot be read exactly.",
        "Take the table out with `omsnode project objects remove PROJECT --table DB.TABLE` and resume, or leave it or its column out of the spec (`exclude`, `omit_columns`).";
    CERTIFICATE_REFUSED = "OMS-SRC-0017", StopAndAsk, "the source's certificate is not trusted",
        "The data source asks for `tls: verify` or `verify_ca`, and the server's certificate is not signed by its certificate authority (`tls_ca_pem`, or the public ones), has expired, or is for another host name.",
        "Give the authority's certificate in `tls_ca_pem`, and as `host` a name or address that the server's certificate holds; `tls: verify_ca` accepts any host name, and `tls: require` without a CA encrypts without checking.";
    KEYS_COLLIDE = "OMS-SRC-0018", StopAndAsk, "keys are in several of the tables that are merged into one",
        "Rows of different source tables have the same key, and go to the same destination table: it can hold only one of them.",
        "Give the rows other keys at the source, then resume and verify: a row whose key another one gave up since the project began may be missing and is reported. Or create the project again, with separate destination tables or a `filter`.";
    REDEFINED = "OMS-SRC-0019", StopAndAsk, "a table was redefined while it was captured",
        "A source that is polled compares the rows at two SCNs. Between them a table or a partition of it was truncated, dropped, rebuilt or renamed, or its columns were changed: the difference of the rows would not be what happened. Or the redo log of a bidirectional project lacks a table's last changes before DDL.",
        "Everything up to the position is captured and is applied. Give the destination's tables the new definition, if columns changed. In a one-way project from OceanBase or TiDB, then run `omsnode project set PROJECT incremental.lost_changes=reconcile` and `omsnode project resume PROJECT`: all rows are compared, and the project goes on from there. Where that setting is refused, `omsnode project recopy PROJECT --all` copies all tables again (to a queue: `omsnode project restart-capture PROJECT --resend`). A bidirectional project refuses both: `omsnode project restart-capture PROJECT` goes on from the present and leaves out the changes in between, so verify the project and correct the rows that differ.";
    ROUND_INCONSISTENT = "OMS-SRC-0020", StopAndAsk, "the rows of a polling cycle do not add up",
        "The number of rows before a polling cycle, what was found inserted and deleted, and the number of rows after it contradict each other. Nothing of the cycle is applied.",
        "Compare the table with full verification and report what the message says.";
    MARK_TOO_LATE = "OMS-SRC-0021", StopAndAsk, "the loop-prevention marker came after the transaction's row changes",
        "A transaction that the other direction of this link wrote into this source shows itself as such only after some of its changes, which were handed on already. Every such transaction changes the fence table first; a proxy or the server must have changed the order.",
        "Nothing of the transaction was applied. Say what stands between omsnode and the database, and report the message; release the reverse project to go on in one direction.";
    XA_PREPARE_MISSING = "OMS-SRC-0022", StopAndAsk, "the changes of a committed XA transaction are not in the log",
        "The log holds an XA COMMIT, but the file with its XA PREPARE, which holds the changes, was purged, or they were not logged.",
        "End the transactions that `XA RECOVER` lists, then `omsnode project recopy PROJECT --all`. Keep the log for longer than a transaction stays prepared.";
    LOG_FILTERED = "OMS-SRC-0023", StopAndAsk, "the source leaves a selected database out of its log",
        "binlog_do_db or binlog_ignore_db keeps the changes of a selected database out of the binary log.",
        "Remove binlog_do_db and binlog_ignore_db from the server's configuration and restart it, or leave the database out of the project.";
    NO_LOGICAL_DECODING = "OMS-SRC-0024", StopAndAsk, "the source cannot stream its changes",
        "PostgreSQL streams changes from version 10 on, from a primary with wal_level=logical and a free replication slot, and only of logged tables.",
        "Do what the message says, or leave out the step `incremental`.";
    REPLICA_IDENTITY = "OMS-SRC-0025", StopAndAsk, "a table lacks the replica identity that it needs",
        "PostgreSQL logs too little of the table's old rows. Once a table without a replica identity is published, the application's own UPDATE and DELETE fail, so it is not published.",
        "Run the ALTER TABLE statements of the message at the source, or set `incremental.set_replica_identity`; then resume.";
    COLUMNS_CHANGED = "OMS-SRC-0026", Retry, "columns were added or dropped at the source",
        "The log shows other columns than the table had when its definition was read.",
        "Nothing: the component reads the definition again. If the destination lacks an added column, it adds it (`incremental.ddl: columns`), or stops and names it.";
    NOT_POSTGRES = "OMS-SRC-0027", StopAndAsk, "this port does not speak the PostgreSQL protocol",
        "The answer of the server is not one of PostgreSQL.",
        "Check the port and the kind of the data source.";
    SLOT_BUSY = "OMS-SRC-0028", Retry, "no replication slot or connection is free",
        "max_replication_slots or max_wal_senders is reached, or another connection still holds the slot.",
        "If it lasts, drop unused slots (pg_replication_slots), or raise max_replication_slots and max_wal_senders.";
    PRIMARY_MOVED = "OMS-SRC-0029", Retry, "another server is the source's primary",
        "The server at the data source's address is read-only or does not answer, and one of its failover hosts is writable.",
        "Nothing: the data source follows within seconds. It does not while a project writes to it; then use `omsnode datasource update NAME --host HOST`.";
    SEVERAL_PRIMARIES = "OMS-SRC-0030", StopAndAsk, "several servers of the source are writable",
        "More than one of the data source's host and failover hosts has read_only=OFF, so it cannot be told which one applications write to.",
        "Set read_only=ON at all but the primary, or take them out with `omsnode datasource update NAME --failover-hosts LIST`; then resume. What was written to another server than the primary is not migrated.";
    STANDBY_BEHIND = "OMS-SRC-0031", Retry, "the standby lags behind the primary",
        "The standby has not yet applied transactions that a read must see.",
        "Nothing: the component waits. If it lasts, start replication at the standby, or read the primary: `omsnode datasource update NAME --standby-host ''`.";
    STANDBY_UNUSABLE = "OMS-SRC-0032", StopAndAsk, "the standby cannot be read in place of the primary",
        "It is no replica of the primary, filters what it replicates, has transactions of its own, or the servers have no GTIDs.",
        "Correct what the message names, or read the primary: `omsnode datasource update NAME --standby-host ''`; then resume.";
    NO_BINLOG_SERVICE = "OMS-SRC-0033", StopAndAsk, "the Binlog Service of OceanBase cannot be used",
        "No Binlog Service answers for the tenant at this address, the account may not write markers to omsnode_meta, or the service cannot log a selected table.",
        "Do what the message says. To poll instead, release the data source's projects and run `omsnode datasource update NAME --capture polling`.";
    BINLOG_SERVICE_BEHIND = "OMS-SRC-0034", Retry, "the Binlog Service of OceanBase lags or is away",
        "ODP cannot reach the service, or the service has not yet converted a transaction that the tenant has committed.",
        "A running project waits by itself; repeat a command later. If it lasts, run SHOW BINLOG STATUS at the service. A tenant without one needs `--capture redo` or `--capture polling`.";
    LOG_DIVERGED = "OMS-SRC-0035", StopAndAsk, "the source went back in time",
        "The source no longer has the history that was captured: it was restored, lost commits in a crash, or its log or topic was created again. The destination may have rows that the source lost.",
        "The destination may have the only copy of some commits, so compare first: `omsnode project verify PROJECT --wait`, then `project diff`. Restore what you need at the source. Then `omsnode project restart-capture PROJECT`, `verify` and `repair` go on without emptying the destination; `omsnode project recopy PROJECT --all` empties it. Resuming helps only if the original source is back.";
    TABLE_BUSY = "OMS-SRC-0036", Retry, "a table could not be locked to publish it or to change its replica identity",
        "ALTER PUBLICATION, and ALTER TABLE under `incremental.set_replica_identity`, lock a table for a moment. Other transactions held the table for longer than omsnode lets the application wait.",
        "Nothing: it is tried again. If it lasts, end the long transactions that use the table; pg_locks shows them.";
    VALUE_RULE_NOT_APPLICABLE = "OMS-SRC-0038", StopAndAsk, "a column cannot be converted as `values` says",
        "The spec names the column in `values.rules` or `values.large_objects`, but its type, its key or the size of a large object rules that out.",
        "Change the setting with `omsnode project set`, or the column or object at the source, then resume. A key column can have `convert_to: text`.";
    LARGE_OBJECTS_NOT_NAMED = "OMS-SRC-0039", StopAndAsk, "a table would move without its large objects",
        "A new or changed table has a column of type `oid` that refers to large objects or has no values yet, and `values.large_objects` does not name it.",
        "Pause the project, name all such columns in `omsnode project set PROJECT values.large_objects=…`, resume, and once the lag is gone run `omsnode project rebuild PROJECT --table DB.TABLE`. A rebuild without that setting moves only the numbers.";
    DDL_NOT_LOGGED = "OMS-SRC-0041", StopAndAsk, "the Binlog Service of OceanBase has left out a DDL statement",
        "The tenant has executed DDL on a selected table that is not in the binary log. From release 3.2 the service drops statements that it cannot convert. No later change was applied.",
        "Set binlog_ddl_convert_ignore_unsupported_ddl to false at the service. Give the destination's table the source's definition, then `omsnode project recopy PROJECT --all`. For a queue: `omsnode project restart-capture PROJECT --resend`.";
    ADDRESS_MOVED = "OMS-SRC-0042", StopAndAsk, "an address has moved: source and destination are the same database",
        "The DNS name, virtual IP or proxy of one data source now leads to the server of the other. The project would copy or replay tables onto themselves, so it does not use that connection.",
        "Give each data source its server's own address with `omsnode datasource update NAME --host HOST --port PORT`, then resume. If the applications have moved without a switchover, their new rows are only at the destination: do not recopy or repair.";
    SPLIT_READS = "OMS-SRC-0043", StopAndAsk, "a proxy sends the source's reads to another server",
        "A query for rows was executed by another server than the one that reports the log position. A replica may lack rows that the log no longer brings.",
        "Give the data source the primary's own address with `omsnode datasource update NAME --host HOST --port PORT`, then resume. To read a replica safely, name it with `--standby-host`.";
    SHARED_SESSION = "OMS-SRC-0044", StopAndAsk, "a connection pooler shares the source's sessions",
        "In transaction or statement mode, a pooler such as PgBouncer lends one server session to many clients. omsnode's settings would reach the applications, and its own statements would run without them. Nothing was set.",
        "Connect to the server itself, or to a pool in session mode.";
    LOG_GAP = "OMS-SRC-0045", StopAndAsk, "the redo log lacks changes that a queue must get",
        "Only a polling cycle can pass this gap. It gives the net changes of the gap, so consumers would miss a row that was inserted and deleted there, and all but the last version of the others. Everything before the gap is captured.",
        "If the message names a cause that you can remove, remove it and resume. To accept net changes for this gap and later ones, run `omsnode project set PROJECT precheck.skip=MQ_NET_CHANGES`, with the keys that it has already, and resume.";
}
