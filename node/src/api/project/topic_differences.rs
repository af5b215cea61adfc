//! Streams the differences that a verification found between tables and their topics.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use oms_core::{Failure, TableName, TableNameMapping};
use oms_proto::v1::{ColumnValue, Difference, ListDifferencesRequest};
use oms_publish::topic_key;
use oms_verify::RunResults;

use super::{Streaming, results::kind_of};
use crate::api::status;

const NO_STATEMENT: &str = "-- no statement: a topic is corrected by `omsnode project repair`";

/// The keys of the rows that differ. A topic cannot be read by key, so there are no other values.
pub(super) fn list(
    runs: super::results::RecordedRuns,
    tables: Vec<TableNameMapping>,
    request: ListDifferencesRequest,
) -> Streaming<Difference> {
    let limit = match request.limit {
        0 => usize::MAX,
        limit => usize::try_from(limit).unwrap_or(usize::MAX),
    };
    let correction = if request.with_correction { NO_STATEMENT } else { "" };
    stream::iter(tables)
        .then(move |table| {
            of_table(
                runs.of_table(&table.source).cloned(),
                table.source,
                limit,
                correction,
            )
        })
        .map_ok(|found| stream::iter(found).map(Ok::<Difference, Failure>))
        .try_flatten()
        .map_err(status)
        .take(limit)
        .boxed()
}

/// At most `verify.max_differences` are recorded for a table.
async fn of_table(
    run: Option<RunResults>,
    table: TableName,
    limit: usize,
    correction: &'static str,
) -> Result<Vec<Difference>, Failure> {
    let mut all = Vec::new();
    let Some(run) = run else {
        return Ok(all);
    };
    let mut reader = run.differences(&table).await?;
    for found in reader.take(limit).await? {
        let key = topic_key(&found.key).into_iter();
        all.push(Difference {
            database: table.database.clone(),
            table: table.table.clone(),
            kind: kind_of(found.kind) as i32,
            key: key.map(|(column, value)| ColumnValue { column, value }).collect(),
            correction: correction.to_owned(),
            source_count: found.source_count,
            destination_count: found.destination_count,
            ..Default::default()
        });
    }
    Ok(all)
}
