//! Error codes of OceanBase Cloud Platform (OCP).

area! {
    UNREACHABLE = "OMS-OCP-0001", StopAndAsk, "OCP cannot be reached",
        "Nothing answers at the address of OCP in time, or its certificate is not trusted.",
        "Check the address and the network; give a private authority's certificate with --tls-ca.";
    REFUSED = "OMS-OCP-0002", StopAndAsk, "OCP refuses the account",
        "The user or the password is wrong, or the user may not view clusters and tenants.",
        "Give the user the roles CLUSTER_VIEWER and TENANT_VIEWER in OCP, or store another account: `omsnode ocp associate NAME --replace`.";
    BAD_ANSWER = "OMS-OCP-0003", StopAndAsk, "OCP did not answer the request",
        "OCP reported an error or throttled the request, or the server is not OCP.",
        "Check that the address is that of OCP's web console. If OCP gave a trace id, look for it in its log.";
    UNUSABLE_TENANT = "OMS-OCP-0004", StopAndAsk, "no data source can be created from this tenant",
        "The tenant is not in MySQL mode or is locked, or OCP tells no address of its cluster.",
        "Choose another tenant, unlock this one, or give the address yourself: `omsnode datasource create`.";
}
