//! Detects replication cycles that are not evident from the addresses of data sources.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::{StreamExt as _, stream};
use oms_core::Failure;
use oms_meta::MetaState;
use oms_proto::meta::ProjectRecord;

use crate::MetadataStore;

/// How long a server may take to identify itself.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Servers that are asked at a time.
const CONCURRENCY: usize = 32;

/// Checks that none of the projects is part of a cycle, asking the servers that may be in one for their identities.
///
/// Returns the ids of the data sources that did not answer. They are compared by address alone: the dead server of one project
/// must not block another.
///
/// # Errors
/// `OMS-API-0016`.
pub async fn refuse_cycles(
    metadata: &dyn MetadataStore,
    state: &MetaState,
    projects: &[&ProjectRecord],
) -> Result<Vec<String>, Failure> {
    let candidates: BTreeSet<&str> = projects.iter().flat_map(|p| state.cycle_candidates(p)).collect();
    let mut questions = Vec::new();
    for id in candidates {
        let ask = async move { metadata.data_source(state, id)?.identity().await };
        questions.push(async move { (id, tokio::time::timeout(TIMEOUT, ask).await) });
    }
    let mut answers = stream::iter(questions).buffer_unordered(CONCURRENCY);
    let (mut identities, mut unanswered) = (BTreeMap::new(), Vec::new());
    while let Some((id, answer)) = answers.next().await {
        match answer {
            Ok(Ok(identity)) => identities.extend(identity.map(|identity| (id, identity))),
            Ok(Err(_)) | Err(_) => unanswered.push(id.to_owned()),
        }
    }
    match projects
        .iter()
        .find_map(|project| state.cycle(project, &identities))
    {
        Some((code, detail)) => Err(Failure::new(code, detail)),
        None => Ok(unanswered),
    }
}
