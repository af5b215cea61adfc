//! Error codes of full verification.

area! {
    DIFFERENCES = "OMS-VERIFY-0001", StopAndAsk, "both sides differ",
        "Rows differ after all re-checks.",
        "`omsnode project repair PROJECT --until verified` writes the rows that differ. `omsnode project diff PROJECT` lists them; with `--sql` as statements to run yourself.";
    TOO_MANY_DIFFERENCES = "OMS-VERIFY-0002", StopAndAsk, "too many differences",
        "The number of differing rows reached its limit, so the scan of the table stopped.",
        "Copy the table again with `omsnode project recopy PROJECT --table DB.TABLE`, or raise `verify.max_differences` with `omsnode project set`.";
    TABLE_NOT_COMPARABLE = "OMS-VERIFY-0003", StopAndAsk, "the table cannot be compared",
        "Columns that exist at one side only, or types without a common meaning.",
        "Give the columns that the message names the types of `omsnode project preview` at the destination, then `omsnode project verify PROJECT`. Or take the table out with `omsnode project objects remove PROJECT --table DB.TABLE`.";
    RESULTS_UNUSABLE = "OMS-VERIFY-0004", StopAndAsk, "the results of the verification cannot be used",
        "The destination cannot keep results, a record of them in its hidden database is damaged, or what was asked for is not there.",
        "Verify again: each run has records of its own.";
    INTERNAL = "OMS-VERIFY-0005", Bug, "verification met an impossible state",
        "An invariant of verification was broken.",
        "Report it with the component's log.";
    TABLE_NOT_MIGRATED = "OMS-VERIFY-0006", StopAndAsk, "a selected table is not at the destination",
        "The selection covers a table that was created at the source after the project, and the project has not moved it.",
        "Add it with `omsnode project objects add`, copy it by hand, or drop it at the source; then verify again. `incremental.ddl: follow` moves new tables by itself.";
    DEFINITION_DIFFERS = "OMS-VERIFY-0007", StopAndAsk, "the table is defined otherwise at the destination",
        "A column, a default, a unique key or a member of an ENUM or SET is not what the source's definition converts to.",
        "Change the table at the destination with ALTER TABLE (`omsnode project preview` shows the converted definition), then verify again.";
    EXPIRED = "OMS-VERIFY-0008", StopAndAsk, "the verification has expired",
        "Since it began, a change was refused, skipped or lost, or a database went back in time. Rows that were equal may differ now.",
        "A new verification follows when the project runs: `omsnode project watch PROJECT --until verified`. While the project is FAILED, `omsnode project verify PROJECT --wait` compares both sides as they are.";
    SITES_DIFFER = "OMS-VERIFY-0009", Retry, "the sites define a table differently",
        "Anti-entropy compares a table only while it has the same columns and key at all sites. They differ for a moment while DDL is replicated.",
        "If it lasts, give the table that the message names the same definition at all sites. It is then verified.";
    CORRECTION_BLOCKED = "OMS-VERIFY-0010", StopAndAsk, "a unique key on an expression refuses a correction",
        "Two sites have different rows with the same value of the key, and the row in the way cannot be looked up by an expression.",
        "Change or delete one of the two rows at its site, or put the key on a generated column at all sites. Then `omsnode project resume PROJECT`.";
    TOPIC_INCOMPLETE = "OMS-VERIFY-0012", StopAndAsk, "the topic no longer holds the whole table",
        "Retention has removed messages, or the project sent no snapshot. Rows without a message cannot be compared; all others were.",
        "`omsnode project repair PROJECT --until verified` sends those rows. To keep the last message of every row, set `cleanup.policy=compact` on the topic.";
    TOPIC_NOT_COMPARABLE = "OMS-VERIFY-0013", StopAndAsk, "the topic cannot be compared",
        "A message cannot be assigned to a row, or the comparison's temporary file cannot be written.",
        "If the error names a message, `omsnode project rebuild PROJECT --table DB.TABLE` sends a TRUNCATE after it, in formats that have one. If it names a file, make room on that node. Then verify again.";
    QUEUE_NOT_VERIFIED = "OMS-VERIFY-0014", StopAndAsk, "this queue is not verified",
        "Only Kafka's topics are compared with the source.",
        "If consumers may lack rows, `omsnode project recopy PROJECT --table DB.TABLE` sends a table again.";
    NULL_SENT_AS_DEFAULT = "OMS-VERIFY-0015", StopAndAsk, "the topic has defaults where the source has NULL",
        "Like Debezium, the dialect `debezium_3` sends a column's default in place of NULL. All other values were compared.",
        "If consumers need these NULLs, set `kafka.debezium.keep_nulls` with `omsnode project set`, and run `omsnode project repair PROJECT --until verified`.";
    SHARD_DIFFERS = "OMS-VERIFY-0016", Retry, "a shard on another node sees the table differently",
        "The table's definition, its selection or a data source has changed since the verification began. The component's own node compares the chunks instead.",
        "No action is needed. The next run uses all nodes for the table again.";
    SITES_DIVERGED = "OMS-VERIFY-0017", StopAndAsk, "the sites hold different rows",
        "No replicated write explains the difference. A site was restored, lost commits in a crash, or was written without logging. Replication goes on, and nothing is repaired on a guess.",
        "`omsnode project verify LINK` finds the rows. Then run `omsnode group repair NAME --from SITE` with the site that is right; NAME is the group or the bidirectional project.";
    TOPIC_HAS_FORMER_KEYS = "OMS-VERIFY-0018", StopAndAsk, "the topic has rows under former keys",
        "A key column got another type, name or default, or a key was updated while `kafka.split_key_change` was off. Kafka keeps no order between partitions, so a consumer that reads from the start can end with outdated rows. No message corrects that safely.",
        "`omsnode project rebuild PROJECT --table DB.TABLE --delete-topic` sends all rows to a new topic of the same name. If keys are updated, turn `kafka.split_key_change` on first.";
}
