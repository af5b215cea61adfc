//! `omsnode assess`: reports incompatibilities that would stop a migration, or the application afterwards.

#[cfg(feature = "daemon")]
pub(crate) mod blockers;
mod report;

use std::{fs::File, io::BufReader, path::PathBuf, time::Duration};

use clap::Args;
use oms_proto::v1::{
    ApplicationStatement, AssessProjectRequest, Assessment, DatabaseSelection, ErrorInfo, ProjectSpec, Steps,
};
use oms_sql::LoggedStatements;
use oms_types::codes;

use super::project::read_spec;
use crate::{client::Context, error::CliError, exit::Exit, output::amount, watch::duration};

#[derive(Args, Debug)]
#[command(
    after_help = "Example: omsnode assess mysql://oms@10.0.0.5/shop oceanbase://oms@tenant@10.0.0.9 --html report.html\n\nWith URLs no daemon is needed, and passwords are taken as by `migrate`. Exits with 1 if there are blockers."
)]
pub(crate) struct AssessArgs {
    /// KIND://USER@HOST:PORT/DATABASE of the database that is read, or the name of a data source
    #[arg(required_unless_present_any = ["project", "file"], requires = "destination")]
    source: Option<String>,
    /// The same of the database that would be written
    destination: Option<String>,
    /// A database that moves, beside that of the source's URL; of postgres a schema; may be repeated
    #[arg(long, conflicts_with_all = ["project", "file"])]
    database: Vec<String>,
    /// Assess a copy without incremental synchronization and switchover
    #[arg(long, conflicts_with_all = ["project", "file"])]
    no_incremental: bool,
    /// Assess this project of the daemon, with its names and filters
    #[arg(long, conflicts_with_all = ["source", "file"])]
    project: Option<String>,
    /// Assess the project of this spec file
    #[arg(short, long, value_name = "FILE", conflicts_with = "source")]
    file: Option<PathBuf>,
    /// Take the application's statements from a slow or general log, not from performance_schema; may be repeated
    #[arg(long, value_name = "FILE")]
    log: Vec<PathBuf>,
    /// Once the rows have moved: run the application's queries at both ends, and compare results and times
    #[arg(long)]
    replay: bool,
    /// Let the report hold the literals of statements, and the keys of rows that do not fit
    #[arg(long)]
    show_literals: bool,
    /// Time for each part: the scan of values, preparing statements, planning them, the replay, confirming its differences
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "60s")]
    budget: Duration,
    /// Megabytes per second that the copy will reach, as measured in a trial; by default 10 are assumed
    #[arg(long, value_name = "MB", value_parser = clap::value_parser!(u32).range(1..))]
    copy_rate: Option<u32>,
    /// Also write the report as a page that needs nothing else
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
}

impl AssessArgs {
    /// Whether an end is a URL, so that the command brings its own node.
    pub(crate) fn has_urls(&self) -> bool {
        self.source
            .iter()
            .chain(&self.destination)
            .any(|end| end.contains("://"))
    }

    /// The request without what is assessed.
    fn request(&self) -> Result<AssessProjectRequest, CliError> {
        let mut logged = LoggedStatements::default();
        for path in &self.log {
            let name = path.display().to_string();
            let read = File::open(path).and_then(|file| logged.read(BufReader::new(file)));
            if read.map_err(CliError::io(&name))? == 0 {
                return Err(CliError::Usage(format!(
                    "{name}: no statement was found; --log takes an uncompressed slow or general log of MySQL or MariaDB"
                )));
            }
        }
        let (statements, omitted_executions) = logged.finish();
        let statements = statements.into_iter().map(|logged| ApplicationStatement {
            database: logged.database,
            text: logged.text,
            executions: logged.executions,
        });
        Ok(AssessProjectRequest {
            statements: statements.collect(),
            omitted_executions,
            replay: self.replay,
            with_literals: self.show_literals,
            budget_seconds: u32::try_from(self.budget.as_secs().max(1)).unwrap_or(u32::MAX),
            with_html: self.html.is_some(),
            copy_bytes_per_second: u64::from(self.copy_rate.unwrap_or(0)) * 1_000_000,
            ..AssessProjectRequest::default()
        })
    }

    /// The spec of a file, or that between two data sources; `None` for a project.
    fn spec(&self) -> Result<Option<ProjectSpec>, CliError> {
        let (Some(source), Some(destination)) = (&self.source, &self.destination) else {
            return self.file.as_deref().map(read_spec).transpose();
        };
        if self.has_urls() {
            let message = "this build has no node for URLs: name data sources of a daemon";
            return Err(CliError::Usage(message.to_owned()));
        }
        if self.database.is_empty() {
            return Err(CliError::Usage("name what moves with --database".to_owned()));
        }
        let databases = self.database.iter().map(|name| DatabaseSelection {
            name: name.clone(),
            ..DatabaseSelection::default()
        });
        Ok(Some(ProjectSpec {
            name: "assessment".to_owned(),
            source: source.clone(),
            destination: destination.clone(),
            steps: Some(Steps {
                schema: true,
                full: true,
                incremental: !self.no_incremental,
                verification: true,
            }),
            databases: databases.collect(),
            ..ProjectSpec::default()
        }))
    }
}

/// Assesses at the daemon.
pub(crate) async fn run(arguments: AssessArgs, context: &Context) -> Result<Exit, CliError> {
    let request = AssessProjectRequest {
        spec: arguments.spec()?,
        project: arguments.project.clone().unwrap_or_default(),
        ..arguments.request()?
    };
    verdict(&Box::pin(ask(context, request, &arguments)).await?)
}

/// Assesses two URLs on a node of its own, and leaves the blockers in the directory of their migration.
#[cfg(feature = "daemon")]
pub(crate) fn run_alone(
    arguments: &AssessArgs,
    context: &Context,
    data_dir: Option<&std::path::Path>,
) -> Result<Exit, CliError> {
    let request = arguments.request()?;
    let urls = [&arguments.source, &arguments.destination].map(|url| url.as_deref().unwrap_or_default());
    let work = async move |node: &Context, spec: ProjectSpec, route: String| {
        let request = AssessProjectRequest {
            spec: Some(spec),
            ..request
        };
        let assessment = Box::pin(ask(node, request, arguments)).await?;

        let data_dir = data_dir.unwrap_or(crate::local_node::MIGRATE_DIR.as_ref());
        if let Err(error) = blockers::save(data_dir, &route, &assessment) {
            let text = format!(
                "the switchover will not repeat the blockers: {}: {error}",
                data_dir.display()
            );
            node.out.warning(&text)?;
        }
        verdict(&assessment)
    };
    let (databases, incremental) = (&arguments.database, !arguments.no_incremental);
    let assessing = super::migrate::with_temporary_node(urls, databases, incremental, context, work);
    super::start::on_runtime(Box::pin(assessing))
}

async fn ask(
    context: &Context,
    request: AssessProjectRequest,
    arguments: &AssessArgs,
) -> Result<Assessment, CliError> {
    let answer = context.projects().await?.assess_project(request).await;
    let mut assessment = answer.map_err(context.failed())?.into_inner();
    let page = assessment.html.take().unwrap_or_default();
    let written = arguments.html.as_ref().map_or(Ok(()), |file| {
        std::fs::write(file, page).map_err(CliError::io(file.display().to_string()))
    });
    // `omsnode grants` prints those of two URLs, but knows nothing of a spec's patterns and new names.
    let lists_grants = !arguments.has_urls();
    context
        .out
        .done(&assessment, &report::text(&assessment, lists_grants))?;
    written?;

    Ok(assessment)
}

fn verdict(assessment: &Assessment) -> Result<Exit, CliError> {
    if assessment.blockers == 0 {
        return Ok(Exit::Ok);
    }
    Err(CliError::Api(ErrorInfo {
        code: codes::precheck::BLOCKERS.as_str().to_owned(),
        message: format!(
            "the assessment has found {}",
            amount(assessment.blockers, "blocker")
        ),
        failed_at_ms: 0,
        fields: None,
    }))
}
