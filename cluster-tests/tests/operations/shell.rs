//! Runs the command line as one user, with a private home directory.

use std::process::{Command, Output, Stdio};

use oms_testbed::OmsNode;
use serde_json::Value;
use tempfile::TempDir;

/// The password of all users.
pub(crate) const PASSWORD: &str = "correct horse";

pub(crate) struct Shell {
    server: String,
    home: TempDir,
    environment: Vec<(String, String)>,
}

impl Shell {
    pub(crate) fn at(node: &OmsNode) -> Self {
        let shell = Self {
            server: node.advertised().to_owned(),
            home: tempfile::tempdir().unwrap(),
            environment: Vec::new(),
        };
        shell
            .with("OMSNODE_PASSWORD", PASSWORD)
            .with("OMSNODE_NEW_PASSWORD", PASSWORD)
    }

    pub(crate) fn logged_in(node: &OmsNode, user: &str) -> Self {
        let shell = Self::at(node);
        shell.ok(&format!("login {user}"));
        shell
    }

    pub(crate) fn with(mut self, variable: &str, value: &str) -> Self {
        self.environment.push((variable.to_owned(), value.to_owned()));
        self
    }

    /// Writes a file that commands can name.
    pub(crate) fn write(&self, name: &str, text: &str) {
        std::fs::write(self.home.path().join(name), text).unwrap();
    }

    pub(crate) fn run(&self, line: &str) -> Output {
        let mut command = Command::new(OmsNode::binary().unwrap());
        command
            .args(["--server", &self.server, "--yes"])
            .args(line.split_whitespace());
        command
            .env("XDG_CONFIG_HOME", self.home.path())
            .envs(self.environment.clone());
        command
            .current_dir(self.home.path())
            .stdin(Stdio::null())
            .output()
            .unwrap()
    }

    #[track_caller]
    pub(crate) fn ok(&self, line: &str) -> String {
        let output = self.run(line);
        assert!(
            output.status.success(),
            "{line}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        String::from_utf8(output.stdout).unwrap()
    }

    /// Null if the command fails.
    pub(crate) fn json(&self, line: &str) -> Value {
        let output = self.run(&format!("{line} --output json"));
        serde_json::from_slice(&output.stdout)
            .ok()
            .filter(|_| output.status.success())
            .unwrap_or_default()
    }

    /// The items of the list in the answer's field; none if the command fails.
    pub(crate) fn list(&self, line: &str, field: &str) -> Vec<Value> {
        self.json(line)[field].as_array().cloned().unwrap_or_default()
    }

    /// Runs a command that must fail with this text, and returns its output.
    #[track_caller]
    pub(crate) fn refused(&self, line: &str, words: &str) -> String {
        let output = self.run(line);
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(
            !output.status.success() && said.contains(words),
            "{line}: {}: {said}",
            output.status
        );
        said
    }
}
