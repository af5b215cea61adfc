//! The options of a write stop, and the user's command that holds and moves the applications' traffic.

use std::{
    fs::File,
    io::{self, Read as _, Seek as _},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::{ExitStatus, Stdio},
    time::Duration,
};

use clap::Args;
use oms_proto::v1::{ErrorInfo, MigrationDatabase};
use oms_types::codes;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::process::{Child, Command};

use crate::{
    error::CliError,
    output::{Output, duration_ms},
    watch::duration,
};

/// A run that takes longer is killed. `hold` may also use the whole of a longer deadline.
pub(super) const TIME_LIMIT: Duration = Duration::from_secs(60);
/// Bytes of a run's output that are shown.
const MAX_OUTPUT_BYTES: u64 = 16 << 10;
/// A script with this text near its beginning knows the action `check`. Others may take any unknown action for `destination`.
pub(super) const CHECK_MARKER: &str = "omsnode-traffic: check";
const MARKER_SEARCH_BYTES: u64 = 4 << 10;
/// Variables that the command has no need of.
const SECRETS: [&str; 4] = [
    "OMSNODE_SOURCE_PASSWORD",
    "OMSNODE_DESTINATION_PASSWORD",
    "OMSNODE_PASSWORD",
    "OMSNODE_API_TOKEN",
];

#[derive(Args, Clone, Debug, Default)]
pub(crate) struct WriteStopArgs {
    /// Cancel the switchover, and give the source its writes back, if they have been stopped this long. The node does it, also
    /// when this command has died
    #[arg(long, value_name = "DURATION", value_parser = deadline)]
    pub(crate) max_write_stop: Option<Duration>,
    /// Move the applications' traffic by running `COMMAND ACTION HOST PORT`: with `hold` before the write stop, then with
    /// `destination`, or `source`. These two always name the ends of the first direction. No shell is used
    #[arg(long, value_name = "COMMAND", value_parser = TrafficCommand::parse)]
    pub(crate) traffic_command: Option<TrafficCommand>,
    /// Move the traffic although this user, who could write, has sessions at the source; may be repeated
    #[arg(long, value_name = "USER", requires = "traffic_command")]
    pub(crate) accept_session: Vec<String>,
}

impl WriteStopArgs {
    /// As the API takes it.
    pub(crate) fn max_write_stop_ms(&self) -> u64 {
        self.max_write_stop
            .map_or(0, |limit| u64::try_from(limit.as_millis()).unwrap_or(u64::MAX))
    }
}

/// The API takes 0 for no deadline.
fn deadline(text: &str) -> Result<Duration, String> {
    Some(duration(text)?)
        .filter(|limit| !limit.is_zero())
        .ok_or_else(|| "a write stop takes longer than 0".to_owned())
}

/// A program with its first arguments.
#[derive(Clone, Debug)]
pub(crate) struct TrafficCommand {
    program: PathBuf,
    arguments: Vec<String>,
}

fn is_executable(path: &Path) -> bool {
    path.metadata()
        .is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
}

/// The file that a shell would run for this word.
fn find_program(word: &str) -> Option<PathBuf> {
    if word.contains('/') {
        return Some(PathBuf::from(word)).filter(|path| is_executable(path));
    }

    std::env::split_paths(&std::env::var_os("PATH")?)
        .map(|directory| directory.join(word))
        .find(|path| is_executable(path))
}

impl TrafficCommand {
    /// Splits the text into words as a shell would, and expands nothing. A missing program is refused now, not in the write stop.
    fn parse(text: &str) -> Result<Self, String> {
        let mut words = match find_program(text) {
            Some(_) => vec![text.to_owned()],
            None => shlex::split(text).ok_or("a quote is not closed")?,
        };
        if words.is_empty() {
            return Err("the command is empty".to_owned());
        }

        let first = words.remove(0);
        let program = find_program(&first)
            .ok_or_else(|| format!("{first} is no executable file; begin one in this directory with ./"))?;
        Ok(Self {
            program,
            arguments: words,
        })
    }

    /// Whether the program, or a script among its arguments, has [`CHECK_MARKER`].
    pub(super) fn knows_check(&self) -> bool {
        let arguments = self.arguments.iter().map(Path::new);
        let mut files = arguments
            .chain([self.program.as_path()])
            .filter(|path| path.is_file());

        files.any(|path| {
            let mut head = Vec::new();
            let read =
                File::open(path).and_then(|file| file.take(MARKER_SEARCH_BYTES).read_to_end(&mut head));
            read.is_ok() && String::from_utf8_lossy(&head).contains(CHECK_MARKER)
        })
    }

    /// Runs the action `check` for the migration's source and destination.
    pub(super) async fn check(&self, ends: [&MigrationDatabase; 2], out: &Output) -> Result<(), CliError> {
        let addresses = ends
            .into_iter()
            .flat_map(|end| [end.host.clone(), end.port.to_string()]);
        let values: Vec<String> = addresses.chain(ends.map(|end| end.protocol.clone())).collect();

        self.execute("check", &values, TIME_LIMIT, out).await
    }

    /// Runs an action for one database.
    pub(super) async fn run(
        &self,
        action: &str,
        database: &MigrationDatabase,
        limit: Duration,
        out: &Output,
    ) -> Result<(), CliError> {
        let values = [database.host.clone(), database.port.to_string()];

        self.execute(action, &values, limit, out).await
    }

    /// Runs it and shows its output. At the time limit, or if the call is dropped, it is killed with its children.
    ///
    /// # Errors
    /// `OMS-SWITCH-0018` unless it exits with 0.
    async fn execute(
        &self,
        action: &str,
        values: &[String],
        limit: Duration,
        out: &Output,
    ) -> Result<(), CliError> {
        let failed = |how: String| {
            CliError::Api(ErrorInfo {
                code: codes::switchover::TRAFFIC_COMMAND_FAILED.as_str().to_owned(),
                message: format!("`{} {action}` {how}", self.program.display()),
                ..ErrorInfo::default()
            })
        };
        let not_started = |error: io::Error| failed(format!("could not be run: {error}"));

        // A file, because a terminal may be closed, and a pipe may stay open in a daemon that the command starts.
        let mut output = tempfile::tempfile().map_err(not_started)?;
        let mut running = self.spawn(action, values, &output).map_err(not_started)?;
        let ended = tokio::time::timeout(limit, running.wait()).await;
        drop(running);
        show_output(&mut output, out);

        match ended {
            Ok(Ok(status)) if status.success() => Ok(()),
            Ok(Ok(status)) => Err(failed(format!("ended with {status}"))),
            Ok(Err(error)) => Err(not_started(error)),
            Err(_) => {
                let limit = duration_ms(u64::try_from(limit.as_millis()).unwrap_or(u64::MAX));
                Err(failed(format!("was killed after {limit}")))
            }
        }
    }

    fn spawn(&self, action: &str, values: &[String], output: &File) -> io::Result<ProcessGroup> {
        let mut command = Command::new(&self.program);
        command
            .args(&self.arguments)
            .arg(action)
            .args(values)
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output.try_clone()?)
            // Ctrl-C must not reach the run that gives the traffic back.
            .process_group(0);
        for name in SECRETS {
            command.env_remove(name);
        }

        command.spawn().map(ProcessGroup)
    }
}

/// A closed terminal is no reason to leave traffic held, so errors are ignored.
fn show_output(output: &mut File, out: &Output) {
    let mut bytes = Vec::new();
    if output.rewind().is_ok()
        && output.take(MAX_OUTPUT_BYTES).read_to_end(&mut bytes).is_ok()
        && !bytes.is_empty()
    {
        let text = String::from_utf8_lossy(&bytes);
        let _ = match out.is_json() {
            true => out.note(&serde_json::json!({ "traffic_command": text }).to_string()),
            false => out.note(text.trim_end()),
        };
    }
}

/// A process that leads a group. Dropping it kills the group, unless the process has ended.
struct ProcessGroup(Child);

impl ProcessGroup {
    async fn wait(&mut self) -> io::Result<ExitStatus> {
        self.0.wait().await
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        let leader = self.0.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?));
        if let Some(leader) = leader {
            let _ = kill_process_group(leader, Signal::KILL);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::Format;

    async fn run(text: &str, host: &str, limit: Duration) -> Result<(), CliError> {
        let database = MigrationDatabase {
            host: host.to_owned(),
            port: 3306,
            ..MigrationDatabase::default()
        };
        let out = Output::new(Format::Table, true);

        TrafficCommand::parse(text)
            .unwrap()
            .run("hold", &database, limit, &out)
            .await
    }

    #[tokio::test]
    async fn values_are_arguments_and_never_shell_text() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("a log");
        let command = format!(r#"sh -c 'printf "%s|" "$@" >"$0"' '{}'"#, log.display());

        run(&command, "a b; $(false)", TIME_LIMIT).await.unwrap();

        assert_eq!(std::fs::read_to_string(log).unwrap(), "hold|a b; $(false)|3306|");
    }

    #[tokio::test]
    async fn a_command_that_fails_or_hangs_is_an_error() {
        for (command, limit, words) in [
            ("sh -c 'exit 7'", TIME_LIMIT, "exit status: 7"),
            ("sh -c 'sleep 600'", Duration::from_millis(50), "was killed"),
        ] {
            let error = run(command, "db", limit).await.unwrap_err();

            assert_eq!(error.code(), Some("OMS-SWITCH-0018"));
            assert!(error.to_string().contains(words), "{error}");
        }
    }

    #[test]
    fn only_a_script_that_says_so_knows_check() {
        let dir = tempfile::tempdir().unwrap();
        let script = dir.path().join("traffic");
        let command = TrafficCommand::parse(&format!("sh {}", script.display())).unwrap();

        std::fs::write(&script, "case $1 in hold) ;; *) route ;; esac").unwrap();
        assert!(!command.knows_check());

        std::fs::write(&script, format!("# {CHECK_MARKER}")).unwrap();
        assert!(command.knows_check());
    }

    #[test]
    fn a_command_that_cannot_run_is_refused_beforehand() {
        for text in [
            "",
            "./no-such-program hold",
            "no-such-program",
            "sh -c 'open",
            "/etc/passwd",
        ] {
            assert!(TrafficCommand::parse(text).is_err(), "{text}");
        }
        assert!(deadline("0s").is_err());
    }
}
