//! Reads a password from an option, an environment variable, standard input or a terminal prompt.

use std::io::{self, IsTerminal as _, Read as _};

use clap::Args;
use oms_proto::ConnectionSetting;
use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};

use crate::{client::Context, error::CliError};

/// Larger input is no password.
const MAX_BYTES: u64 = 64 << 10;

/// The options that supply a password. Without any: OMSNODE_PASSWORD, else a question on the terminal.
#[derive(Args, Clone, Debug, Default)]
#[group(id = "password-options", multiple = false)]
pub(crate) struct PasswordArgs {
    /// Read the password from standard input (up to the first line end)
    #[arg(long, help_heading = "Password")]
    password_stdin: bool,
    /// Take the password from this environment variable
    #[arg(long, value_name = "VAR", help_heading = "Password")]
    password_env: Option<String>,
    /// The password itself. Other users of this machine can see it in the list of processes: prefer
    /// one of the other ways
    #[arg(long, help_heading = "Password")]
    password: Option<String>,
    /// Ask for the password on the terminal
    #[arg(long, help_heading = "Password")]
    password_prompt: bool,
    /// The account has an empty password
    #[arg(long, help_heading = "Password")]
    no_password: bool,
}

impl PasswordArgs {
    /// Whether one of the options is given.
    pub(crate) fn is_given(&self) -> bool {
        self.password_stdin
            || self.password_prompt
            || self.no_password
            || self.password_env.is_some()
            || self.password.is_some()
    }

    /// The password, if one of the options names it.
    pub(crate) async fn explicit(&self, context: &Context) -> Result<Option<String>, CliError> {
        if self.no_password {
            return Ok(Some(String::new()));
        }
        if let Some(password) = &self.password {
            context
                .out
                .note("warning: a password on the command line can be seen by other users of this machine")?;
            return Ok(Some(password.clone()));
        }
        if let Some(name) = &self.password_env {
            return match std::env::var(name) {
                Ok(password) => Ok(Some(password)),
                Err(error) => Err(CliError::Usage(format!("--password-env {name}: {error}"))),
            };
        }
        if self.password_stdin {
            return read_password_from_stdin().map(Some);
        }
        if self.password_prompt {
            return prompt(context).await.map(Some);
        }
        Ok(None)
    }

    /// The password, in whatever way it is given.
    pub(crate) async fn required(&self, context: &Context) -> Result<String, CliError> {
        if let Some(password) = self.explicit(context).await? {
            return Ok(password);
        }
        match variable("OMSNODE_PASSWORD")? {
            Some(password) => Ok(password),
            None => prompt(context).await,
        }
    }

    /// The password that a user gets. OMSNODE_PASSWORD often holds a database's, so it is never taken for this one.
    pub(crate) async fn new_for_user(&self, context: &Context) -> Result<String, CliError> {
        if let Some(password) = self.explicit(context).await? {
            return Ok(password);
        }
        if let Some(password) = variable("OMSNODE_NEW_PASSWORD")? {
            return Ok(password);
        }
        if io::stdin().is_terminal() {
            let password = ask("New password: ", context).await?;
            if ask("New password again: ", context).await? != password {
                return Err(CliError::Usage(
                    "the passwords differ; nothing was changed".to_owned(),
                ));
            }
            return Ok(password);
        }
        Err(CliError::Usage(
            "no password: use --password-stdin, --password-env VAR or OMSNODE_NEW_PASSWORD".to_owned(),
        ))
    }
}

fn variable(name: &str) -> Result<Option<String>, CliError> {
    match std::env::var(name) {
        Ok(value) => Ok(Some(value)),
        Err(std::env::VarError::NotPresent) => Ok(None),
        Err(std::env::VarError::NotUnicode(_)) => Err(CliError::Usage(format!("{name} is not UTF-8 text"))),
    }
}

fn read_password_from_stdin() -> Result<String, CliError> {
    let mut bytes = Vec::new();
    io::stdin()
        .lock()
        .take(MAX_BYTES)
        .read_to_end(&mut bytes)
        .map_err(CliError::io("--password-stdin"))?;
    let text = String::from_utf8(bytes)
        .map_err(|_| CliError::Usage("--password-stdin: the password is not UTF-8 text".to_owned()))?;
    Ok(text.lines().next().unwrap_or_default().to_owned())
}

/// The password of the source or the destination, from its variable or the terminal.
#[cfg(feature = "daemon")]
pub(crate) async fn endpoint_password(end: &str, context: &Context) -> Result<String, CliError> {
    let variable = format!("OMSNODE_{}_PASSWORD", end.to_uppercase());
    match std::env::var(&variable) {
        Ok(password) => Ok(password),
        Err(std::env::VarError::NotPresent) if io::stdin().is_terminal() => {
            ask(&format!("Password at the {end}: "), context).await
        }
        Err(error) => Err(CliError::Usage(format!(
            "no password for the {end}: {variable}: {error}"
        ))),
    }
}

/// A secret setting, from the named variable, else from `OMSNODE_` and its name or from the terminal.
pub(crate) async fn secret_of(
    setting: &ConnectionSetting,
    variable: Option<&str>,
    context: &Context,
) -> Result<String, CliError> {
    let usual = format!("OMSNODE_{}", setting.name.to_uppercase());
    let name = variable.unwrap_or(&usual);
    let [label, _] = setting.label;
    match std::env::var(name) {
        Ok(secret) => Ok(secret),
        Err(std::env::VarError::NotPresent) if variable.is_none() && io::stdin().is_terminal() => {
            ask(&format!("{label}: "), context).await
        }
        Err(error) => Err(CliError::Usage(format!(
            "no {}: {name}: {error}",
            label.to_lowercase()
        ))),
    }
}

async fn prompt(context: &Context) -> Result<String, CliError> {
    if !io::stdin().is_terminal() {
        return Err(CliError::Usage(
            "no password: use --password-stdin, --password-env VAR, --no-password or OMSNODE_PASSWORD"
                .to_owned(),
        ));
    }
    ask("Password: ", context).await
}

pub(crate) async fn ask(question: &str, context: &Context) -> Result<String, CliError> {
    // Dropped with this future when Ctrl-C ends it, so that the terminal is never left silent.
    let silence = EchoGuard::begin().map_err(CliError::io("the terminal"))?;
    context.out.prompt(question)?;
    let line = read_line().await;
    drop(silence);
    context.out.note("")?;
    line.map(|text| text.trim_end_matches(['\r', '\n']).to_owned())
}

/// Reads one line from the terminal without holding up the runtime.
pub(crate) async fn read_line() -> Result<String, CliError> {
    let read = tokio::task::spawn_blocking(|| {
        let mut line = String::new();
        io::stdin().read_line(&mut line).map(|_| line)
    });
    match read.await {
        Ok(line) => line.map_err(CliError::io("standard input")),
        Err(error) => Err(CliError::Io {
            what: "standard input".to_owned(),
            source: io::Error::other(error),
        }),
    }
}

/// Disables terminal echo until it is dropped.
struct EchoGuard(Termios);

impl EchoGuard {
    fn begin() -> io::Result<Self> {
        let before = tcgetattr(io::stdin())?;
        let mut silent = before.clone();
        silent.local_modes.remove(LocalModes::ECHO);
        tcsetattr(io::stdin(), OptionalActions::Now, &silent)?;
        Ok(Self(before))
    }
}

impl Drop for EchoGuard {
    fn drop(&mut self) {
        // A terminal that is gone needs no echo.
        let _ = tcsetattr(io::stdin(), OptionalActions::Now, &self.0);
    }
}
