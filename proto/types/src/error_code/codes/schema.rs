//! Error codes of schema migration.

area! {
    OBJECT_FAILED = "OMS-SCHEMA-0001", StopAndAsk, "objects could not be created",
        "The destination refused the statement of one or more objects.",
        "List them with `omsnode project objects`; retry, edit or skip each by name.";
    TYPE_NOT_SUPPORTED = "OMS-SCHEMA-0002", StopAndAsk, "a column type is not supported",
        "The destination has no type that holds the values of the source's type exactly.",
        "Exclude the table, or create it by hand with a suitable type and skip the object.";
    ENGINE_NOT_SUPPORTED = "OMS-SCHEMA-0003", StopAndAsk, "a storage engine is not supported",
        "The engine is not InnoDB, MyISAM, Aria or MEMORY, or the table needs transactions: for bidirectional replication, or as a destination table without a key.",
        "Convert the table to InnoDB or exclude it.";
    STATEMENT_NOT_UNDERSTOOD = "OMS-SCHEMA-0004", StopAndAsk, "a table definition is not understood",
        "The source's definition holds a construct that the converter does not know.",
        "Edit the object's statement by hand, or exclude the table, and report the definition.";
    DEFINITION_DIFFERS = "OMS-SCHEMA-0005", StopAndAsk, "the table's definition changed since it was read",
        "A row event or a query shows other columns than the definition that was read.",
        "Give the table its present definition at the destination, or drop it there, then `omsnode project recopy PROJECT --table DB.TABLE`. Or take it out with `omsnode project objects remove PROJECT --table DB.TABLE` and resume.";
    CONSTRUCT_NOT_SUPPORTED = "OMS-SCHEMA-0006", StopAndAsk, "a construct of a definition is not supported",
        "The destination has nothing that means the same, and leaving it out would change what the table holds.",
        "Edit the object's statement by hand, skip it after creating it yourself, or exclude the table.";
    DESTINATION_DIFFERS = "OMS-SCHEMA-0007", StopAndAsk, "the object exists at the destination and is different",
        "A table of this name is there already and its columns or keys are not those of the source.",
        "Change or drop the destination's table and retry the object, or skip it if the difference is intended.";
    CONVERSION_LOSES = "OMS-SCHEMA-0008", StopAndAsk, "the conversion of an object loses something",
        "The destination cannot have a part of the object as it is at the source, and the spec says `schema.lossy: stop`.",
        "See it with `omsnode project objects --statements`; accept it by a retry, or edit, skip or remove the object.";
    CHARACTERS_NOT_READABLE = "OMS-SCHEMA-0009", StopAndAsk, "characters of a definition cannot be read",
        "The server shows `?` for characters beyond U+FFFF in ENUM and SET members and in defaults, and no query gave the real ones.",
        "Grant what the message names and retry the object, or exclude the table.";
    DEFINITION_UNKNOWN = "OMS-SCHEMA-0010", StopAndAsk, "the definition under which rows were logged is not known",
        "The schema history lacks the table at this position, because the history began later or a statement could not be parsed, and DDL has changed the table since. None of these rows was applied.",
        "Alter the destination's table to match the source's (with the step `schema`, you can drop it instead), then `omsnode project recopy PROJECT --table DB.TABLE` (from TiDB: `--all`). To a queue: `omsnode project restart-capture PROJECT --resend`. If that is refused, `omsnode project restart-capture PROJECT` skips the unapplied changes of all tables, and `omsnode project objects remove PROJECT --table DB.TABLE` gives up this table.";
    DEFERRED_OBJECT_REFUSED = "OMS-SCHEMA-0011", StopAndAsk, "the destination refuses a deferred check or index",
        "It would be created only after the rows are copied. On a scratch table the destination refused it, usually for a function or a parser that it lacks.",
        "Change or drop it at the source. Or add DB_REHEARSAL to `precheck.skip`: the project then stops at the object, and `omsnode project object` edits or skips it.";
    EXTREME_VALUE_UNFIT = "OMS-SCHEMA-0012", StopAndAsk, "the destination refuses or changes an extreme value of a column type",
        "On a scratch table it did not keep the least, the greatest or the longest value of a type that the project uses. A row with such a value would stop the project, or arrive changed.",
        "Use a newer release, or give these columns another type. If no row has such a value, add DB_REHEARSAL to `precheck.skip`; verification finds values that have changed.";
}
