//! Error codes of TiDB and TiCDC as a source.

area! {
    FOREIGN_MESSAGE = "OMS-TIDB-0001", StopAndAsk, "a message of the changefeed's topic cannot be read",
        "Only TiCDC's open protocol (from 4.0.5 on) and canal-json with enable-tidb-extension=true can be read, both without large-message-handle-compression. No message is skipped, because it may hold a change.",
        "Create a changefeed with one of these protocols on a new topic, with a --start-ts before the TSO that this error names; then `omsnode datasource update NAME --changefeed-topic TOPIC` and `omsnode project resume PROJECT`.";
    NO_CHANGEFEED = "OMS-TIDB-0002", StopAndAsk, "the data source has no changefeed",
        "The changes of TiDB are read from the Kafka topic of a TiCDC changefeed. The data source names none, or the topic does not exist.",
        "Create the changefeed, then `omsnode datasource update NAME --changefeed-kafka KAFKA --changefeed-topic TOPIC --changefeed-time-zone ZONE`.";
    CHANGEFEED_LATE = "OMS-TIDB-0003", StopAndAsk, "the changefeed began after the project's position",
        "The topic's first message is later than the position, so the changes in between may be missing.",
        "Create a changefeed on a new topic with a --start-ts some minutes before the position's TSO, name it with `omsnode datasource update NAME --changefeed-topic TOPIC` and resume; or `omsnode project recopy PROJECT --all`.";
    CHANGEFEED_SILENT = "OMS-TIDB-0004", Retry, "the changefeed sends no resolved marks",
        "Changes are released only below the resolved marks of all partitions. The changefeed is paused or has failed, writes to fewer partitions than the topic has, or the brokers do not answer.",
        "Look at `cdc cli changefeed query`, and resume the changefeed. Its partition-num must be the topic's number of partitions.";
    SNAPSHOT_EXPIRED = "OMS-TIDB-0005", StopAndAsk, "TiDB no longer has the rows of the TSO",
        "Garbage collection has removed the versions that a full import, a verification or a key-only message needs.",
        "Raise tidb_gc_life_time (before 5.0 tikv_gc_life_time in mysql.tidb). Then resume a verification or a project without incremental synchronization; otherwise `omsnode project recopy PROJECT --all`.";
    ROW_NOT_FOUND = "OMS-TIDB-0006", StopAndAsk, "the row of a key-only message cannot be read from TiDB",
        "The message holds only the row's key, or a TIMESTAMP that occurs twice in TiCDC's time zone, and TiDB has no row with that key at the commit time.",
        "Make sure that the topic belongs to this cluster, and run TiCDC with --tz UTC. Then `omsnode project recopy PROJECT --all`.";
}
