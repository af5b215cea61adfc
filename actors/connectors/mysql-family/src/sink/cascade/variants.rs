//! Variant spellings: foreign key strings that equal their parent's only under the source's collation, such as
//! `Giessen` for `Gießen`.
//!
//! At the destination such a child row is an orphan, which is how it is found: among all rows at the key's first
//! action, and later among the rows written since. The source is then asked which parent it belongs to. An action holds
//! its tables exclusively, so no other apply worker writes them meanwhile.

use std::collections::{BTreeMap, BTreeSet};

use oms_core::{CascadeEdge, Failure, RowOp, codes};
use parking_lot::{Mutex, MutexGuard};

use super::{
    action::{KeyLiterals, ReferentialAction, SqlLiteral, condition},
    plan::column_of,
};
use crate::sink::{
    collision::{folded, ignores_case, is_no_pad},
    encoding::{
        comparison, literal,
        plan::{ColumnPlan, TablePlans},
    },
    session::{Session, impossible},
};

/// Most written keys, and most variants, that are kept of one foreign key. Beyond that the table is scanned again.
const CACHE_CAPACITY: usize = 16_384;
/// Keys of one query.
const KEYS_PER_QUERY: usize = 256;

/// The strings of a table whose variants are known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum VariantCoverage {
    #[default]
    None,
    /// Strings that are not all printable ASCII. That is enough for parents in printable ASCII, and costs nothing for
    /// tables that hold only such strings.
    NonAscii,
    All,
}

#[derive(Debug, Default)]
struct VariantCache {
    coverage: VariantCoverage,
    /// Keys written since the last action.
    written: BTreeSet<KeyLiterals>,
    /// By column and sort key.
    variants: BTreeMap<(usize, Vec<u8>), KeySpellings>,
}

#[derive(Debug, Default)]
struct KeySpellings {
    literals: BTreeSet<SqlLiteral>,
    /// An action has changed such rows. They are never evicted: a scan would not see rows that a rollback brings back.
    used: bool,
}

/// The variants in the columns of one foreign key.
#[derive(Debug)]
pub(super) struct KeyVariants {
    pub(super) edge: CascadeEdge,
    /// A child that matches a parent belongs to no other. If not, each of its strings counts as a variant.
    pub(super) has_one_parent: bool,
    cache: Mutex<VariantCache>,
}

impl KeyVariants {
    pub(super) fn new(edge: CascadeEdge, has_one_parent: bool) -> Self {
        Self {
            edge,
            has_one_parent,
            cache: Mutex::default(),
        }
    }

    fn cache(&self) -> MutexGuard<'_, VariantCache> {
        self.cache.lock()
    }

    /// Notes the key that a change of the child table writes.
    pub(super) fn note(&self, plans: &TablePlans, op: &RowOp) {
        let mut cache = self.cache();
        let Some(after) = &op.after else {
            return;
        };
        let columns = || self.edge.columns.iter().copied();
        if cache.coverage == VariantCoverage::None
            || columns().any(|column| after.get(column).is_null())
            || columns().all(|column| after.get(column).is_absent())
        {
            return;
        }

        let literal = |column| {
            let mut text = Vec::new();
            comparison::key_literal(
                &mut text,
                column_of(plans, op.table, column).ok()?,
                after.get(column),
            )
            .ok()?;
            Some(Some(text))
        };
        match columns().map(literal).collect::<Option<KeyLiterals>>() {
            Some(key) if cache.coverage == VariantCoverage::NonAscii && is_ascii(&key) => {}
            Some(key) if cache.written.len() < CACHE_CAPACITY => {
                cache.written.insert(key);
            }
            _ => cache.coverage = VariantCoverage::None,
        }
    }

    /// Notes an action on the child table. Only the key's own actions are known to write the spelling of a parent.
    pub(super) fn note_action(&self, action: &ReferentialAction) {
        let is_own = self.has_one_parent && action.columns == self.edge.columns;
        if !is_own
            && action
                .assigned()
                .any(|(column, _)| self.edge.columns.contains(column))
        {
            self.cache().coverage = VariantCoverage::None;
        }
    }

    /// Whether the keys of an action are known to find all children as they are.
    pub(super) fn are_ruled_out(&self, plans: &TablePlans, action: &ReferentialAction) -> bool {
        let cache = self.cache();
        cache.coverage >= self.needed_coverage(plans, action)
            && cache.written.is_empty()
            && cache.variants.is_empty()
    }

    fn needed_coverage(&self, plans: &TablePlans, action: &ReferentialAction) -> VariantCoverage {
        let is_alike = self
            .collated_columns(plans)
            .all(|(_, column, collation)| compares_ascii_alike(collation, column));
        if is_alike && action.keys.iter().all(is_ascii) {
            VariantCoverage::NonAscii
        } else {
            VariantCoverage::All
        }
    }

    /// The columns with another collation at the source: position in the key, plan, and that collation.
    fn collated_columns<'p>(
        &self,
        plans: &'p TablePlans,
    ) -> impl Iterator<Item = (usize, &'p ColumnPlan, &'p str)> {
        let table = self.edge.child;
        self.edge
            .columns
            .iter()
            .enumerate()
            .filter_map(move |(position, &column)| {
                Some((
                    position,
                    column_of(plans, table, column).ok()?,
                    plans.cascades.source_collation(table, column)?,
                ))
            })
    }

    /// Returns an action's keys in every spelling that children have. All statements before the action must have been sent.
    pub(super) async fn keys(
        &self,
        session: &mut Session,
        plans: &TablePlans,
        action: &ReferentialAction,
    ) -> Result<Vec<KeyLiterals>, Failure> {
        // The coverage is restored only at the end, so that after an error the table is scanned again.
        let (covered, written) = self.cache().take_coverage();
        let coverage = covered.max(self.needed_coverage(plans, action));

        // Search the whole table if the cache covers too little, and otherwise only the keys written since.
        let orphans = self.orphans(plans, action)?;
        let mut scopes = Vec::new();
        if covered < coverage {
            scopes.push(orphans);
        } else {
            for keys in written.chunks(KEYS_PER_QUERY) {
                let among = condition(plans, action.table, &action.columns, keys)?;
                scopes.push([orphans.as_slice(), b" AND ", &among].concat());
            }
        }

        let mut is_complete = true;
        let mut spelled: Vec<Vec<KeyLiterals>> = action.keys.iter().map(|key| vec![key.clone()]).collect();
        for (position, column, collation) in Vec::from_iter(self.collated_columns(plans)) {
            // The parents' sort keys need the source, so they are computed only once at_destination is a variant.
            let mut parents = Vec::new();
            if !self.cache().variants.is_empty() {
                parents = parent_sort_keys(session, action, position, collation).await?;
            }

            for scope in &scopes {
                for offset in (0..).step_by(CACHE_CAPACITY) {
                    let found: Vec<String> = session
                        .rows(strings_query(column, scope, coverage, offset))
                        .await?;
                    if found.is_empty() {
                        break;
                    }

                    if parents.is_empty() {
                        parents = parent_sort_keys(session, action, position, collation).await?;
                    }
                    let keys = sort_keys(session, collation, &found).await?;
                    is_complete &= self.cache().insert(position, found.iter().zip(keys), &parents);
                    if found.len() < CACHE_CAPACITY {
                        break;
                    }
                }
            }

            for (keys, sort_key) in spelled.iter_mut().zip(parents) {
                self.cache().add_spellings(keys, position, sort_key);
            }
        }

        if is_complete {
            self.cache().coverage = coverage;
        } else {
            self.cache().variants.retain(|_, spellings| spellings.used);
        }
        Ok(spelled.concat())
    }

    /// FROM and WHERE for the children that match neither a parent nor the action's keys.
    fn orphans(&self, plans: &TablePlans, action: &ReferentialAction) -> Result<Vec<u8>, Failure> {
        let edge = &self.edge;
        let matched = condition(plans, action.table, &action.columns, &action.keys)?;
        let mut sql = [
            b" FROM ",
            plans.get(edge.child)?.target.as_slice(),
            b" AS c WHERE NOT(",
            &matched,
            b")",
        ]
        .concat();

        let mut joined = Vec::new();
        let mut is_updated = Vec::new();
        for (&own, &referred) in edge.columns.iter().zip(&edge.parent_columns) {
            let child = [b"c.", column_of(plans, edge.child, own)?.name.as_slice()].concat();
            let parent = [b"p.", column_of(plans, edge.parent, referred)?.name.as_slice()].concat();
            sql.extend([b" AND ", child.as_slice(), b" IS NOT NULL"].concat());
            joined.push([parent.as_slice(), &child].join(&b'='));
            if let Some(collation) = plans.cascades.source_collation(edge.child, own) {
                joined.push([folded(&parent, collation), folded(&child, collation)].join(&b'='));
            }
            let new = action.assigned().find(|(column, _)| *column == own);
            is_updated.extend(new.map(|(_, new)| [parent.as_slice(), new].join(&b'=')));
        }

        // The parent has its new key already, which may be the spelling of a child.
        if !is_updated.is_empty() {
            joined.push([b"NOT(", is_updated.join(b" AND ".as_slice()).as_slice(), b")"].concat());
        }

        if self.has_one_parent {
            let parent = plans.get(edge.parent)?.target.as_slice();
            let joined = joined.join(b" AND ".as_slice());
            sql.extend(
                [
                    b" AND NOT EXISTS(SELECT 1 FROM ",
                    parent,
                    b" AS p WHERE ",
                    &joined,
                    b")",
                ]
                .concat(),
            );
        }
        Ok(sql)
    }
}

impl VariantCache {
    /// Takes the coverage and the written keys out, which leaves nothing covered.
    fn take_coverage(&mut self) -> (VariantCoverage, Vec<KeyLiterals>) {
        let coverage = std::mem::take(&mut self.coverage);
        let written = Vec::from_iter(std::mem::take(&mut self.written));
        (coverage, written)
    }

    /// Keeps strings with their sort keys, the `wanted` ones in any case. Returns whether at_destination was room for all.
    fn insert<'s>(
        &mut self,
        position: usize,
        found: impl Iterator<Item = (&'s String, Vec<u8>)>,
        wanted: &[Vec<u8>],
    ) -> bool {
        let mut is_complete = true;
        for (string, sort_key) in found {
            if self.variants.len() >= CACHE_CAPACITY && !wanted.contains(&sort_key) {
                is_complete = false;
                continue;
            }
            let mut text = Vec::new();
            literal::text(&mut text, string.as_bytes());
            self.variants
                .entry((position, sort_key))
                .or_default()
                .literals
                .insert(text);
        }
        is_complete
    }

    /// Adds copies of the keys with each variant of their column at `position`.
    fn add_spellings(&mut self, keys: &mut Vec<KeyLiterals>, position: usize, sort_key: Vec<u8>) {
        let Some(spellings) = self.variants.get_mut(&(position, sort_key)) else {
            return;
        };
        spellings.used = true;
        for mut key in keys.clone() {
            for spelling in &spellings.literals {
                if let Some(part) = key.get_mut(position) {
                    *part = Some(spelling.clone());
                }
                keys.push(key.clone());
            }
        }
    }
}

/// The query for a page of the different strings of a column.
fn strings_query(column: &ColumnPlan, scope: &[u8], coverage: VariantCoverage, offset: usize) -> Vec<u8> {
    let text = format!("CONVERT({} USING utf8mb4)", String::from_utf8_lossy(&column.name));
    let filter = match coverage {
        VariantCoverage::NonAscii => {
            format!(" AND (LENGTH({text})<>CHAR_LENGTH({text}) OR {text} REGEXP '[[:cntrl:]]')")
        }
        VariantCoverage::None | VariantCoverage::All => String::new(),
    };
    let page = format!("{filter} ORDER BY 1 LIMIT {CACHE_CAPACITY} OFFSET {offset}");
    [
        format!("SELECT DISTINCT CAST({text} AS BINARY)").as_bytes(),
        scope,
        page.as_bytes(),
    ]
    .concat()
}

/// The sort keys of the column at `position` in an action's keys. The destination turns its literals back into strings.
async fn parent_sort_keys(
    session: &mut Session,
    action: &ReferentialAction,
    position: usize,
    collation: &str,
) -> Result<Vec<Vec<u8>>, Failure> {
    let literals: Vec<&[u8]> = action
        .keys
        .iter()
        .filter_map(|key| key.get(position)?.as_deref())
        .collect();
    let mut rows: Vec<mysql_async::Row> = session
        .rows([b"SELECT ".to_vec(), literals.join(&b',')].concat())
        .await?;

    let strings: Option<Vec<String>> = (0..action.keys.len())
        .map(|n| rows.first_mut()?.take_opt(n)?.ok())
        .collect();
    let strings = strings.ok_or_else(|| impossible("a foreign key's string is shown as something else"))?;
    sort_keys(session, collation, &strings).await
}

async fn sort_keys(
    session: &mut Session,
    collation: &str,
    strings: &[String],
) -> Result<Vec<Vec<u8>>, Failure> {
    let Some(collator) = session.collator() else {
        let detail = format!("children may equal their parent only under the source's collation {collation}");
        return Err(Failure::new(codes::dst::CASCADE_NOT_REPRODUCIBLE, detail));
    };
    collator.sort_keys(collation, strings).await
}

/// Whether a key's literals hold printable ASCII only. Escapes and introducers may stand for anything.
fn is_ascii(key: &KeyLiterals) -> bool {
    let is_plain = |byte: &u8| (b' '..=b'~').contains(byte) && *byte != b'\\';
    key.iter()
        .flatten()
        .all(|text| !text.starts_with(b"_") && text.iter().all(is_plain))
}

/// Whether strings of printable ASCII that are equal under the source's collation match in this column. Some languages take two
/// letters for one, as Lithuanian does `i` and `y`.
fn compares_ascii_alike(collation: &str, column: &ColumnPlan) -> bool {
    const UNTAILORED_COLLATIONS: [&str; 12] = [
        "bin",
        "general",
        "unicode",
        "0900",
        "uca1400_a",
        "uca1400_nopad",
        "nopad",
        "swedish",
        "german",
        "chinese",
        "japanese",
        "korean",
    ];
    let (_, rules) = collation.split_once('_').unwrap_or_default();
    let at_destination = column.to.collation().unwrap_or_default();
    UNTAILORED_COLLATIONS.iter().any(|name| rules.starts_with(name))
        && (!ignores_case(collation) || ignores_case(at_destination))
        && (is_no_pad(collation) || !is_no_pad(at_destination))
}
