//! librdkafka's own performance tool.

use std::path::PathBuf;

use anyhow::Context;

use super::super::Tool;

/// Builds `rdkafka_performance` where cargo has built the library for this program: its source lies there.
pub(super) async fn build() -> anyhow::Result<PathBuf> {
    let program = std::env::current_exe()?;
    let mut folders = program.ancestors().map(|folder| folder.join("build"));
    let built = folders.find(|folder| folder.is_dir());
    let built = built.context("this program is not where cargo has built it: run it by deploy/bench")?;
    let examples = std::fs::read_dir(&built)?
        .flatten()
        .filter(|entry| entry.file_name().to_string_lossy().starts_with("rdkafka-sys-"))
        .map(|entry| entry.path().join("out"))
        .find(|out| out.join("src/librdkafka.a").is_file())
        .with_context(|| format!("{} has no librdkafka", built.display()))?
        .join("examples");
    let make = Tool::new("make").args(["--silent", "-C"]).arg(&examples);
    make.arg("rdkafka_performance").run().await?;
    Ok(examples.join("rdkafka_performance"))
}
