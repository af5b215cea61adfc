//! The prechecks that only the tables of column families need at a destination.

use mysql_async::Row;
use oms_core::{PrecheckItem, PrecheckKey, PrecheckSide, PrecheckStatus, TableName, listed};
use oms_mysql_family::connection::{Endpoint, Side, connect};

const SIDE: PrecheckSide = PrecheckSide::Destination;
/// The longest name of a database or table, in characters.
const MAX_NAME_CHARS: usize = 64;

/// Fails for destination names that are too long, as `namespace:table$family` easily is.
pub(crate) fn long_names(tables: &[(TableName, TableName)]) -> Option<PrecheckItem> {
    let is_long = |name: &str| name.chars().count() > MAX_NAME_CHARS;
    let long = tables
        .iter()
        .filter(|(_, to)| is_long(&to.database) || is_long(&to.table));
    let long: Vec<String> = long.map(|(_, to)| to.to_string()).collect();
    let message = format!(
        "names are longer than {MAX_NAME_CHARS} characters: {}",
        listed(&long)
    );
    (!long.is_empty()).then(|| PrecheckItem {
        status: PrecheckStatus::Failed,
        action:
            "Give them shorter names with `rename_to` in the spec. OBKV's clients must then use those names."
                .to_owned(),
        ..PrecheckItem::passed(PrecheckKey::RdbTableExist, SIDE, message)
    })
}

/// Warns if the destination has OBKV and does not delete expired cells.
pub(crate) async fn expiry(endpoint: &Endpoint) -> Option<PrecheckItem> {
    // Other items report a server that does not answer. One without OBKV lacks the statement or the parameter.
    let mut conn = connect(endpoint, Side::Destination).await.ok()?;
    let row: Row = conn
        .query_first("SHOW PARAMETERS LIKE 'enable_kv_ttl'")
        .await
        .ok()??;
    let at = row
        .columns_ref()
        .iter()
        .position(|c| c.name_str().eq_ignore_ascii_case("value"))?;
    expiry_with(&row.get_opt::<String, _>(at)?.ok()?)
}

fn expiry_with(enable_kv_ttl: &str) -> Option<PrecheckItem> {
    let message = "families have a TTL, but OBKV deletes no expired cells while enable_kv_ttl is off";
    enable_kv_ttl.eq_ignore_ascii_case("false").then(|| PrecheckItem {
        status: PrecheckStatus::Warning,
        action: "ALTER SYSTEM SET enable_kv_ttl = true".to_owned(),
        ..PrecheckItem::passed(PrecheckKey::HbaseFamilyOptions, SIDE, message)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_above_64_characters_fails_unless_it_is_renamed() {
        let name = |length: usize| TableName::new("shop", format!("shop:{}$f", "é".repeat(length - 7)));
        assert!(long_names(&[(name(64), name(64)), (name(65), name(10))]).is_none());
        let item = long_names(&[(name(65), name(65))]).unwrap();
        assert!(item.status == PrecheckStatus::Failed && item.message.contains(&name(65).to_string()));
    }

    #[test]
    fn expiry_that_is_off_is_a_warning() {
        assert!(expiry_with("False").is_some_and(|item| item.status == PrecheckStatus::Warning));
        assert!(expiry_with("True").is_none());
    }
}
