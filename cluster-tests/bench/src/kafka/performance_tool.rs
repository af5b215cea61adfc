//! Runs librdkafka's performance tool as a baseline.

use std::path::{Path, PathBuf};

use anyhow::Context;

use super::super::ExternalTool;

/// Builds `rdkafka_performance` where cargo has built the library for this program: its source lies there.
pub(super) async fn build() -> anyhow::Result<PathBuf> {
    let program = std::env::current_exe()?;
    let mut folders = program.ancestors().map(|folder| folder.join("build"));
    let built = folders.find(|folder| folder.is_dir());
    let built = built.context("this program is not where cargo has built it: run it by deploy/bench")?;
    let examples = output_of(&built, "rdkafka-sys", "src/librdkafka.a")?.join("examples");
    // The Makefile has the path that zstd had when the library was built; the build folder may have moved since.
    let zstd = output_of(&built, "zstd-sys", "libzstd.a")?;
    let make = ExternalTool::new("make").env("LIBRARY_PATH", &zstd.to_string_lossy());
    let make = make.args(["--silent", "-C"]).arg(&examples);
    make.arg("rdkafka_performance").run().await?;
    Ok(examples.join("rdkafka_performance"))
}

/// The output folder of the build script of `package` that has made `library`.
fn output_of(built: &Path, package: &str, library: &str) -> anyhow::Result<PathBuf> {
    std::fs::read_dir(built.join(package))?
        .flatten()
        .map(|entry| entry.path().join("out"))
        .find(|out| out.join(library).is_file())
        .with_context(|| format!("{} has no {library}", built.display()))
}
