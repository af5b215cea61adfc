//! Error codes of switchovers.

area! {
    BEHIND = "OMS-SWITCH-0001", StopAndAsk, "the destination's lag is too high",
        "What was in the source's log when the precheck began was not at the destination within the allowed lag.",
        "Wait until the lag has fallen (`omsnode project watch`) and `omsnode project switchover retry`. Who accepts a longer \
         stop of writes skips the precheck by name; nothing is lost by that, because the drain waits for everything.";
    SOURCE_WRITTEN = "OMS-SWITCH-0002", StopAndAsk, "the source was written after its writes had been stopped",
        "The source's log holds changes of the project's tables after the stop position: somebody still writes there. The \
         message names tables and positions. These changes arrive, too, unless forward replication has already stopped. After the \
         switchover, `project wait` of the reverse project reports such writes, and that project goes on.",
        "Find and stop the writer (jobs, events, consoles), then confirm again: `omsnode project switchover confirm PROJECT \
         writes-stopped`, or `retry` where the source is set read-only. After the switchover, make the change at the new database if you \
         need it, undo it at the old one, and run `omsnode project switchover clear PROJECT`.";
    DIFFERENT = "OMS-SWITCH-0003", StopAndAsk, "both sides differ",
        "The verification before or after the stop of writes found differences, or could not compare all tables.",
        "Look at them (`omsnode project diff`), correct the destination, and `omsnode project switchover retry`; or cancel the \
         switchover.";
    CANNOT_STOP_WRITES = "OMS-SWITCH-0004", StopAndAsk, "the source could not be set read-only",
        "The account may not change `read_only`, or a transaction or lock at the source kept it from being set. At a replica or one of several primaries, it would not stop all writers.",
        "Grant READ_ONLY ADMIN (MariaDB), SYSTEM_VARIABLES_ADMIN (MySQL) or SUPER, end what blocks, and `omsnode project switchover retry`; or \
         cancel, begin without `--set-read-only` and stop the writers yourself. If your own `read_only` blocks omsnode, lift it and lock the applications' accounts.";
    NO_REVERSE = "OMS-SWITCH-0005", StopAndAsk, "changes of the destination cannot come back",
        "The project that brings changes of the destination back to the source cannot be made, or does not run. The message says what \
         keeps it.",
        "Fix that and `omsnode project switchover retry`. If you need no reverse replication, skip it: `skip PROJECT reverse`, or before writes are stopped `cancel` and `start --no-reverse REASON`.";
    PROGRAMS_HIDDEN = "OMS-SWITCH-0006", StopAndAsk, "triggers, routines or events may be hidden from the account",
        "Servers show triggers, routines and events only to accounts with privileges on them. What is not seen would be missing at the \
         destination, and an unseen trigger would change the rows that omsnode writes.",
        "Run the GRANT in the message and `omsnode project switchover retry`. If you know that there are none, skip the precheck by \
         name: `omsnode project switchover skip PROJECT precheck --reason WHY`.";
    TOO_MANY_ITEMS = "OMS-SWITCH-0007", StopAndAsk, "the switchover has more items than it can record",
        "Definitions of triggers and events, and of everything that the destination refuses, are kept with the project. There are too \
         many of them, or they are too long.",
        "Move some of them by hand and drop them at the source, then `omsnode project switchover retry`.";
    XA_PREPARED = "OMS-SWITCH-0008", StopAndAsk, "the source has prepared XA transactions",
        "The rows of an XA transaction move when it commits. One that commits after synchronization has ended never arrives.",
        "Commit them or roll them back at the source (`XA RECOVER` lists them), then `omsnode project switchover retry`. If they change \
         no table of the project, skip `forward-stopped` by name.";
    CHANGES_NOT_TRACKED = "OMS-SWITCH-0009", StopAndAsk, "the changes during the verification could not be tracked",
        "A switchover verifies all rows before writes stop, and reads the logs of both ends to know which rows change afterwards. One \
         of them could not be read on, also when the verification was begun again.",
        "Remove the cause in the message and `omsnode project switchover retry`. Or cancel, and start with `--verify-at-rest`: all rows \
         are then compared while writes are stopped.";
    TRIGGER_NOT_REPLACEABLE = "OMS-SWITCH-0010", StopAndAsk, "the source's triggers could not be created again",
        "Reverse replication needs them replaced by ones that ignore replicated rows, and the source would refuse to create those. Nothing was dropped.",
        "Do what the message says, then `omsnode project switchover retry PROJECT`. If you skip the sub-step, the switchover leaves the triggers to you, with their statements.";
    ITEMS_OPEN = "OMS-SWITCH-0011", StopAndAsk, "the switchover has items to decide before writes stop",
        "The destination would behave differently from the source, or lacks something that omsnode cannot create. Writes have not been stopped.",
        "`omsnode project switchover show PROJECT` lists the items. Do or accept each and name it in `switchover accept PROJECT ITEM`; or remove \
         its cause and `retry`. `defer` leaves an item until writes have stopped.";
    SCRATCH_LEFT = "OMS-SWITCH-0012", StopAndAsk, "a scratch object could not be removed",
        "Stored programs and accounts are tried at the destination under the name `_omsnode_probe`. It refused to drop such an object again.",
        "Run the statement in the message at the destination, give omsnode's account the privilege for it, and `omsnode project switchover retry PROJECT`.";
    OPEN_TRANSACTIONS = "OMS-SWITCH-0013", StopAndAsk, "writing transactions are still open at the source",
        "They were open when writes were declared stopped, and did not end within 30 seconds. What they commit after forward replication \
         has ended never arrives. The message names their sessions.",
        "Let them commit or end their sessions, then `omsnode project switchover confirm PROJECT writes-stopped`, or `retry` where the source \
         is set read-only. If they change no table of the project, skip `writes-stopped` by name, which here omits only the wait.";
    CHANGE_LOG_MISSING = "OMS-SWITCH-0014", StopAndAsk, "the captured changes are not available",
        "An emergency cut-over applies the change log that the Store has on its node. That node is down, or has no log that continues what \
         the destination has.",
        "Start that node and repeat `omsnode project switchover emergency PROJECT`. To give these changes up, run `omsnode project switchover \
         skip PROJECT drained --reason WHY`.";
    DELETES_UNTRACED = "OMS-SWITCH-0015", StopAndAsk, "it is not known who has deleted rows at the old database",
        "A polled OceanBase does not show who has deleted a row, so the watch searches the commit of each delete. The tables in the message \
         had more deletes than it could trace. They may all be the reverse project's. The watch and the reverse project go on.",
        "Revoke the applications' write privileges at the old database, verify the reverse project, and run `omsnode project switchover \
         clear PROJECT`. If it comes back, add `--stop-watching`.";
    DEADLINE_PASSED = "OMS-SWITCH-0016", StopAndAsk, "the write stop has outlasted its deadline",
        "Forward replication had not ended within `--max-write-stop`, so the node cancelled the switchover and gave the source its writes back. Nothing is lost.",
        "`omsnode project switchover show PROJECT` has the time of each sub-step, and names open transactions. Remove the cause or allow more time, and switch over again.";
    ESTIMATE_TOO_LONG = "OMS-SWITCH-0017", StopAndAsk, "the write stop would outlast its deadline",
        "Its estimate is longer than `--max-write-stop`. Writes have not been stopped.",
        "Wait until the lag has fallen, or allow more time. The dry run shows the parts of the estimate.";
    TRAFFIC_COMMAND_FAILED = "OMS-SWITCH-0018", StopAndAsk, "the traffic command has failed",
        "It could not be started, exited with an error, or was killed at its time limit. After a failed `check` nothing has changed. After a failed `hold` the switchover is cancelled. After `source` or `destination`, traffic may still be held.",
        "Fix the cause and repeat the omsnode command, which first releases the traffic. If that cannot wait, send the traffic by hand to the database that the output names.";
    WRITER_SESSIONS = "OMS-SWITCH-0019", StopAndAsk, "accounts that can write have sessions at the source",
        "Traffic is held, but these sessions are still there: they bypass the proxy, or belong to its process from before a reload. What \
         they write after the switchover would never reach the destination. Traffic has not moved.",
        "Close them, or switch over with `--set-read-only`. If a user writes nothing, name it with `--accept-session USER`.";
    TABLES_LOCKED = "OMS-SWITCH-0020", StopAndAsk, "a session locks a table that the switchover must alter",
        "Triggers and constraints are created after the point of no return, and would wait for this lock while writes are stopped. A \
         transaction that has only read the table holds it too, such as that of a backup or a report.",
        "Let that transaction end, or end its session, and switch over again. No table is verified again.";
}
