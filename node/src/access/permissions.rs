//! Which role may make which call. What a role sees of projects and data sources is its [`oms_meta::Scope`].

use oms_proto::v1::Role;

/// Who may make a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Who {
    /// It checks a password itself.
    Anybody,
    AllRoles,
    Writers,
    AdministratorsAndViewers,
    Administrators,
    Root,
}

impl Who {
    pub(super) fn roles(self) -> &'static [Role] {
        use Role::{Admin, AdminViewer, Root, RootViewer, User};
        match self {
            Self::Anybody | Self::AllRoles => &[Root, RootViewer, Admin, AdminViewer, User],
            Self::Writers => &[Root, Admin, User],
            Self::AdministratorsAndViewers => &[Root, RootViewer, Admin, AdminViewer],
            Self::Administrators => &[Root, Admin],
            Self::Root => &[Root],
        }
    }
}

/// What a call does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    Reads,
    /// The same, and it is answered while there is no leader.
    ReadsLocally,
    /// It changes something, or gives secrets away: it is audited.
    Changes,
}

/// Every call of the package `oms.v1`. One that is not here is refused.
const TABLE: &[(Who, Effect, &[&str])] = &[
    (Who::Anybody, Effect::Reads, &["Login"]),
    (
        Who::AllRoles,
        Effect::ReadsLocally,
        &[
            "ListNodes",
            "GetNode",
            "GetCluster",
            "GetHistory",
            "GetGrants",
            "GetErrorExplanation",
        ],
    ),
    (
        Who::AllRoles,
        Effect::Reads,
        &[
            "GetIdentity",
            "ListDepartments",
            "ListApiKeys",
            "ListDataSources",
            "GetDataSource",
            "GetProject",
            "GetEffectiveSpec",
            "ListProjects",
            "GetFailedChange",
            "ListLabels",
            "ListTemplates",
            "WatchProject",
            "WatchProjects",
            "ListComponentTables",
            "WaitCaughtUp",
            "ListPrecheckItems",
            "ListObjects",
            "ListDdl",
            "ListConflicts",
            "ListVerifiedTables",
            "ListDifferences",
            "ListComponents",
            "GetComponent",
            "ReadComponentLog",
            "DiagnoseProject",
            "ListAlerts",
            "ListTickets",
            "GetTicket",
            "ListParameters",
            "ListOcps",
        ],
    ),
    // Of others only for who administers them.
    (
        Who::AllRoles,
        Effect::Changes,
        &["Logout", "SetPassword", "CreateApiKey", "RevokeApiKey"],
    ),
    (Who::Writers, Effect::ReadsLocally, &["TestDataSource"]),
    (
        Who::Writers,
        Effect::Reads,
        &[
            "ValidateProject",
            "PreviewProject",
            "ListCatalog",
            "ListOcpClusters",
            "ListOcpTenants",
        ],
    ),
    (
        Who::Writers,
        Effect::Changes,
        &[
            "CreateDataSource",
            "UpdateDataSource",
            "CopyDataSource",
            "DeleteDataSource",
            "CreateProject",
            "StartProject",
            "PauseProject",
            "ResumeProject",
            "ReleaseProject",
            "DeleteProject",
            "LabelProject",
            "AddObjects",
            "RemoveObjects",
            "DecideObjectChange",
            "RecopyTables",
            "SetProject",
            "CopyProject",
            "BatchProjects",
            "TuneProject",
            "StartSwitchover",
            "DecideSwitchover",
            "DecideObject",
            "DecideDdl",
            "VerifyProject",
            "SkipVerification",
            "RetryTicket",
            "SkipTicket",
            "CreateLabel",
            "CreateOcpDataSource",
        ],
    ),
    (
        Who::AdministratorsAndViewers,
        Effect::Reads,
        &["ListUsers", "ListAuditEntries", "ListAlertChannels"],
    ),
    (
        Who::Administrators,
        Effect::Changes,
        &[
            "CreateUser",
            "UpdateUser",
            "DeleteUser",
            "PutTemplate",
            "DeleteTemplate",
            "MoveComponent",
            "FreezeComponent",
            "UnfreezeComponent",
            "CordonNode",
            "UncordonNode",
            "DrainNode",
            "SetNodeQuota",
            "SetParameters",
            "AssociateOcp",
            "DissociateOcp",
        ],
    ),
    (Who::Root, Effect::Reads, &["ListTokens"]),
    // A node that joins gets the cluster's key, and a channel hears of every department.
    (
        Who::Root,
        Effect::Changes,
        &[
            "CreateDepartment",
            "DeleteDepartment",
            "CreateToken",
            "RevokeToken",
            "RemoveNode",
            "SetPreferredRegions",
            "Backup",
            "PutAlertChannel",
            "TestAlertChannel",
            "DeleteAlertChannel",
        ],
    ),
];

/// The line of a method.
pub(super) fn permission(method: &str) -> Option<(&'static str, Who, Effect)> {
    TABLE.iter().find_map(|(who, effect, methods)| {
        Some((*methods.iter().find(|known| **known == method)?, *who, *effect))
    })
}

#[cfg(test)]
mod tests {
    use prost_reflect::DescriptorPool;

    use super::*;

    #[test]
    fn every_call_is_in_the_table_once() {
        let pool = DescriptorPool::decode(oms_proto::DESCRIPTORS).unwrap();
        let services = pool
            .services()
            .filter(|service| service.package_name() == "oms.v1");
        let mut served: Vec<String> = services
            .flat_map(|s| s.methods().map(|m| m.name().to_owned()).collect::<Vec<_>>())
            .collect();
        let mut listed: Vec<&str> = TABLE.iter().flat_map(|line| line.2).copied().collect();
        served.sort();
        listed.sort_unstable();
        assert_eq!(served, listed);
        assert!(
            listed.windows(2).all(|pair| pair[0] != pair[1]),
            "two services have a call of one name"
        );
    }

    #[test]
    fn only_reads_go_without_audit() {
        for (_, _, methods) in TABLE.iter().filter(|line| line.1 != Effect::Changes) {
            for method in *methods {
                let verbs = [
                    "Get", "List", "Watch", "Wait", "Read", "Diagnose", "Validate", "Preview", "Test",
                    "Login",
                ];
                assert!(verbs.iter().any(|verb| method.starts_with(verb)), "{method}");
            }
        }
    }
}
