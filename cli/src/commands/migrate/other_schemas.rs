//! Keeps a migration of PostgreSQL's default schema from leaving the database's other tables behind unnoticed.

use oms_proto::v1::ListCatalogRequest;

use crate::{client::Context, error::CliError};

/// The schemas that the refusal names.
const MAX_NAMED: usize = 50;

/// Fails if the data source `source` has tables outside the schema `assumed`.
pub(super) async fn refuse(context: &Context, assumed: &str) -> Result<(), CliError> {
    let mut client = context.data_sources().await?;
    let mut list = async |schema: &str| {
        let request = ListCatalogRequest {
            data_source: "source".to_owned(),
            database: schema.to_owned(),
            ..ListCatalogRequest::default()
        };
        let listed = client.list_catalog(request).await;
        listed.map(tonic::Response::into_inner).map_err(context.failed())
    };

    let mut others = Vec::new();
    for schema in list("").await?.databases {
        if others.len() > MAX_NAMED {
            break;
        }
        if schema != assumed && list(&schema).await?.objects.iter().any(|object| !object.view) {
            others.push(schema);
        }
    }

    match others.is_empty() {
        true => Ok(()),
        false => Err(CliError::Usage(refusal(assumed, &others))),
    }
}

fn refusal(assumed: &str, others: &[String]) -> String {
    let named = others.get(..MAX_NAMED).unwrap_or(others);
    let more = if named.len() < others.len() {
        " and more"
    } else {
        ""
    };
    let options: Vec<String> = named
        .iter()
        .map(|schema| format!("--database {}", shlex::try_quote(schema).unwrap_or_default()))
        .collect();

    format!(
        "the source has tables outside the schema {assumed}, in {}{more}. Name every schema that moves: `--database {assumed} {}` \
         moves these too, and `--database {assumed}` leaves them behind",
        named.join(", "),
        options.join(" ")
    )
}
