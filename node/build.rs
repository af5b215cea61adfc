//! Builds the web console with npm, and lists its files for `src/http/console.rs`.
//!
//! Without Node.js, or without its packages, the node is built without a console.

use std::{
    env,
    error::Error,
    fmt::Write as _,
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// The console's sources, relative to its directory.
const SOURCES: &[&str] = &[
    "src",
    "index.html",
    "package-lock.json",
    "vite.config.ts",
    "buf.gen.yaml",
    "../../proto/oms/v1",
];

/// Runs a program in the console's folder. Its output must not reach Cargo, which reads instructions there.
fn run(program: &str, arguments: &[&str]) -> bool {
    let mut command = Command::new(program);
    command
        .args(arguments)
        .current_dir("console")
        .stdin(Stdio::null())
        .stdout(std::io::stderr());
    command.status().is_ok_and(|status| status.success())
}

fn list(folder: &Path, prefix: &str, table: &mut String) -> Result<(), Box<dyn Error>> {
    let mut entries = fs::read_dir(folder)?.collect::<Result<Vec<_>, _>>()?;
    entries.sort_by_key(fs::DirEntry::file_name);
    for entry in entries {
        let name = format!("{prefix}/{}", entry.file_name().to_string_lossy());
        if entry.file_type()?.is_dir() {
            list(&entry.path(), &name, table)?;
        } else {
            writeln!(
                table,
                "({name:?}, include_bytes!({:?})),",
                entry.path().to_string_lossy()
            )?;
        }
    }
    Ok(())
}

fn main() -> Result<(), Box<dyn Error>> {
    let out = PathBuf::from(env::var("OUT_DIR")?);
    let mut table = String::new();
    if run("node", &["install.js"]) {
        for source in SOURCES {
            println!("cargo::rerun-if-changed=console/{source}");
        }
        let files = out.join("console");
        if !run(
            "npm",
            &["run", "build", "--", "--outDir", &files.to_string_lossy()],
        ) {
            return Err("the web console does not build; see above".into());
        }
        list(&files, "", &mut table)?;
    } else {
        println!(
            "cargo::warning=built without the web console: that needs Node.js 26 or newer, and npm's packages"
        );
        // The folder changes when the packages are installed.
        println!("cargo::rerun-if-changed=console");
    }
    Ok(fs::write(out.join("console_files.rs"), format!("&[{table}]"))?)
}
