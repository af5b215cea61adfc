//! Error codes of HBase as a source.

area! {
    NO_CLUSTER = "OMS-HBASE-0001", StopAndAsk, "ZooKeeper knows no HBase cluster under this path",
        "ZooKeeper answers, and the data source's `zookeeper_path` holds no cluster id.",
        "Set `zookeeper_path` to the value of `zookeeper.znode.parent` in hbase-site.xml.";
    REFUSED = "OMS-HBASE-0002", StopAndAsk, "HBase refused a call",
        "HBase answered with an exception that a retry does not cure, or with a message that omsnode cannot read.",
        "The message names the call and the exception; the log of the server that it names has the rest. Fix the cause and resume.";
    PEER_LOST = "OMS-HBASE-0003", StopAndAsk, "the replication peer was removed or changed",
        "HBase keeps edits only for a peer that exists, and only of the families that it lists and whose REPLICATION_SCOPE is 1. Edits since the change may be missing.",
        "Undo the change if it was one of a family, then copy the tables again: `omsnode project recopy PROJECT --all`.";
    CELL_TAGS = "OMS-HBASE-0004", StopAndAsk, "a cell has a TTL, labels or permissions of its own",
        "A table of K, Q, T and V cannot hold them: at the destination the cell would never expire, and every reader would see it.",
        "If that is acceptable: `omsnode project set PROJECT hbase.drop_cell_tags=true`, then resume. HBase keeps the edits meanwhile.";
    RECEIVER = "OMS-HBASE-0005", StopAndAsk, "the port for region servers cannot be opened",
        "Region servers send their edits to a port of the node that runs the Store, and another program or project has it.",
        "Give each project its own port with `omsnode project set PROJECT hbase.receiver_port=PORT`, or 0 for any free one, then resume.";
    KERBEROS = "OMS-HBASE-0006", StopAndAsk, "HBase wants Kerberos",
        "omsnode knows only HBase's simple authentication.",
        "Set `hbase.ipc.server.fallback-to-simple-auth-allowed` for a project without the incremental step, or replicate to a cluster without Kerberos and migrate from that one.";
    BULK_LOAD = "OMS-HBASE-0007", StopAndAsk, "files were bulk loaded into a table",
        "A bulk load passes by the write-ahead log: HBase tells its peers only the names of the files.",
        "Copy the tables again: `omsnode project recopy PROJECT --all`.";
}
