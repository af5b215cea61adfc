//! Debezium's connectors for MariaDB, MySQL and PostgreSQL in a stand-alone Kafka Connect.

use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use super::process::{ServerProcess, log_end};
use super::{Postgres, STOP_BOUND, Server, servers_folder};
use crate::error::{Result, TestbedError};
use crate::port::PortLease;

const NAME: &str = "debezium";
/// As Kafka's own script starts a stand-alone Connect.
const JAVA: [&str; 4] = ["-Xms256M", "-Xmx2G", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20"];

/// A connector that writes the changes of one database to topics `<prefix>.<database>.<table>`, which must exist. It keeps
/// offsets and definitions in files of its directory. Begins stopped. Dropping it ends it.
#[derive(Debug)]
pub struct Debezium {
    process: Option<ServerProcess>,
    jars: PathBuf,
    /// The jars of the JDBC sink, if they are not among the others.
    sink_jars: Option<PathBuf>,
    folder: TempDir,
    worker: PathBuf,
    connector: PathBuf,
    further: Vec<PathBuf>,
    // The port of the unused REST interface.
    _port: PortLease,
}

impl Debezium {
    /// The prefix of its topics.
    pub const PREFIX: &'static str = "dbz";

    /// Sets one up. It reads no rows; it begins where the log ends when it is started for the first time. `more` are
    /// settings of the connector over those that it has by itself.
    pub fn new(source: &Server, bootstrap: &str, database: &str, more: &[(&str, &str)]) -> Result<Self> {
        Self::of_binlog(
            NAME,
            "mariadb.MariaDbConnector",
            "disable",
            source,
            bootstrap,
            database,
            more,
        )
    }

    /// Starts the connector for MySQL. Its worker also has the JDBC sink.
    pub fn of_mysql(source: &Server, bootstrap: &str, database: &str, more: &[(&str, &str)]) -> Result<Self> {
        Self::of_binlog(
            "debeziummy",
            "mysql.MySqlConnector",
            "disabled",
            source,
            bootstrap,
            database,
            more,
        )
    }

    /// Gives the worker the JDBC sink before its start.
    pub fn install_jdbc_sink(&mut self) -> Result<()> {
        self.sink_jars = Some(jars("debeziummy")?);
        Ok(())
    }

    /// Adds a connector to the worker before its start. `more` are settings over those of the first connector.
    pub fn add_connector(&mut self, name: &str, more: &[(&str, &str)]) -> Result<()> {
        let mut text =
            std::fs::read_to_string(&self.connector).map_err(TestbedError::file(&self.connector))?;
        text.push_str(&format!(
            "name={name}\ndatabase.server.id={}\nschema.history.internal.file.filename={}\n",
            800_000 + self.further.len(),
            self.state_folder().join(format!("history-{name}")).display(),
        ));
        for (name, value) in more {
            text.push_str(&format!("{name}={value}\n"));
        }
        let file = self.folder.path().join(format!("connector-{name}.properties"));
        std::fs::write(&file, text).map_err(TestbedError::file(&file))?;
        self.further.push(file);
        Ok(())
    }

    fn of_binlog(
        installed: &'static str,
        class: &str,
        without_tls: &str,
        source: &Server,
        bootstrap: &str,
        database: &str,
        more: &[(&str, &str)],
    ) -> Result<Self> {
        let own = |state: &Path, number: u16| {
            format!(
                "connector.class=io.debezium.connector.{class}\n\
                 database.hostname={}\ndatabase.port={}\ndatabase.user={}\ndatabase.password={}\ndatabase.server.id={}\n\
                 database.ssl.mode={without_tls}\ndatabase.include.list={database}\n\
                 schema.history.internal=io.debezium.storage.file.history.FileSchemaHistory\n\
                 schema.history.internal.file.filename={}\n",
                source.host(),
                source.port(),
                source.user(),
                source.password(),
                700_000 + u32::from(number),
                state.join("history").display(),
            )
        };
        Self::with(jars(installed)?, bootstrap, own, more)
    }

    /// Starts the connector for PostgreSQL. It reads the slot `debezium` with the publication `dbz_publication`, which must exist.
    pub fn of_postgres(source: &Postgres, bootstrap: &str, more: &[(&str, &str)]) -> Result<Self> {
        let own = |_: &Path, _| {
            format!(
                "connector.class=io.debezium.connector.postgresql.PostgresConnector\nplugin.name=pgoutput\n\
                 publication.autocreate.mode=disabled\ndatabase.hostname=127.0.0.1\ndatabase.port={}\ndatabase.user=oms\n\
                 database.password={}\ndatabase.dbname={}\ndatabase.sslmode=disable\n",
                source.port(),
                source.password(),
                Postgres::DATABASE,
            )
        };
        Self::with(jars("debeziumpg")?, bootstrap, own, more)
    }

    /// `own` gives the connector's own settings, from the directory of its state and a number that no other one has.
    fn with(
        jars: PathBuf,
        bootstrap: &str,
        own: impl FnOnce(&Path, u16) -> String,
        more: &[(&str, &str)],
    ) -> Result<Self> {
        let folder = super::scratch::folder()?;
        let port = PortLease::take()?;
        let state = folder.path().join("state");
        std::fs::create_dir(&state).map_err(TestbedError::file(&state))?;
        let json = "org.apache.kafka.connect.json.JsonConverter";
        let worker = format!(
            "bootstrap.servers={bootstrap}\nlisteners=http://127.0.0.1:{}\noffset.storage.file.filename={}\n\
             offset.flush.interval.ms=1000\nplugin.discovery=hybrid_warn\nkey.converter={json}\nvalue.converter={json}\n\
             key.converter.schemas.enable=false\nvalue.converter.schemas.enable=false\n",
            port.port(),
            state.join("offsets").display(),
        );
        let mut connector = format!(
            "name=debezium\ntasks.max=1\ntopic.prefix={}\nsnapshot.mode=no_data\n{}",
            Self::PREFIX,
            own(&state, port.port())
        );
        for (name, value) in more {
            connector.push_str(&format!("{name}={value}\n"));
        }
        let write = |name: &str, text: String| {
            let file = folder.path().join(name);
            std::fs::write(&file, text).map_err(TestbedError::file(&file))?;
            Ok::<_, TestbedError>(file)
        };
        Ok(Self {
            process: None,
            jars,
            sink_jars: None,
            worker: write("worker.properties", worker)?,
            connector: write("connector.properties", connector)?,
            further: Vec::new(),
            folder,
            _port: port,
        })
    }

    /// Starts it. It works some seconds later.
    pub fn start(&mut self) -> Result<()> {
        self.start_with(&JAVA)
    }

    /// [`Debezium::start`] where its speed is not measured.
    pub fn start_small(&mut self) -> Result<()> {
        self.start_with(super::jvm::QUICK_START)
    }

    fn start_with(&mut self, options: &[&str]) -> Result<()> {
        let folder = self.folder.path();
        let mut command = Command::new("java");
        let mut class_path = self.jars.join("*").into_os_string();
        if let Some(sink) = &self.sink_jars {
            class_path.push(":");
            class_path.push(sink.join("*"));
        }
        command.args(options).arg("-cp").arg(class_path);
        command.arg("org.apache.kafka.connect.cli.ConnectStandalone");
        command.arg(&self.worker).arg(&self.connector).args(&self.further);
        self.process = Some(ServerProcess::spawn(NAME, &command, folder, &self.log())?);
        Ok(())
    }

    /// The process id, while it runs.
    ///
    /// # Errors
    /// When it has ended, with the end of its log.
    pub fn pid(&mut self) -> Result<u32> {
        let log = self.log();
        let process = self.process.as_mut().ok_or(TestbedError::NotRunning)?;
        match process.exited()? {
            None => Ok(process.pid()),
            Some(status) => Err(TestbedError::program(
                "debezium ended",
                format!("{status}; end of its log:\n{}", log_end(&log)),
            )),
        }
    }

    /// Ends it in an orderly way: where it stands is in its files then.
    pub async fn stop(&mut self) -> Result<()> {
        let process = self.process.take();
        process.ok_or(TestbedError::NotRunning)?.stop(STOP_BOUND).await
    }

    /// Where Debezium's offsets and definitions lie.
    pub fn state_folder(&self) -> PathBuf {
        self.folder.path().join("state")
    }

    /// The file with its standard output and error.
    pub fn log(&self) -> PathBuf {
        self.folder.path().join("log")
    }
}

/// Where `deploy/servers` puts the jars when it is given this argument.
fn jars(argument: &'static str) -> Result<PathBuf> {
    let folder: &Path = &servers_folder().join(format!("{argument}-3.5.0.Final/libs"));
    if folder.is_dir() {
        return Ok(folder.to_owned());
    }
    Err(TestbedError::NotInstalled {
        kind: NAME,
        path: folder.display().to_string(),
        argument,
    })
}
