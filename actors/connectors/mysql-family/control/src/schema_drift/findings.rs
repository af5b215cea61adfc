//! Collects the items of a schema comparison, within what a switchover can record.

use std::collections::{BTreeMap, BTreeSet};

use oms_connector::DriftReport;
use oms_core::{Failure, TableName};
use oms_plan::{ItemKind, ItemName, SwitchoverScope, items};
use oms_proto::v1::{SchemaBaseline, SwitchoverItem, SwitchoverState};

/// Open items of one kind. More become one item.
const OPEN_OF_KIND: usize = 300;
/// Items that need nobody. A view without one is left alone when switching back.
const MAX_CLOSED_ITEMS: usize = 2_000;
/// Characters of an item's error.
const MAX_ERROR_CHARS: usize = 400;

/// The name of an item about a view or table, or a part of it.
pub(super) fn item_name(kind: ItemKind, object: &TableName, part: &str) -> String {
    let dot = if part.is_empty() { "" } else { "." };
    let name = format!("{}{dot}{part}", object.table);
    kind.item_in(&object.database, &name).to_string()
}

#[derive(Default)]
pub(super) struct DriftFindings {
    pub(super) changes: Vec<String>,
    pub(super) keys_changed: bool,
    items: BTreeMap<String, SwitchoverItem>,
    /// The items that the user has completed in this switchover.
    accepted: BTreeSet<String>,
    /// The items that an earlier comparison of this switchover left open.
    were_open: Vec<String>,
}

impl DriftFindings {
    pub(super) fn new(scope: &SwitchoverScope) -> Self {
        let mut found = Self::default();
        // A dry run finds a cancelled one.
        let under_way = scope
            .switchover()
            .filter(|s| s.state() == SwitchoverState::Running);
        for item in under_way
            .iter()
            .flat_map(|s| &s.items)
            .filter(|i| i.schema_difference)
        {
            if item.completed_at_ms == 0 {
                found.were_open.push(item.name.clone());
            } else if !item.automatic {
                found.accepted.insert(item.name.clone());
            }
        }
        found
    }

    pub(super) fn is_accepted(&self, name: &str) -> bool {
        self.accepted.contains(name)
    }

    /// A loss of behaviour, with the statements that would remove it.
    pub(super) fn open(&mut self, name: String, why: &str, statements: &[String]) {
        let what = "the destination differs from the source; correct that there, or accept it".to_owned();
        let item = items::left(
            name.clone(),
            what,
            statements,
            why.chars().take(MAX_ERROR_CHARS).collect(),
        );
        self.items.insert(name, item);
    }

    /// Records an item that has its own texts.
    pub(super) fn add(&mut self, item: SwitchoverItem) {
        self.items.insert(item.name.clone(), item);
    }

    /// Records an item that was applied or needs no action.
    pub(super) fn record_resolved(&mut self, name: String, what: &str, baseline: Option<SchemaBaseline>) {
        let item = SwitchoverItem {
            baseline,
            ..items::done(name.clone(), what.chars().take(MAX_ERROR_CHARS).collect())
        };
        self.items.entry(name).or_insert(item);
    }

    /// The report of a comparison that has `ended` so.
    pub(super) fn report(mut self, ended: Result<(), Failure>) -> Result<DriftReport, Failure> {
        let is_whole = ended.is_ok();
        match ended {
            Err(failure) if failure.is_transient() => return Err(failure),
            Err(failure) => {
                let why = format!("views, keys, checks and defaults could not be compared: {failure}");
                self.open("schema".to_owned(), &why, &[]);
            }
            Ok(()) => {}
        }
        let (mut closed, mut by_kind) = (Vec::new(), BTreeMap::<String, Vec<SwitchoverItem>>::new());
        for (name, item) in self.items {
            let kind = ItemName::parse(&name).kind;
            match item.automatic {
                true => closed.push(item),
                false => by_kind.entry(kind.to_string()).or_default().push(item),
            }
        }
        let mut all: Vec<SwitchoverItem> = Vec::new();
        for (kind, mut open) in by_kind {
            let more = open.split_off(open.len().min(OPEN_OF_KIND));
            all.append(&mut open);
            if let Some(first) = more.first() {
                let what =
                    "`omsnode project objects` lists all conversions; accept these together".to_owned();
                let why = format!("{} more of this kind, from {} on", more.len(), first.name);
                all.push(items::left(
                    ItemKind::named(&kind).remainder().to_string(),
                    what,
                    &[],
                    why,
                ));
            }
        }
        closed.truncate(MAX_CLOSED_ITEMS);
        all.append(&mut closed);
        let reported: BTreeSet<String> = all.iter().map(|item| item.name.clone()).collect();
        let gone = self
            .were_open
            .into_iter()
            .filter(|name| is_whole && !reported.contains(name));
        all.extend(gone.map(|name| items::done(name, "both ends agree by now".to_owned())));
        for item in &mut all {
            item.schema_difference = true;
        }
        Ok(DriftReport {
            changes: self.changes,
            items: all,
            keys_changed: self.keys_changed,
        })
    }
}

#[cfg(test)]
mod tests {
    use oms_core::codes;

    use super::*;

    fn earlier() -> DriftFindings {
        DriftFindings {
            were_open: vec!["check/d.t.c".to_owned()],
            ..DriftFindings::default()
        }
    }

    #[test]
    fn many_losses_are_bounded_and_none_is_hidden() {
        let mut found = earlier();
        for n in 0..OPEN_OF_KIND + 5 {
            found.open(format!("default/d.t.c{n}"), "lost", &[]);
        }
        let items = found.report(Ok(())).unwrap().items;
        let [.., more, gone] = &items[..] else {
            panic!("{items:?}")
        };
        assert_eq!(
            (items.len(), more.name.as_str()),
            (OPEN_OF_KIND + 2, "default/more")
        );
        assert!(more.needs_user() && more.error.starts_with("5 "), "{more:?}");
        assert!(gone.automatic && gone.name == "check/d.t.c", "{gone:?}");
    }

    #[test]
    fn a_comparison_that_fails_closes_nothing() {
        let failure = Failure::new(codes::dst::PRIVILEGE_MISSING, "denied");
        let items = earlier().report(Err(failure)).unwrap().items;
        assert!(
            matches!(&items[..], [one] if one.name == "schema" && one.needs_user()),
            "{items:?}"
        );
    }
}
