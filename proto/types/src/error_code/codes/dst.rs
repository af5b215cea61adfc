//! Error codes of destinations.

area! {
    UNREACHABLE = "OMS-DST-0001", Retry, "the destination cannot be reached",
        "No connection could be opened, or it broke.",
        "Check host, port and network. A running component continues by itself when the destination is back.";
    ACCESS_DENIED = "OMS-DST-0002", StopAndAsk, "the destination refuses the account",
        "User or password is wrong, or the account may not connect from this host.",
        "Check the user name and the password. `omsnode datasource update` corrects a stored data source. A running project retries a wrong password for ten minutes; resume it if it has failed.";
    TLS_REQUIRED = "OMS-DST-0003", StopAndAsk, "the destination wants an encrypted connection",
        "The server refuses connections without TLS, or TLS could not be established.",
        "Set `tls` in the data source (`prefer`, `require`, `verify`). If a private CA signed the server's certificate, name it with `--tls-ca FILE`.";
    WRONG_PROTOCOL = "OMS-DST-0004", StopAndAsk, "this port does not speak the MySQL protocol",
        "The answer of the server is not a MySQL greeting.",
        "Check the port.";
    PRIVILEGE_MISSING = "OMS-DST-0005", StopAndAsk, "a privilege is missing at the destination",
        "The account may not do what the component needs.",
        "Grant the privilege that the message names.";
    STATEMENT_FAILED = "OMS-DST-0006", StopAndAsk, "the destination refused a statement",
        "The server answered with an error that is not transient.",
        "The message holds the server's error number and text and names the object.";
    TRANSIENT = "OMS-DST-0007", Retry, "the destination is busy",
        "A lock wait, deadlock, time-out or memory limit at the destination.",
        "Nothing: the component retries.";
    VALUE_NOT_REPRESENTABLE = "OMS-DST-0008", StopAndAsk, "a value does not fit the destination column",
        "The destination's type or character set cannot hold the value exactly.",
        "Change the destination column's type; `omsnode project failed-change PROJECT` shows the row's key. Then resume, or repair the table if it is parked. From PostgreSQL, `omsnode project set PROJECT values.rules=…` can clamp such values or make them NULL.";
    TABLE_MISSING = "OMS-DST-0009", StopAndAsk, "the destination table is missing",
        "The table does not exist at the destination.",
        "Have it created and filled with `omsnode project recopy PROJECT --table DB.TABLE`, or take it out with `omsnode project objects remove PROJECT --table DB.TABLE` and resume.";
    COLUMN_MISSING = "OMS-DST-0010", StopAndAsk, "a column is missing at the destination",
        "The destination table lacks a column that the source has.",
        "Add the column at the destination, then `omsnode project resume PROJECT`; with `--ddl-applied` if a DDL statement stopped the project. From PostgreSQL, `omsnode project set PROJECT incremental.ddl=columns` lets omsnode add it.";
    DISK_FULL = "OMS-DST-0011", Retry, "the destination has no space left",
        "The server reports that a table or disk is full.",
        "Free space at the destination; the component continues by itself.";
    CERTIFICATE_REFUSED = "OMS-DST-0012", StopAndAsk, "the destination's certificate is not trusted",
        "The data source asks for `tls: verify` or `verify_ca`, and the server's certificate is not signed by its certificate authority (`tls_ca_pem`, or the public ones), has expired, or is for another host name.",
        "Give the authority's certificate in `tls_ca_pem`, and as `host` a name or address that the server's certificate holds; `tls: verify_ca` accepts any host name, and `tls: require` without a CA encrypts without checking.";
    KILLED_SESSION_STAYS = "OMS-DST-0013", Retry, "a killed session of the destination does not end, and others wait for it",
        "Its client is gone, or it was killed, in the middle of a DDL statement, and the server still works on it. \
         Some versions of OceanBase never end it and let every other such statement wait.",
        "See `SHOW FULL PROCESSLIST` at the destination. If the session stays, restart the destination's server; the component continues by itself when it is back.";
    CASCADE_NOT_REPRODUCIBLE = "OMS-DST-0014", StopAndAsk, "what a foreign key does cannot be reproduced at the destination",
        "The source does not log the rows that CASCADE and SET NULL change. They are found at the destination from the changes of their parents, \
         which needs both tables in the project with the key's columns, and the parent with all its rows.",
        "Select the parent without a filter, or leave the child table out. If the key never acts, or the children may stay as they are, add DB_NO_FOREIGN_KEY to `precheck.skip` and resume.";
    NOT_POSTGRES = "OMS-DST-0015", StopAndAsk, "this port does not speak the PostgreSQL protocol",
        "The answer of the server is not one of PostgreSQL.",
        "Check the port and the kind of the data source.";
    SHARED_SESSION = "OMS-DST-0016", StopAndAsk, "a connection pooler shares the destination's sessions",
        "In transaction or statement mode, a pooler such as PgBouncer lends one server session to many clients. omsnode's settings would reach the applications, and its own statements would run without them. Nothing was set.",
        "Connect to the server itself, or to a pool in session mode.";
}
