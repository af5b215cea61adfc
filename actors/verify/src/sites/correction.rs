//! Turns a correction into the row that it writes. No I/O.

use oms_converge::{Correction, CorrectionCause, SiteId};
use oms_core::{ConflictCause, Failure, Row};

use super::{foreign_keys::ForeignKey, table::SharedTable};
use crate::VerifyError;

/// The effect of a correction on a site's row.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum CorrectedRow {
    /// It becomes this row, which has the columns of that site.
    Written(SiteId, Row),
    Deleted,
    /// It is no orphan any more.
    HasParents,
}

/// `rows`: the key's rows by site. `broken`: the foreign keys through which the site's row has no parent now.
pub(super) fn corrected_row(
    table: &SharedTable,
    site: SiteId,
    correction: &Correction,
    rows: &[Option<Row>],
    broken: &[&ForeignKey],
) -> Result<CorrectedRow, Failure> {
    let row_at = |site: SiteId| {
        let row = rows.get(site).map(Option::as_ref);
        row.ok_or(VerifyError::Internal("a correction names an unknown site"))
    };
    let Some(from) = correction.content_from else {
        let Some(row) = row_at(site)?.filter(|_| !broken.is_empty()) else {
            return Ok(CorrectedRow::HasParents);
        };
        // SET NULL goes first, because the other parents may have been missing for long. If not, the row is an orphan again.
        // A row without a key is deleted: with NULL it is another row, which a scan brings from the site where the action ran.
        let keys = broken.iter().filter(|key| key.sets_null && !table.is_keyless());
        let nulled: Vec<usize> = keys.flat_map(|key| key.columns.clone()).collect();
        return Ok(match nulled.is_empty() {
            true => CorrectedRow::Deleted,
            false => CorrectedRow::Written(site, table.with_nulls(site, row, &nulled)?),
        });
    };
    let Some(content) = row_at(from)? else {
        return Ok(CorrectedRow::Deleted);
    };
    if !table.has_counters() {
        return Ok(CorrectedRow::Written(from, content.clone()));
    }
    let counted = row_at(correction.counters_from)?;
    let counted = counted.ok_or(VerifyError::Internal("counters from a site that lacks the row"))?;
    let row = table.with_counters((from, content), (correction.counters_from, counted))?;
    Ok(CorrectedRow::Written(from, row))
}

pub(super) fn recorded_cause(cause: CorrectionCause) -> ConflictCause {
    match cause {
        CorrectionCause::Conflict => ConflictCause::Row,
        CorrectionCause::UniqueKey => ConflictCause::UniqueKey,
        CorrectionCause::Orphan => ConflictCause::Orphan,
        CorrectionCause::Divergence => ConflictCause::Divergence,
    }
}
