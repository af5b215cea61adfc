//! Prechecks for the parts of a table's schema that are deferred until a switchover, which a site that joins a group would never get.

use oms_connector::DataSource;
use oms_core::{Failure, PrecheckKey, listed};
use oms_plan::{label, skips_precheck, spec_of};
use oms_proto::{
    meta::ProjectRecord,
    v1::{ObjectState, PrecheckItem, PrecheckStatus, Side},
};

const KEY: PrecheckKey = PrecheckKey::DbSchemaConversion;

/// The item of a link that copies to a joining site; `None` if the site gets all parts.
pub(super) async fn item(
    copy: &ProjectRecord,
    source: &DataSource,
    destination: &DataSource,
) -> Result<Option<PrecheckItem>, Failure> {
    let (spec, route) = (spec_of(copy), source.route_to(destination)?);
    let mut objects = route.plan_schema(&spec, &copy.selection).await?.objects;
    // The source's own triggers are listed as skipped. The link copies them.
    objects
        .retain(|o| o.at_switchover && !matches!(o.state(), ObjectState::Skipped | ObjectState::Completed));
    if objects.is_empty() {
        return Ok(None);
    }
    let status = match skips_precheck(&spec, KEY) {
        true => PrecheckStatus::Skipped,
        false => PrecheckStatus::Failed,
    };
    let names: Vec<String> = objects.iter().map(label).collect();
    Ok(Some(PrecheckItem { unchecked: false, read_only: false,
        key: KEY.to_string(),
        side: Side::Both as i32,
        status: status as i32,
        skippable: true,
        message: format!(
            "the joining site would lack the generated values, indexes or checks that depend on the session's time zone: {}",
            listed(&names)
        ),
        action: "Base them on DATETIME instead of TIMESTAMP columns, or leave their tables out of `databases`. If you skip this \
                 item, such a column is an ordinary one there, which applications must fill."
            .to_owned(),
    }))
}
