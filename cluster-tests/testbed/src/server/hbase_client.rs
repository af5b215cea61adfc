//! HBase's own Java client, as a child that takes commands.

use std::{fs::File, path::Path, process::Stdio, time::Duration};

use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines},
    process::{Child, ChildStdin, ChildStdout, Command},
};

use super::hbase::{java, jdk_program};
use crate::error::{Result, TestbedError};

const PROGRAM: &str = include_str!("HbaseCommands.java");
const WHAT: &str = "HBase's client";
const ANSWER_BOUND: Duration = Duration::from_secs(600);

/// The client ends when it is dropped. `HbaseCommands.java` lists the commands.
#[derive(Debug)]
pub struct HbaseClient {
    _child: Child,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
}

impl HbaseClient {
    /// The class path has the folder.
    pub(super) async fn start(class_path: &str, folder: &Path) -> Result<Self> {
        let (source, log) = (folder.join("HbaseCommands.java"), folder.join("client.log"));
        std::fs::write(&source, PROGRAM).map_err(TestbedError::file(&source))?;
        // What 1.2 and 2.6 have in common is deprecated in 2.6, and their jars name others that are not there.
        let lints = "-Xlint:all,-deprecation,-path,-classfile";
        let mut javac = Command::new(jdk_program("javac"));
        javac
            .args([
                "-J-XX:TieredStopAtLevel=1",
                "-proc:none",
                lints,
                "-Werror",
                "-cp",
                class_path,
            ])
            .arg(&source);
        let compiled = javac
            .output()
            .await
            .map_err(|e| TestbedError::program("javac", e))?;
        if !compiled.status.success() {
            return Err(TestbedError::program(
                "javac",
                String::from_utf8_lossy(&compiled.stderr),
            ));
        }
        let mut child = Command::from(java(class_path, 512))
            .arg("HbaseCommands")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(File::create(&log).map_err(TestbedError::file(&log))?)
            .kill_on_drop(true)
            .spawn()
            .map_err(|e| TestbedError::program(WHAT, e))?;
        let (input, output) = child
            .stdin
            .take()
            .zip(child.stdout.take())
            .ok_or(TestbedError::NotRunning)?;
        Ok(Self {
            _child: child,
            input,
            output: BufReader::new(output).lines(),
        })
    }

    /// Runs commands, one in each line, and gives the lines of their answers.
    pub async fn run(&mut self, commands: &str) -> Result<Vec<String>> {
        let mut lines = Vec::new();
        for command in commands.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let failed =
                |why: &dyn std::fmt::Display| TestbedError::program(WHAT, format!("{command}: {why}"));
            self.input
                .write_all(format!("{command}\n").as_bytes())
                .await
                .map_err(|e| failed(&e))?;
            loop {
                let line = tokio::time::timeout(ANSWER_BOUND, self.output.next_line())
                    .await
                    .map_err(|e| failed(&e))?;
                match line
                    .map_err(|e| failed(&e))?
                    .ok_or_else(|| failed(&"it has ended"))?
                {
                    line if line == "ok" => break,
                    line if line.starts_with("failed") => return Err(failed(&line)),
                    line => lines.push(line),
                }
            }
        }
        Ok(lines)
    }
}
