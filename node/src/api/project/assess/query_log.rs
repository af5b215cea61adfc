//! Reads the slow or general log that comes with the request for an assessment.

use oms_core::{Failure, codes};
use oms_proto::v1::{ApplicationStatement, AssessProjectRequest};
use oms_sql::LoggedStatements;

/// The limit leaves room in a message for the spec. The console has the same limit.
const MAX_BYTES: usize = 48 << 20;

/// Replaces the request's log by its statements.
pub(super) async fn read_into(request: &mut AssessProjectRequest) -> Result<(), Failure> {
    let invalid =
        |message: String| Failure::new(codes::api::INVALID_ARGUMENT, format!("query_log: {message}"));
    let log = std::mem::take(&mut request.query_log);
    if log.is_empty() {
        return Ok(());
    }
    if log.len() > MAX_BYTES {
        return Err(invalid(format!(
            "it has more than {} MiB; give a part of it, or use `omsnode assess --log`, which reads any size",
            MAX_BYTES >> 20
        )));
    }
    let reading = tokio::task::spawn_blocking(move || {
        let mut logged = LoggedStatements::default();
        logged.read(log.as_slice()).map(|_| logged.finish())
    });
    let read = reading.await.map_err(|error| invalid(error.to_string()))?;
    let (statements, omitted) = read.map_err(|error| invalid(error.to_string()))?;
    if statements.is_empty() {
        let message = "no statement was found; give an uncompressed slow or general log of MySQL or MariaDB";
        return Err(invalid(message.to_owned()));
    }
    let statements = statements.into_iter().map(|logged| ApplicationStatement {
        database: logged.database,
        text: logged.text,
        executions: logged.executions,
    });
    request.statements.extend(statements);
    request.omitted_executions = request.omitted_executions.saturating_add(omitted);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_log_becomes_statements_unless_it_is_too_large_or_has_none() {
        let with = |query_log: Vec<u8>| AssessProjectRequest {
            query_log,
            ..AssessProjectRequest::default()
        };
        let log = b"\t\t 9 Query\tselect 1\n\t\t 9 Query\tselect 2\n".to_vec();
        let mut request = with(log.clone());
        read_into(&mut request).await.unwrap();
        assert!(request.query_log.is_empty());
        assert_eq!(
            (request.statements.len(), request.statements[0].executions),
            (1, 2)
        );
        let mut large = log;
        large.resize(MAX_BYTES + 1, b' ');
        for refused in [large, b"select 1;\n".to_vec()] {
            let failure = read_into(&mut with(refused)).await.unwrap_err();
            assert_eq!(failure.code(), codes::api::INVALID_ARGUMENT);
        }
    }
}
