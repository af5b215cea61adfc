//! The loop-prevention precheck: writes a marker of the project's replication topology and expects to read it back from
//! the log. The design is in `node/docs/design/reverse-and-loops.md`.

use std::{sync::Arc, time::Duration};

use oms_connector::{DestinationDatabase as _, SinkSettings, SourceDatabase as _, SourceOptions};
use oms_core::{
    ClaimToken, Failure, LoopFilter, LoopPrevention, PrecheckItem, PrecheckKey, PrecheckSide, PrecheckStatus,
    RecordFlags, SinkOptions, TableMap, TableName, codes, listed,
};
use oms_plan::server_id;
use tokio::time::timeout;

use crate::database::MysqlFamilyDatabase;

const KEY: PrecheckKey = PrecheckKey::LoopTest;
/// How long the log may give no record. Writing the marker has no limit, because slow statements say nothing about the log.
const RECORD_TIMEOUT: Duration = Duration::from_secs(60);

/// Writes a marker at one end under a name of the component's family, and looks for it in the log with the code that incremental
/// synchronization uses. Nothing of it stays but what the log keeps.
///
/// `tables` are those of this end that both directions replicate. Idempotent: a later run under the same or a higher epoch begins again.
pub(crate) async fn item(
    writer: ClaimToken,
    end: &MysqlFamilyDatabase,
    side: PrecheckSide,
    tables: &[TableName],
) -> PrecheckItem {
    let item = |status, code, message: String, action: &str| PrecheckItem {
        key: KEY,
        side,
        status,
        skippable: false,
        code,
        message,
        action: action.to_owned(),
        read_only: false,
    };
    if end.capabilities().loop_prevention == LoopPrevention::Journal {
        let detail =
            "this end is read by comparing rows, from an SCN after everything that the other direction wrote";
        return item(PrecheckStatus::Passed, None, detail.to_owned(), "");
    }
    let name = side.name();
    let number = server_id(&format!("{}.{name}", writer.component));
    let looked = async {
        let plain = plain_tables(end, tables).await?;
        if !plain.is_empty() {
            return Ok(MarkerOutcome::Unmarked(plain));
        }
        read_marker_back(writer, end, number).await
    };
    match looked.await {
        Ok(MarkerOutcome::Mark) => {
            let detail = "what this link writes here is told from what applications write";
            item(PrecheckStatus::Passed, None, detail.to_owned(), "")
        }
        Ok(MarkerOutcome::Nothing) => item(
            PrecheckStatus::Failed,
            Some(codes::src::LOG_FORMAT),
            "the log does not show the rows of `omsnode_meta` that mark what this link writes here, so that changes would be replicated in a loop"
                .to_owned(),
            "Let the server log the database omsnode_meta: it must not be left out by binlog_ignore_db, binlog_do_db or, at a \
             replica, by replicate-ignore-db.",
        ),
        Ok(MarkerOutcome::Unmarked(tables)) => unmarked_tables_item(side, &tables),
        Err(failure) => item(
            PrecheckStatus::Failed,
            Some(failure.code()),
            failure.text(),
            failure.code().action(),
        ),
    }
}

fn unmarked_tables_item(side: PrecheckSide, tables: &[String]) -> PrecheckItem {
    PrecheckItem {
        key: KEY,
        side,
        status: PrecheckStatus::Failed,
        skippable: false,
        code: Some(codes::schema::ENGINE_NOT_SUPPORTED),
        message: format!(
            "changes of tables without transactions carry no loop-prevention marker: {}",
            listed(tables)
        ),
        action: "Convert them to InnoDB or remove them from the project. Reverse replication after a switchover needs neither."
            .to_owned(), read_only: false }
}

/// The result of reading the marker back from the log.
enum MarkerOutcome {
    Mark,
    /// The log advanced after the marker and did not show it, or did not advance at all.
    Nothing,
    /// Tables whose changes are logged outside of transactions.
    Unmarked(Vec<String>),
}

/// The tables that are not InnoDB.
async fn plain_tables(end: &MysqlFamilyDatabase, tables: &[TableName]) -> Result<Vec<String>, Failure> {
    if tables.is_empty() {
        return Ok(Vec::new());
    }
    let loaded = end.source(SourceOptions::default())?.load_tables(tables).await?;
    let plain = loaded.iter().filter(|t| !t.engine.eq_ignore_ascii_case("InnoDB"));
    Ok(plain.map(|t| format!("{} ({})", t.name, t.engine)).collect())
}

async fn read_marker_back(
    writer: ClaimToken,
    end: &MysqlFamilyDatabase,
    number: u32,
) -> Result<MarkerOutcome, Failure> {
    let component = writer.component.clone();
    let filter = LoopFilter::of(component.project());
    let source = end.source(SourceOptions {
        reader_id: number,
        partial_rows: true,
        loop_filter: Some(filter.clone()),
        ..SourceOptions::default()
    })?;
    let sink = end.sink(SinkSettings::default());
    let from = source.start_position().await?;
    let options = SinkOptions {
        tables: Arc::default(),
        lanes: 1,
    };
    sink.claim(writer, options).await?;
    let until = source.current_position().await?;
    let mut capture = source.open_capture(&from).await?;
    let mut decoder = source.decoder(Arc::new(TableMap::default()), &from)?;
    let mut events = Vec::new();
    let seen = loop {
        let Ok(record) = timeout(RECORD_TIMEOUT, capture.next()).await else {
            break MarkerOutcome::Nothing;
        };
        let record = record?;

        if !record.flags.has(RecordFlags::CONTEXT) {
            decoder.decode(&record, &mut events)?;
            events.clear();
        }
        if filter.markers() > 0 {
            break MarkerOutcome::Mark;
        }
        if record.position.is_some_and(|p| p >= until) {
            break MarkerOutcome::Nothing;
        }
    };
    drop(capture);
    sink.forget(&component).await?;
    Ok(seen)
}
