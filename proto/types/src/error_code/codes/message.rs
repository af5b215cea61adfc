//! Messages to queues.

area! {
    VALUE = "OMS-MESSAGE-0001", StopAndAsk, "a value cannot be written into a message",
        "Text that is not of its column's character set, a number without an ENUM or SET member, or a value that the column's type does not have.",
        "Correct the row at the source. The message names table and column.";
    TABLE = "OMS-MESSAGE-0002", StopAndAsk, "a table cannot be sent in the selected format",
        "A column has a name that the format uses itself or a character set that cannot be written as UTF-8, a selected column does not exist, or a setting of the format is wrong.",
        "Take the table out with `omsnode project objects remove PROJECT --table DB.TABLE` and resume. To leave out the column, or to change the format or its settings, create the project again from `omsnode project export PROJECT`.";
    KEY_ABSENT = "OMS-MESSAGE-0003", StopAndAsk, "the log does not carry a column of the message key",
        "The source writes partial row images, and the columns that choose the partition are not among what it writes.",
        "Set `binlog_row_image=FULL` at the source, or choose the columns of the primary key.";
    TOPIC_MISSING = "OMS-MESSAGE-0004", StopAndAsk, "a topic or partition is missing",
        "The topic does not exist at the destination, or has fewer partitions than the message needs.",
        "Create the topic, or let the project create it, then resume.";
    TOO_LARGE = "OMS-MESSAGE-0005", StopAndAsk, "a message is larger than the destination takes",
        "The brokers' or the topic's bound on the size of a message is lower than the row needs.",
        "Raise the topic's limit (`max.message.bytes` of Kafka), then `omsnode project resume PROJECT`. To split such rows or leave out columns, create the project again from `omsnode project export PROJECT`.";
    BROKER_REFUSED = "OMS-MESSAGE-0006", StopAndAsk, "the brokers refuse a topic's settings or ours",
        "Number of partitions or copies, a topic's setting or a setting of the connection is not acceptable.",
        "The message holds the brokers' words. Correct the setting that it names.";
    REGISTRY_REFUSED = "OMS-MESSAGE-0010", StopAndAsk, "the schema registry refuses a schema",
        "The schema of a table's messages is not compatible with those that its subject has, or the registry takes none from us. The message holds the registry's words.",
        "Change the subject's compatibility, or give the table a topic of its own, then resume. If the registry wants a login, give it with `omsnode datasource update NAME --registry URL --registry-user USER`.";
    REGISTRY_UNREACHABLE = "OMS-MESSAGE-0011", Retry, "the schema registry does not answer",
        "No connection could be opened, it broke, or the registry has a failure of its own.",
        "Check `kafka.registry`, the port and the network. A running component continues by itself when the registry is back.";
}
