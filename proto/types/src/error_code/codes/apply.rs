//! Error codes of applying changes to the destination.

area! {
    ROW_MISSING = "OMS-APPLY-0001", StopAndAsk, "the row to change is not at the destination",
        "An update or delete of the source found no row, or another number of rows, at the destination.",
        "Stop whatever else writes to the destination. `omsnode project repair PROJECT --until verified` then makes the table equal and goes on. `omsnode project failed-change PROJECT` shows the key; `project resume` also takes `--skip-transaction NUMBER`, or `--safe-mode`, which deletes every destination row that has a key or unique value of an arriving one.";
    ROW_EXISTS = "OMS-APPLY-0002", StopAndAsk, "the row to insert exists already",
        "An insert of the source met a row with the same key at the destination. If `dml` has kept that row, make its unique key a plain index there, and resume.",
        "Stop whatever else writes to the destination. `omsnode project repair PROJECT --until verified` then makes the table equal and goes on. `omsnode project failed-change PROJECT` shows the key; `project resume` also takes `--skip-transaction NUMBER`, or `--safe-mode`, which deletes every destination row that has a key or unique value of an arriving one.";
    DDL_NOT_FOLLOWED = "OMS-APPLY-0003", StopAndAsk, "a table of the project was changed by DDL",
        "The source executed a statement that changes the definition of a migrated table; this project does not replicate DDL.",
        "Apply the statement at the destination, then `omsnode project resume PROJECT --ddl-applied`. To have later ones replicated, first run `omsnode project set PROJECT incremental.ddl=follow`, unless the project has an opposite direction or reads OceanBase without the Binlog Service. If the table was dropped or renamed, take it out with `omsnode project objects remove PROJECT --table DB.TABLE` and resume. In a project that can copy single tables, which a bidirectional one cannot, `omsnode project rebuild PROJECT --table DB.TABLE` creates and copies the table again instead. From PostgreSQL, setting `incremental.ddl=follow` and resuming does the same where that setting is possible.";
    FENCED = "OMS-APPLY-0004", Fenced, "another owner has taken over",
        "A newer owner of this component has claimed the destination.",
        "Nothing: the newer owner continues. If no newer owner is running, restart the component.";
    COMMIT_UNKNOWN = "OMS-APPLY-0005", Retry, "the outcome of a commit is unknown",
        "The connection to the destination broke while a transaction was being committed.",
        "Nothing: the component claims again and reads from the destination what was committed.";
    POSITION_BEHIND_STORE = "OMS-APPLY-0006", StopAndAsk, "the change log does not reach back to the checkpoint",
        "The Store no longer holds the changes after the destination's checkpoint.",
        "Copy the tables again: `omsnode project recopy PROJECT --all`.";
    PARTIAL_IMAGE = "OMS-APPLY-0007", StopAndAsk, "a change does not carry the columns it needs",
        "The source writes partial row images (binlog_row_image other than FULL), or leaves generated columns out, and a column that is needed here is absent.",
        "Set binlog_row_image=FULL at the source. For a generated column, do what the message says.";
    INTERNAL = "OMS-APPLY-0008", Bug, "the applier met an impossible state",
        "An invariant of the applier was broken.",
        "Report it with the component's log.";
    POSITION_NOT_COMPARABLE = "OMS-APPLY-0009", StopAndAsk, "two positions of the source cannot be compared",
        "Whether a change lies before or after a snapshot or stop position cannot be told, because another server answers and neither position names its transactions.",
        "Point the data source at the server that the positions belong to and resume, or go on with this server: `omsnode project recopy PROJECT --all`. GTID mode lets positions outlive a failover.";
    DDL_UNDECIDED = "OMS-APPLY-0011", StopAndAsk, "a DDL statement waits for a decision",
        "The source executed a statement that changes what is migrated, and it cannot be carried over as it is, or the destination refused what it became.",
        "Look at it with `omsnode project ddl list`. Fix the cause at the destination and resume, or say what is to be executed instead (`project ddl edit`), or leave the change out (`project ddl skip`), then resume. Or have the table created and copied again: `omsnode project rebuild PROJECT --table DB.TABLE`.";
    DDL_AT_OTHER_SITE = "OMS-APPLY-0022", StopAndAsk, "DDL was run at a site that is not the group's DDL site",
        "A replication group replicates DDL from one site, which the message names. This statement changed a table at another site, so the links from that site have stopped before it.",
        "Run the same statement at the DDL site, or undo it where it was run. Then leave it out of each stopped link (`project ddl skip`), and resume. A statement that undoes it stops the links once more. If a dump was loaded at the site, skip nothing: remove the site with `--force`, empty it, and add it again.";
    DDL_AWAITED = "OMS-APPLY-0023", Retry, "a link waits until both of its sites have a schema change",
        "One of the two sites has DDL that the other lacks. The link keeps its changes, and goes on when the DDL site's links have executed the statement.",
        "If it lasts, look at the links from the DDL site: they may be paused, stopped, or executing a long statement. If none is behind, the table was changed by hand or a statement was skipped: make the table equal at all sites.";
    DDL_WITHOUT_JOURNAL_KEY = "OMS-APPLY-0024", StopAndAsk, "DDL leaves a table without a key that a polled site can use",
        "A polled OceanBase site tells replicated changes from its own by their keys. After this statement the table would have no key, or one with a column other than an integer, a date, or a binary or UTF-8 string. The links from the DDL site have stopped before it.",
        "If the table had such a key, add it again at the DDL site. Leave the statement out of each stopped link (`project ddl skip`), and resume: these links go on without the table. Then create a new table with such a key at the DDL site, and copy the rows into it there. Change a key in one statement.";
    KEYS_MAY_COLLIDE = "OMS-APPLY-0025", StopAndAsk, "two sites can generate the same key",
        "A table has an AUTO_INCREMENT column, or a DDL statement adds one, and the sites' settings do not keep their values apart. Two new rows would count as one, and the children of both would belong to the row that stays.",
        "Run the statements of the message, put the settings into each server's configuration, let applications connect again, and resume. If only one site inserts into such tables, add `DB_AUTO_INCREMENT` to `precheck.skip` instead: in the group's file, or with `omsnode project set PROJECT precheck.skip=DB_AUTO_INCREMENT`.";
    TABLE_NAME_TAKEN = "OMS-APPLY-0026", StopAndAsk, "the destination has a table of the new name, with rows of its own",
        "A statement of the source creates or renames a table, and the destination already has rows under that name. Later changes of the source would overwrite, empty or drop them.",
        "Move the destination's table to a database that is not replicated, or drop it, and resume. To let it take the place of the source's table instead, run `omsnode project resume PROJECT --accept-destination`, which skips the statement as `project ddl skip` does.";
    DDL_TOO_EARLY = "OMS-APPLY-0012", StopAndAsk, "a table was redefined before its changes could be applied",
        "The source executed a statement that changes the definition of a migrated table after capture began and before incremental synchronization did. Under which definition rows were copied cannot be told.",
        "Apply the statement at the destination, or drop the table there, then `omsnode project recopy PROJECT --all`; to a queue, `omsnode project restart-capture PROJECT --resend`. Change no definitions until the project synchronizes incrementally. In a replication group, remove the joining site, drop its tables, and add it again.";
    DDL_STATE_DAMAGED = "OMS-APPLY-0013", StopAndAsk, "the recorded definitions of the source cannot be read",
        "The records of incremental synchronization at the destination that hold the tracked table definitions are incomplete, changed, or were written by another version.",
        "Restore the hidden database of the destination together with its data, or `omsnode project recopy PROJECT --all`.";
    CONFLICT = "OMS-APPLY-0014", StopAndAsk, "a row was changed at both ends and no rule decides",
        "The project has a rule for conflicts that does not decide about this one, or that cannot be kept for one of its tables.",
        "`omsnode project failed-change PROJECT` names the row. Choose a rule with `omsnode project set PROJECT conflicts.winner=RULE` (for single tables, `conflicts.tables`), or in a group's file, and resume; the losing row is kept. In a one-way project, making the row equal at both ends helps too.";
    STALLED = "OMS-APPLY-0015", Retry, "the component made no progress and was restarted",
        "It had work and did not advance for ten minutes. It continues from its last checkpoint, and gets twice as long each time.",
        "If it repeats, look for locks and long transactions at both databases (SHOW PROCESSLIST), and at the component's log.";
    DESTINATION_REWOUND = "OMS-APPLY-0016", StopAndAsk, "the destination has lost data that cannot be replayed",
        "It was restored from an older backup, its checkpoint was removed, or a topic was created again.",
        "Copy the tables again: `omsnode project recopy PROJECT --all`; to a queue, `omsnode project restart-capture PROJECT --resend`. If a restore is still running, resume after it. To go on with the destination as it is, `omsnode project resume PROJECT --accept-destination`, and verify.";
    DIRECTION_ENDED = "OMS-APPLY-0017", StopAndAsk, "the project has switched over or was released",
        "The destination records that this project has ended. This cluster's metadata is older: it was restored or cut off. Nothing was written.",
        "Remove it here, too: `omsnode project release PROJECT --force`. That changes no rows.";
    DIRECTION_MAY_HAVE_ENDED = "OMS-APPLY-0018", StopAndAsk, "the project may have ended after the backup",
        "The project was restored from a backup, and the destination looks as it would after a release, or after a switchover by a version that did not record it. Nothing was written.",
        "If it has ended, `omsnode project release PROJECT --force`. If it has not, `omsnode project resume PROJECT --accept-destination`.";
    TABLE_NOT_STREAMING = "OMS-APPLY-0019", StopAndAsk, "a table is not being replicated",
        "It is parked after an error, or its definition has changed and it is not rebuilt without your consent. `omsnode project show` names the cause.",
        "Remove the cause, then copy the table again. `omsnode project rebuild PROJECT --table DB.TABLE` takes the source's present definition; `omsnode project recopy PROJECT --table DB.TABLE` keeps the destination's. Or take it out with `omsnode project objects remove PROJECT --table DB.TABLE`.";
    NOT_RESTORABLE = "OMS-APPLY-0020", StopAndAsk, "the losing row of a conflict cannot be restored",
        "Its record lacks a value that was too long, or the database refuses the row: another row has its unique value, its parent is gone, or the table has changed. Nothing was written.",
        "Remove the cause and repeat the command, or write the row yourself from the values that `omsnode project conflicts PROJECT -o json` shows.";
    PRODUCTION_TABLES = "OMS-APPLY-0021", StopAndAsk, "the destination's tables are production",
        "Another project has switched over to them and is not released, so applications may be using them. The message names that project and the place of its state. Nothing was written.",
        "To go on with that migration, run the command where its state is (`omsnode migrate --data-dir DIR`). To merge rows of another source into these tables, set `full.on_existing_rows: ignore`. To give their rows up, set `overwrite_production: true` (`omsnode migrate --overwrite-production`).";
    CRASHED = "OMS-APPLY-0010", Bug, "the component crashed again and again",
        "Its worker ended abnormally several times in a row on this node.",
        "Another node takes the component over if there is one. Report it with the component's log.";
}
