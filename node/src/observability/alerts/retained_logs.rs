//! Measures how much log the sources retain for failed and paused projects. A failed project may have no Store that
//! could report it.

use std::{collections::BTreeMap, time::Duration};

use futures::future::join_all;
use oms_connector::SourceOptions;
use oms_core::Failure;
use oms_meta::MetaState;
use oms_proto::{meta::ProjectRecord, v1::ProjectState};
use tokio::time::{Instant, timeout};

use crate::api::Backend;

/// The interval between queries to a source, and how long each may take.
const QUERY_INTERVAL: Duration = Duration::from_secs(30);
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);

/// The last answers of the sources, by project id.
#[derive(Default)]
pub(super) struct RetainedLogs {
    answers: BTreeMap<String, (Instant, Option<u64>)>,
}

impl RetainedLogs {
    /// The bytes that are kept for each failed or paused project; `None` if its source does not answer.
    pub(super) async fn measure(
        &mut self,
        backend: &Backend,
        state: &MetaState,
    ) -> BTreeMap<String, Option<u64>> {
        let mut stopped: BTreeMap<&str, &ProjectRecord> = BTreeMap::new();
        for record in state.projects() {
            if let Some(project) = &record.public
                && matches!(project.state(), ProjectState::Failed | ProjectState::Suspend)
            {
                stopped.insert(&project.id, record);
            }
        }
        self.answers
            .retain(|id, (at, _)| stopped.contains_key(id.as_str()) && at.elapsed() < QUERY_INTERVAL);
        let mut questions = Vec::new();
        for (id, record) in stopped {
            if !self.answers.contains_key(id) {
                questions.push(Box::pin(answer(backend, state, id, record)));
            }
        }
        for (id, bytes) in join_all(questions).await {
            self.answers.insert(id, (Instant::now(), bytes));
        }
        self.answers
            .iter()
            .map(|(id, (_, bytes))| (id.clone(), *bytes))
            .collect()
    }
}

async fn answer(
    backend: &Backend,
    state: &MetaState,
    id: &str,
    record: &ProjectRecord,
) -> (String, Option<u64>) {
    let answer = timeout(QUERY_TIMEOUT, retained_bytes(backend, state, id, record)).await;
    (id.to_owned(), answer.ok().and_then(Result::ok))
}

async fn retained_bytes(
    backend: &Backend,
    state: &MetaState,
    id: &str,
    record: &ProjectRecord,
) -> Result<u64, Failure> {
    let database = backend.data_source(state, &record.source_id)?;
    if !database.capabilities().needs_slot {
        return Ok(0);
    }
    let source = database.as_source()?.source(SourceOptions {
        project: id.parse().ok(),
        ..SourceOptions::default()
    })?;
    Ok(source.retained_bytes().await?.unwrap_or_default())
}
