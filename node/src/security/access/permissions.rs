//! The permission table: the roles allowed to call each API method. The projects and data sources visible to a role are
//! given by its [`oms_meta::VisibilityScope`].

use oms_proto::v1::Role;

/// The roles that may call an API method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AllowedRoles {
    /// The call checks a password itself.
    Anybody,
    AllRoles,
    Writers,
    AdministratorsAndViewers,
    Administrators,
    Root,
}

impl AllowedRoles {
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

/// Whether an API method reads or changes state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallEffect {
    Reads,
    /// Reads only, and is answered even while there is no leader.
    ReadsLocally,
    /// The call changes something, or gives secrets away: it is audited.
    Changes,
}

/// Every call of the package `oms.v1`. One that is not here is refused.
const TABLE: &[(AllowedRoles, CallEffect, &[&str])] = &[
    (AllowedRoles::Anybody, CallEffect::Reads, &["Login"]),
    (
        AllowedRoles::AllRoles,
        CallEffect::ReadsLocally,
        &[
            "ListNodes",
            "GetNode",
            "GetCluster",
            "GetHistory",
            "GetGrants",
            "ListConnectionSettings",
            "GetErrorExplanation",
        ],
    ),
    (
        AllowedRoles::AllRoles,
        CallEffect::Reads,
        &[
            "GetIdentity",
            "ListDepartments",
            "ListApiKeys",
            "ListDataSources",
            "GetDataSource",
            "GetProject",
            "GetEffectiveSpec",
            "DescribeSettings",
            "ListProjects",
            "GetFailedChange",
            "ListSkippedChanges",
            "ListTables",
            "GetMigration",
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
            "GetGroup",
            "ListGroups",
            "WaitGroup",
        ],
    ),
    // Calling these for another user requires administering that user.
    (
        AllowedRoles::AllRoles,
        CallEffect::Changes,
        &["Logout", "SetPassword", "CreateApiKey", "RevokeApiKey"],
    ),
    (
        AllowedRoles::Writers,
        CallEffect::ReadsLocally,
        &["TestDataSource"],
    ),
    (
        AllowedRoles::Writers,
        CallEffect::Reads,
        &[
            "ValidateProject",
            "PreviewProject",
            "ListCatalog",
            "ListOcpClusters",
            "ListOcpTenants",
        ],
    ),
    (
        AllowedRoles::Writers,
        CallEffect::Changes,
        &[
            "CreateDataSource",
            "UpdateDataSource",
            "CopyDataSource",
            "DeleteDataSource",
            "CreateProject",
            // An assessment runs statements at both ends, and may show their literals.
            "AssessProject",
            "StartProject",
            "PauseProject",
            "ResumeProject",
            // Every call that an action makes must be in this line, too.
            "TakeAction",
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
            "ListWriterSessions",
            "HandOver",
            "DecideSwitchover",
            "DecideObject",
            "DecideDdl",
            "RestoreConflict",
            "ReassignOrphans",
            "VerifyProject",
            "VerifyTables",
            "SkipVerification",
            "RetryTicket",
            "SkipTicket",
            "SilenceAlert",
            "CreateLabel",
            "CreateOcpDataSource",
            "ApplyGroup",
            "PauseGroup",
            "ResumeGroup",
            "RepairGroup",
            "DeleteGroup",
        ],
    ),
    (
        AllowedRoles::AdministratorsAndViewers,
        CallEffect::Reads,
        &["ListUsers", "ListAuditEntries", "ListAlertChannels"],
    ),
    (
        AllowedRoles::Administrators,
        CallEffect::Changes,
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
    (AllowedRoles::Root, CallEffect::Reads, &["ListTokens"]),
    // A node that joins gets the cluster's key, and a channel hears of every department.
    (
        AllowedRoles::Root,
        CallEffect::Changes,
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
pub(super) fn permission(method: &str) -> Option<(&'static str, AllowedRoles, CallEffect)> {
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
        for (_, _, methods) in TABLE.iter().filter(|line| line.1 != CallEffect::Changes) {
            for method in *methods {
                let verbs = [
                    "Get", "List", "Watch", "Wait", "Read", "Diagnose", "Validate", "Preview", "Test",
                    "Login", "Describe",
                ];
                assert!(verbs.iter().any(|verb| method.starts_with(verb)), "{method}");
            }
        }
    }
}
