//! Error codes of API requests.

area! {
    INVALID_ARGUMENT = "OMS-API-0001", StopAndAsk, "invalid argument",
        "A field of the request has a value that cannot be used.",
        "Correct the field that the message names and send the request again.";
    NOT_FOUND = "OMS-API-0002", StopAndAsk, "not found",
        "No object with this name or id exists.",
        "List the objects (`omsnode project list`, `omsnode datasource list`) and check the name.";
    ALREADY_EXISTS = "OMS-API-0003", StopAndAsk, "already exists",
        "An object with this name exists already.",
        "Choose another name, or update the existing object.";
    WRONG_STATE = "OMS-API-0004", StopAndAsk, "not possible in this state",
        "The operation is not allowed in the object's present state.",
        "Check the state with the `show` command, which also lists the actions that a project allows now.";
    MALFORMED_SPEC = "OMS-API-0005", StopAndAsk, "malformed spec file",
        "The file is not valid YAML or JSON, or holds a field that does not exist or has the wrong type.",
        "Correct the line and field that the message names; `deploy/examples/` holds commented files.";
    OVERLAPPING_OBJECTS = "OMS-API-0006", StopAndAsk, "another project writes the same destination objects",
        "Two projects that write the same destination table would overwrite each other's rows.",
        "Remove the tables from one of the projects, map them to other names, or release the other project.";
    IN_USE = "OMS-API-0007", StopAndAsk, "still in use",
        "A project that is not released uses this object.",
        "Release and delete the projects that the message names first.";
    INTERNAL = "OMS-API-0008", Bug, "internal error",
        "Something that should be impossible happened.",
        "Report it with the daemon's log.";
    UNAVAILABLE = "OMS-API-0009", Retry, "the daemon cannot answer now",
        "The node is starting or stopping, or the cluster has no leader.",
        "Try again; if it lasts, look at `omsnode node list` and the daemon's log.";
    CONFLICT = "OMS-API-0010", StopAndAsk, "changed by somebody else",
        "The object was changed between being read and being written.",
        "Read it again and repeat the change.";
    UNKNOWN_CLIENT = "OMS-API-0011", StopAndAsk, "the node does not know this client",
        "Clients on other machines than the node's need credentials, unless the node's setting `clients` is `anyone`.",
        "Run the command on the node's machine, or make credentials there (`omsnode admin credentials NAME >FILE`) and name the file with `--credentials` or OMSNODE_CREDENTIALS.";
    UNAUTHENTICATED = "OMS-API-0012", StopAndAsk, "the caller's identity is missing or wrong",
        "The call came without a valid password, API token or client certificate. A cluster without users needs none only from the node's own account and root.",
        "Run `omsnode login USER`, or name a token with `--api-token-file`. On a node's machine, its own account can name the file `local.token` of the data directory.";
    PERMISSION_DENIED = "OMS-API-0013", StopAndAsk, "not allowed for this role",
        "The caller's role may not do this.",
        "`omsnode user whoami` shows the role. Ask a user with one of the roles that the message names.";
    CHANNEL_FAILED = "OMS-API-0014", StopAndAsk, "the alert channel does not take messages",
        "Its server cannot be reached from the node, or has refused the message.",
        "Correct the channel with `omsnode alert channel put`, then `omsnode alert channel test NAME`.";
    QUOTA = "OMS-API-0015", StopAndAsk, "a quota is used up",
        "There are as many objects of this kind as there may be.",
        "Delete one, or raise the parameter that the message names with `omsnode parameter set`.";
    REPLICATION_CYCLE = "OMS-API-0016", StopAndAsk, "the projects would replicate in a cycle",
        "Changes of a table would come back to it, and be applied again without end.",
        "If all of the databases take writes, replicate them as a group with `omsnode group apply`; for two, a project with `reverse_of: PROJECT` does, too. Otherwise leave the table out, map it to another name, or release a project of the cycle.";
    ADDITION_FAILED = "OMS-API-0017", StopAndAsk, "the addition of objects has failed",
        "The added tables are not replicated yet. The message has the cause.",
        "Remove the cause and run `omsnode project objects retry PROJECT`; after `OMS-IMPORT-0001` that accepts the rows at the destination. Or give the addition up with `omsnode project objects abort PROJECT`.";
    NOT_ASSESSABLE = "OMS-API-0018", StopAndAsk, "this cannot be assessed",
        "The destination, the state of the project or a server does not allow the check.",
        "Do what the message says, or leave out --replay and --log.";
    ACTION_NOT_OFFERED = "OMS-API-0020", StopAndAsk, "the action is not offered",
        "The project has changed since the action was listed, or it never had this action. Nothing was done.",
        "Choose one of the actions that `omsnode project show PROJECT` lists now.";
    DATA_LOSS_NOT_ACCEPTED = "OMS-API-0021", StopAndAsk, "the action destroys data",
        "The action deletes or overwrites rows, or leaves changes out for good. Nothing was done.",
        "Read its consequence, and repeat the call with `accept_data_loss` if you accept it.";
    LINK_OF_GROUP = "OMS-API-0024", StopAndAsk, "the project is a link of a replication group",
        "Changing one direction alone would leave the sites different.",
        "Change the group's file and run `omsnode group apply`, or end replication with `omsnode group delete`.";
    HANDOVER_TIMED_OUT = "OMS-API-0025", Retry, "the handover of a joining site took too long",
        "The links to the site that gives the copy pause while the other sites' links to the joining site take over. They have been resumed.",
        "It is tried again when all links keep up. `omsnode group show` names a link that is behind or has failed.";
    TAKEOVER_REFUSED = "OMS-API-0026", StopAndAsk, "no spec can be written for this Debezium connector",
        "Its configuration or its offset cannot be read, the offset is no safe start, or the source's tables are not known yet. Nothing was changed.",
        "Do what the message says, and run the command again. Without a usable offset, --snapshot sends all rows again.";
    TOPIC_IN_USE = "OMS-API-0027", StopAndAsk, "the table's topic has messages",
        "The setting would give a table another topic or key. Consumers would find its rows in one place and its later changes in another.",
        "Name only tables that have sent nothing. To move one that has, `omsnode project objects remove` it, set the option, and add it again, which sends all its rows.";
}
