//! Error codes of full import.

area! {
    DESTINATION_NOT_EMPTY = "OMS-IMPORT-0001", StopAndAsk, "the destination table is not empty",
        "The policy for destination rows is `stop` and the table holds rows that this project did not write.",
        "To replace its rows, `omsnode project recopy PROJECT --table DB.TABLE`. Resuming accepts the rows of all tables, and empties tables without a key. To keep all rows, make the project again with `full.on_existing_rows: ignore`.";
    SNAPSHOT_POSITION_UNKNOWN = "OMS-IMPORT-0002", StopAndAsk, "no consistent snapshot at a known position",
        "A table without a key must be read in one snapshot whose log position is known, and this source offers none without locking.",
        "Enable GTID mode at the source, pause the table's writers for some seconds, add a key to the table, or take it out with `omsnode project objects remove PROJECT --table DB.TABLE`. Then resume.";
    KEY_NOT_USABLE = "OMS-IMPORT-0003", StopAndAsk, "the key cannot be used to read in chunks",
        "The only key of the table consists of columns whose order is not reliable, such as a geometry.",
        "Add another key, or take the table out with `omsnode project objects remove PROJECT --table DB.TABLE`. Then resume.";
    TOO_MANY_CONFLICTS = "OMS-IMPORT-0004", StopAndAsk, "too many rows conflict with existing rows",
        "The list of conflicting rows reached its limit.",
        "Empty the destination table, or raise `full.max_conflicts`.";
    KEYS_COLLIDE = "OMS-IMPORT-0005", StopAndAsk, "keys that differ at the source are equal at the destination",
        "The destination's collation does not tell two values of a unique key apart, so one row would replace the other. Nothing was replaced.",
        "Give the column a collation that keeps the values apart, such as utf8mb4_bin (ALTER TABLE at the destination, or `schema.collations` in a new project), then resume. Values that differ only in trailing spaces need a NO PAD collation; without one, change one of them at the source and run `omsnode project recopy PROJECT --table DB.TABLE`.";
    COPIED_AGAIN = "OMS-IMPORT-0006", Retry, "tables with cascading foreign keys are copied again",
        "The rows that changed during their copy cannot be found, for example because one of the tables was altered meanwhile.",
        "Nothing: the import reads them again. Avoid pausing it until they are complete.";
    NO_DIRECT_LOAD = "OMS-IMPORT-0008", StopAndAsk, "direct load is not possible",
        "The server or the table lacks direct load, or its result was not exact. The project does not stop: the table is copied by chunks.",
        "No action is needed. To load the table directly in a later copy, remove the cause that the message names.";
    ROWS_SWAPPED_OUT = "OMS-IMPORT-0009", StopAndAsk, "a table was written to while direct load replaced it",
        "Another writer added rows to an empty destination table just before its staging table took its name. These rows are kept in the table that the message names.",
        "Stop that writer, copy the rows that you need from the named table, drop it, and resume.";
}
