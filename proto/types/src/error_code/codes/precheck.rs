//! Error codes of prechecks.

area! {
    FAILED = "OMS-PRECHECK-0001", StopAndAsk, "a precheck failed",
        "One or more items did not pass.",
        "Fix what the items name, then resume; items marked skippable can be skipped by name.";
    BLOCKERS = "OMS-PRECHECK-0002", StopAndAsk, "the assessment has found blockers",
        "The migration would stop, or the application would get errors at the destination.",
        "Fix the blockers at the top of the report, then assess again.";
    VALUES_UNFIT = "OMS-PRECHECK-0003", StopAndAsk, "values will not fit",
        "The source has rows that the destination's columns or unique keys would refuse.",
        "Correct the rows at the source, leave them or the column out, or give the destination's column another type or collation. From PostgreSQL, `values.rules` can convert them. --show-literals names the first row.";
    STATEMENT_REFUSED = "OMS-PRECHECK-0004", StopAndAsk, "the destination refuses statements of the application",
        "The source takes them, and the destination lacks their syntax, a function or an object.",
        "Rewrite them in the application before the switchover. Those that only a person or a tool has run may be ignored.";
    RESULT_DIFFERS = "OMS-PRECHECK-0005", StopAndAsk, "a query has another result at the destination",
        "The rows differ, or the servers compare, sort or compute differently.",
        "Verify the project. If both sides are equal, look at the collations and functions that the query uses.";
    TRIGGER_UNGUARDED = "OMS-PRECHECK-0007", StopAndAsk, "a trigger cannot be guarded",
        "It would fire again for the rows that come from other sites, and the account may not see or replace it.",
        "Grant what `omsnode grants site` prints, or put its body inside `IF @omsnode_writes IS NULL THEN ... END IF` yourself, then resume.";
    TRIGGER_MISSING = "OMS-PRECHECK-0008", StopAndAsk, "a joining site lacks a trigger",
        "The site refuses a trigger of the group, or lacks something that the trigger uses.",
        "Create what is missing, or a trigger of that name, at the joining site, then resume.";
    LONG_SNAPSHOT = "OMS-PRECHECK-0010", StopAndAsk, "a large table is copied in one snapshot",
        "The source keeps old row versions meanwhile. After an interruption the table is read from its start and compared with the rows that are already copied. To RocketMQ it is sent again.",
        "Add a primary key, or a unique key on NOT NULL columns, to each table that has none. Otherwise let the source keep a transaction open for that long, and do not pause the import or restart its node.";
}
