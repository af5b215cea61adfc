//! The item `DB_AUTO_INCREMENT`: no two sites generate the same key.

use oms_connector::{AutoIncrement, DataSource};
use oms_core::{PrecheckItem, PrecheckKey, PrecheckSide, PrecheckStatus, TableName, listed};
use oms_plan::table_name;
use oms_proto::{
    meta::SelectedObject,
    v1::{self, ProjectSpec},
};

use super::items::api_item;

const KEY: PrecheckKey = PrecheckKey::DbAutoIncrement;
/// The least increment that is advised, so that sites can join later.
const ADVISED_INCREMENT: u32 = 10;

fn gcd(a: u32, b: u32) -> u32 {
    if b == 0 { a } else { gcd(b, a % b) }
}

/// Whether two servers can generate the same value. Servers ignore an offset above the increment, or do not define its values.
fn collide(a: &AutoIncrement, b: &AutoIncrement) -> bool {
    let step = gcd(a.increment, b.increment).max(1);
    a.offset > a.increment || b.offset > b.increment || a.offset % step == b.offset % step
}

/// Whether any two of these sites can generate the same value, if a table has such a column.
pub(crate) fn any_collide(sites: &[(String, AutoIncrement)]) -> bool {
    let mut sites = sites.iter().map(|(_, site)| site);
    while let Some(site) = sites.next() {
        if sites.clone().any(|other| collide(site, other)) {
            return true;
        }
    }
    false
}

/// Settings as (increment, offset) under which no sites collide. Sites keep theirs where the first one's increment leaves room.
fn advised(sites: &[(String, AutoIncrement)]) -> Vec<(u32, u32)> {
    let count = u32::try_from(sites.len()).unwrap_or(u32::MAX);
    let increment = match sites.first() {
        Some((_, first)) if first.increment >= count => first.increment,
        _ => count.max(ADVISED_INCREMENT),
    };
    let mut kept: Vec<Option<u32>> = Vec::new();
    for (_, site) in sites {
        let fits = site.increment == increment && (1..=increment).contains(&site.offset);
        kept.push(Some(site.offset).filter(|offset| fits && !kept.contains(&Some(*offset))));
    }
    let mut free = (1..=increment).filter(|offset| !kept.contains(&Some(*offset)));
    let settings = |own: &Option<u32>| (increment, own.or_else(|| free.next()).unwrap_or(increment));
    kept.iter().map(settings).collect()
}

/// The item for these sites by name, which fails if they collide. `None` if no table generates keys.
pub(crate) fn item(sites: &[(String, AutoIncrement)]) -> Option<PrecheckItem> {
    let (_, generating) = sites.iter().find(|(_, site)| !site.tables.is_empty())?;
    let mut colliding = Vec::new();
    for (at, (name, site)) in sites.iter().enumerate() {
        let mut others = sites.iter().enumerate().filter(|(other, _)| *other != at);
        if others.any(|(_, (_, other))| collide(site, other)) {
            colliding.push(format!(
                "site {name} (auto_increment_increment={}, auto_increment_offset={})",
                site.increment, site.offset
            ));
        }
    }
    let passed = PrecheckItem::passed(KEY, PrecheckSide::Both, "each site generates keys of its own");
    if colliding.is_empty() {
        return Some(passed);
    }
    let tables: Vec<String> = generating.tables.iter().map(ToString::to_string).collect();
    let mut action = String::new();
    for ((name, site), (increment, offset)) in sites.iter().zip(advised(sites)) {
        if (site.increment, site.offset) != (increment, offset) {
            action.push_str(&format!(
                "At {name}: SET GLOBAL auto_increment_increment = {increment}, GLOBAL auto_increment_offset = {offset}; "
            ));
        }
    }
    action.push_str("Put the same into each server's configuration, and let applications connect again.");
    Some(PrecheckItem {
        status: PrecheckStatus::Failed,
        skippable: true,
        message: format!(
            "{} can generate the same AUTO_INCREMENT value, so that two new rows count as one, in: {}",
            colliding.join(" and "),
            listed(&tables)
        ),
        action,
        ..passed
    })
}

/// The item of the reverse project of a bidirectional project. `specs` are those of both directions; either may skip it.
pub async fn two_way_auto_increment(
    source: &DataSource,
    destination: &DataSource,
    selection: &[SelectedObject],
    specs: [&ProjectSpec; 2],
) -> Option<v1::PrecheckItem> {
    let mut sites = Vec::new();
    for (end, is_source) in [(destination, false), (source, true)] {
        let site = end.as_destination().ok()?.site()?;
        match site.auto_increment(&tables_at(selection, is_source)).await {
            Ok(settings) => sites.push((end.record.name.clone(), settings)),
            Err(failure) => {
                let unknown = PrecheckItem::unchecked(KEY, PrecheckSide::Both, &failure, "");
                return Some(api_item(&unknown, &[]));
            }
        }
    }

    let options = specs.into_iter().flat_map(|spec| &spec.precheck);
    let skipped: Vec<String> = options.flat_map(|options| options.skip.clone()).collect();
    Some(api_item(&item(&sites)?, &skipped))
}

/// The selected tables by their names at the source, or at the destination.
pub(crate) fn tables_at(selection: &[SelectedObject], is_source: bool) -> Vec<TableName> {
    let tables = selection.iter().filter(|object| !object.view && !object.gone);
    let names = tables.filter_map(|object| match is_source {
        true => object.source.as_ref(),
        false => object.destination.as_ref(),
    });
    names.map(table_name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sites(settings: &[(u32, u32)]) -> Vec<(String, AutoIncrement)> {
        let site = |(name, &(increment, offset)): (char, &(u32, u32))| {
            let settings = AutoIncrement {
                increment,
                offset,
                tables: vec![TableName::new("shop", "orders")],
            };
            (name.to_string(), settings)
        };
        ('a'..='z').zip(settings).map(site).collect()
    }

    fn passes(settings: &[(u32, u32)]) -> bool {
        item(&sites(settings)).unwrap().status == PrecheckStatus::Passed
    }

    #[test]
    fn sites_collide_if_their_sequences_meet_and_the_advice_separates_them() {
        let all: Vec<(u32, u32)> = (1..=6).flat_map(|i| (1..=i).map(move |o| (i, o))).collect();
        for &a in &all {
            for &b in &all {
                let meet = (0..40).any(|m| (0..40).any(|n| a.1 + m * a.0 == b.1 + n * b.0));
                assert_eq!(passes(&[a, b]), !meet, "{a:?} {b:?}");
                assert_eq!(any_collide(&sites(&[a, b])), meet, "{a:?} {b:?}");
                assert!(passes(&advised(&sites(&[a, b, (1, 1)]))), "{a:?} {b:?}");
            }
        }
        assert!(!passes(&[(2, 1), (2, 4)]));
    }

    #[test]
    fn only_the_joining_site_is_told_to_change() {
        let found = item(&sites(&[(10, 1), (10, 2), (1, 1)])).unwrap();
        let fix = "At c: SET GLOBAL auto_increment_increment = 10, GLOBAL auto_increment_offset = 3; Put";
        assert!(found.action.starts_with(fix), "{}", found.action);
        assert!(found.message.contains("`shop`.`orders`"), "{}", found.message);
        let mut plain = sites(&[(1, 1), (1, 1)]);
        for (_, site) in &mut plain {
            site.tables.clear();
        }
        assert_eq!(item(&plain), None);
    }
}
