//! Hides the passwords of the command line from the list of processes, which every account of the machine can read.

use std::{
    fs::{self, File},
    io,
    ops::Range,
    os::unix::fs::FileExt as _,
};

/// The options whose value is a secret.
const SECRET_OPTIONS: [&[u8]; 2] = [b"--password", b"--token"];
/// Among the fields of `/proc/self/stat` after the program's name: the address of the arguments.
const ARGUMENTS_FIELD: usize = 45;

/// Overwrites the secrets among this process's arguments with asterisks. [`std::env::args_os`] shows them so afterwards.
///
/// Where the system does not allow that, they stay.
pub(crate) fn hide_secrets() {
    let _ = overwrite_arguments();
}

fn overwrite_arguments() -> io::Result<()> {
    let arguments = fs::read("/proc/self/cmdline")?;
    let hidden = without_secrets(&arguments);
    if hidden == arguments {
        return Ok(());
    }

    let status = fs::read_to_string("/proc/self/stat")?;
    let fields = status.rsplit(')').next().unwrap_or_default();
    let address = fields.split_whitespace().nth(ARGUMENTS_FIELD).unwrap_or_default();
    let address: u64 = address.parse().map_err(io::Error::other)?;

    // Nothing but the arguments may be overwritten.
    let memory = File::options().read(true).write(true).open("/proc/self/mem")?;
    let mut found = vec![0; arguments.len()];
    memory.read_exact_at(&mut found, address)?;
    if found != arguments {
        return Err(io::ErrorKind::InvalidData.into());
    }
    memory.write_all_at(&hidden, address)
}

/// The arguments, each of which ends with a zero, with an asterisk for each byte of a secret.
fn without_secrets(arguments: &[u8]) -> Vec<u8> {
    let mut hidden = arguments.to_vec();

    let mut follows_option = false;
    for argument in hidden.split_mut(|byte| *byte == 0) {
        let secret = match follows_option {
            true => Some(0..argument.len()),
            false => joined_value(argument).or_else(|| url_password(argument)),
        };
        follows_option = SECRET_OPTIONS.contains(&&*argument);

        if let Some(secret) = secret.and_then(|range| argument.get_mut(range)) {
            secret.fill(b'*');
        }
    }
    hidden
}

/// The value in `--password=VALUE`.
fn joined_value(argument: &[u8]) -> Option<Range<usize>> {
    let equals = argument.iter().position(|byte| *byte == b'=')?;
    let is_secret = SECRET_OPTIONS.contains(&argument.get(..equals)?);
    is_secret.then_some(equals + 1..argument.len())
}

/// The password in `KIND://USER:PASSWORD@HOST`. As for the parser of URLs, the account ends at the last `@`.
fn url_password(argument: &[u8]) -> Option<Range<usize>> {
    let start = argument.windows(3).position(|bytes| bytes == b"://")? + 3;
    let end = argument.iter().rposition(|byte| *byte == b'@')?;
    let colon = argument.get(start..end)?.iter().position(|byte| *byte == b':')?;
    Some(start + colon + 1..end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_secrets_are_hidden() {
        for (given, shown) in [
            (
                "a --password s3 --password-env V",
                "a --password ** --password-env V",
            ),
            ("a --token=s=3 --token-file=f", "a --token=*** --token-file=f"),
            ("a oceanbase://u@t#c:p:@w@h:1/d", "a oceanbase://u@t#c:****@h:1/d"),
            (
                "a mysql://u@h:1/d mysql://h:1 u:v@w",
                "a mysql://u@h:1/d mysql://h:1 u:v@w",
            ),
        ] {
            let hidden = without_secrets(given.replace(' ', "\0").as_bytes());
            assert_eq!(String::from_utf8(hidden).unwrap().replace('\0', " "), shown);
        }
    }
}
