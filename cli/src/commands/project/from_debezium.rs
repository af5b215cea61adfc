//! `omsnode project from-debezium`: writes a project spec from a Debezium connector's configuration and offset.

use std::{
    fs::File,
    io::Read as _,
    path::{Path, PathBuf},
};

use clap::Args;
use oms_proto::v1::ListCatalogRequest;
use oms_types::codes;

use crate::{
    client::Context,
    debezium::{ConnectorSettings, SourceCatalog, SpecNames, Takeover, TakeoverError},
    error::CliError,
    exit::Exit,
    spec::print_spec,
};

#[derive(Args, Debug)]
pub(crate) struct FromDebeziumArgs {
    /// The connector's configuration: properties, the JSON of Kafka Connect's REST API, or a Strimzi KafkaConnector
    #[arg(value_name = "FILE")]
    connector: PathBuf,
    /// The worker's configuration, for converters and brokers: properties, or a Strimzi KafkaConnect
    #[arg(long, value_name = "FILE")]
    worker: Option<PathBuf>,
    /// The stored offset: the answer to GET /connectors/NAME/offsets, a dump of the offsets topic with keys, or a
    /// stand-alone worker's offset file
    #[arg(long, value_name = "FILE", required_unless_present = "snapshot")]
    offsets: Option<PathBuf>,
    /// Send all rows again instead of continuing at an offset. Rows that were deleted since Debezium stopped get no delete
    #[arg(long, conflicts_with = "offsets")]
    snapshot: bool,
    /// The project's name [default: the connector's]
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// The database's data source [default: the topic prefix with -source]
    #[arg(long, value_name = "NAME")]
    source: Option<String>,
    /// The brokers' data source [default: the topic prefix with -kafka]
    #[arg(long, value_name = "NAME")]
    destination: Option<String>,
    /// A setting that need not be honoured; may be repeated. Any other one that is not honoured gives exit code 3
    #[arg(long, value_name = "SETTING")]
    accept: Vec<String>,
}

pub(super) async fn run(context: &Context, arguments: FromDebeziumArgs) -> Result<Exit, CliError> {
    let settings = |file: &Path| -> Result<ConnectorSettings, CliError> {
        Ok(ConnectorSettings::parse(
            &read(file)?,
            &file.display().to_string(),
        )?)
    };
    let offsets = arguments
        .offsets
        .as_deref()
        .filter(|_| !arguments.snapshot)
        .map(read)
        .transpose()?;
    let takeover = Takeover::new(
        settings(&arguments.connector)?,
        arguments.worker.as_deref().map(settings).transpose()?,
        offsets.as_deref(),
        SpecNames {
            project: arguments.name,
            source: arguments.source,
            destination: arguments.destination,
        },
    )?;
    let commands = takeover.commands.clone();
    let catalog = read_catalog(context, &takeover).await;
    if !context.out.is_json() || catalog.is_err() {
        context.out.note("The spec's data sources, unless they exist:")?;
        for command in &commands {
            context.out.note(&format!("  {command}"))?;
        }
    }
    let (spec, differences) = takeover.finish(&catalog?)?;
    if context.out.is_json() {
        context
            .out
            .json(&serde_json::json!({ "spec": spec, "commands": commands, "differences": differences }))?;
    } else {
        let text = print_spec(&spec).map_err(|error| CliError::Output(std::io::Error::other(error)))?;
        context.out.raw(text.as_bytes())?;
        for difference in &differences {
            context.out.warning(&format!(
                "{} is not honoured: {}",
                difference.setting, difference.effect
            ))?;
        }
    }
    let is_accepted = differences
        .iter()
        .all(|difference| arguments.accept.contains(&difference.setting));
    Ok(if is_accepted { Exit::Ok } else { Exit::Differences })
}

/// Reads all databases of the source, and the tables of those that the connector reads.
async fn read_catalog(context: &Context, takeover: &Takeover) -> Result<SourceCatalog, CliError> {
    let request = |database: &str, with_columns: Vec<String>| ListCatalogRequest {
        data_source: takeover.source().to_owned(),
        database: database.to_owned(),
        with_columns,
    };
    let mut client = context.data_sources().await?;
    let listed = client.list_catalog(request("", Vec::new())).await;
    let databases = match listed.map_err(context.failed()) {
        Err(error) if error.code() == Some(codes::api::NOT_FOUND.as_str()) => {
            return Err(TakeoverError(format!(
                "the connector's filters are matched against the tables of the data source {}, which does not exist; create it, or name another with --source",
                takeover.source()
            ))
            .into());
        }
        listed => listed?.into_inner().databases,
    };
    let mut catalog = SourceCatalog::new();
    for database in databases {
        let mut entries = Vec::new();
        if takeover.reads_database(&database) {
            let listed = client.list_catalog(request(&database, Vec::new())).await;
            entries = listed.map_err(context.failed())?.into_inner().objects;
        }
        let tables: Vec<String> = entries
            .iter()
            .filter(|entry| takeover.needs_columns(&database, entry))
            .map(|entry| entry.name.clone())
            .collect();
        if !tables.is_empty() {
            let listed = client.list_catalog(request(&database, tables)).await;
            entries = listed.map_err(context.failed())?.into_inner().objects;
        }
        catalog.insert(database, entries);
    }
    Ok(catalog)
}

fn read(file: &Path) -> Result<Vec<u8>, CliError> {
    const MAX_MIB: u64 = 256;
    let (mut bytes, name) = (Vec::new(), file.display().to_string());
    let reading = File::open(file).and_then(|file| file.take((MAX_MIB << 20) + 1).read_to_end(&mut bytes));
    if reading.map_err(CliError::io(name.clone()))? as u64 > MAX_MIB << 20 {
        return Err(CliError::Usage(format!(
            "{name} has more than {MAX_MIB} MiB; of a dump of offsets, keep the connector's last line"
        )));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_above_the_limit_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len((256 << 20) + 1).unwrap();
        assert!(matches!(read(file.path()), Err(CliError::Usage(_))));
    }
}
