//! Generates the GRANT statements that a database account needs.

use oms_connector::{AccountRole, GrantRequest};
use oms_core::{Failure, codes};
use oms_proto::v1::{GetGrantsRequest, GetGrantsResponse, Side, Steps};

use crate::CONNECTORS;

pub(super) fn statements(r: GetGrantsRequest) -> Result<GetGrantsResponse, Failure> {
    let invalid = |message: &str| Err(Failure::new(codes::api::INVALID_ARGUMENT, message));
    let role = match r.side() {
        Side::Source => AccountRole::Source,
        Side::Destination => AccountRole::Destination,
        Side::Both => AccountRole::Site,
        Side::Unspecified => return invalid("side is neither source, destination nor both"),
    };
    if r.account.is_empty() || r.databases.is_empty() {
        return invalid("name the account and at least one database");
    }
    let kind = r.kind();
    let request = GrantRequest {
        role,
        account: r.account,
        databases: r.databases,
        steps: r.steps.unwrap_or(Steps {
            schema: true,
            full: true,
            incremental: true,
            verification: true,
        }),
        replicates_ddl: r.replicates_ddl,
        switches_over: r.switches_over && role != AccountRole::Site,
        sets_read_only: false,
        moves_accounts: false,
    };
    CONNECTORS
        .grants(kind, &request)
        .map(|statements| GetGrantsResponse { statements })
}
