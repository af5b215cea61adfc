//! Translates the transformation `ExtractNewRecordState`.

use oms_proto::v1::{DeleteHandling, FlattenOptions, KafkaOptions};

use super::{ConnectorSettings, TakeoverError};

/// Takes the transformation whose settings begin with `setting`.
pub(super) fn translate(
    settings: &mut ConnectorSettings,
    setting: &str,
    kafka: &mut KafkaOptions,
) -> Result<(), TakeoverError> {
    let own = |name: &str| format!("{setting}.{name}");
    let deletes = delete_handling(settings, setting)?;
    let (add_fields, fields_prefix) = added(settings, &own("add.fields"))?;
    let (add_headers, headers_prefix) = added(settings, &own("add.headers"))?;
    let replaces_nulls = settings.flag(&own("replace.null.with.default"))? != Some(false);
    for name in settings.names(&own("")) {
        if settings.take(&name)?.is_some() {
            settings.differs(
                &name,
                "it is not applied: rows keep their topic and all their fields",
            );
        }
    }
    let options = kafka.debezium.get_or_insert_default();
    // The transformation drops truncate events, and replaces NULL where it adds `__deleted`.
    options.send_truncates = false;
    if replaces_nulls
        && matches!(
            deletes,
            DeleteHandling::Rewrite | DeleteHandling::RewriteWithTombstone
        )
    {
        options.keep_nulls = false;
    }
    options.flatten = Some(FlattenOptions {
        enabled: true,
        deletes: deletes.into(),
        add_fields,
        fields_prefix,
        add_headers,
        headers_prefix,
    });
    Ok(())
}

/// A list of members, and its prefix as the spec writes it.
fn added(settings: &mut ConnectorSettings, name: &str) -> Result<(Vec<String>, String), TakeoverError> {
    let prefix_name = format!("{name}.prefix");
    let is_set = settings.names(&prefix_name).contains(&prefix_name);
    let prefix = match settings.take(&prefix_name)? {
        None if is_set => "none".to_owned(),
        Some(prefix) if prefix == "none" => {
            settings.differs(&prefix_name, "in a spec `none` means that names have no prefix");
            prefix
        }
        prefix => prefix.unwrap_or_default(),
    };
    let list = settings.take(name)?.unwrap_or_default();
    let members = list.split(',').map(str::trim).filter(|member| !member.is_empty());
    Ok((members.map(str::to_owned).collect(), prefix))
}

fn delete_handling(settings: &mut ConnectorSettings, setting: &str) -> Result<DeleteHandling, TakeoverError> {
    use DeleteHandling as D;
    let modes = [
        ("tombstone", D::Tombstone),
        ("drop", D::Drop),
        ("rewrite", D::Rewrite),
        ("rewrite-with-tombstone", D::RewriteWithTombstone),
        ("delete-to-tombstone", D::DeleteToTombstone),
    ];
    let mode = settings.choice(&format!("{setting}.delete.tombstone.handling.mode"), &modes)?;
    let older_modes = [("drop", D::Drop), ("rewrite", D::Rewrite), ("none", D::Tombstone)];
    let older = settings.choice(&format!("{setting}.delete.handling.mode"), &older_modes)?;
    let drops_tombstones = settings.flag(&format!("{setting}.drop.tombstones"))?;
    if mode.is_some() || older.is_none() && drops_tombstones.is_none() {
        return Ok(mode.unwrap_or(D::Unspecified));
    }
    settings.differs(
        setting,
        "`delete.handling.mode` and `drop.tombstones` are applied as older releases of Debezium do. Debezium 3.5 ignores them; if that runs, remove `kafka.debezium.flatten.deletes` from the spec",
    );
    Ok(match (older.unwrap_or(D::Drop), drops_tombstones) {
        (D::Rewrite, Some(false)) => D::RewriteWithTombstone,
        (_, Some(false)) => D::DeleteToTombstone,
        (older, _) => older,
    })
}
