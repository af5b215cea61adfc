//! A data source's choice of where its redo log is read.

use std::str::FromStr;

use oms_core::{Failure, codes};

/// Where a tenant's redo log is read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub enum RedoLogAccess {
    /// At the RPC addresses that the server's views show.
    #[default]
    Auto,
    /// Nowhere: every polling cycle scans.
    Off,
    /// At these hosts and RPC ports. Without a host, at that of the data source.
    Addresses(Vec<(Option<String>, u16)>),
}

impl FromStr for RedoLogAccess {
    type Err = Failure;

    /// Parses `auto`, `off`, or `[HOST:]PORT` separated by commas. The empty text means `auto`.
    fn from_str(text: &str) -> Result<Self, Failure> {
        match text.trim() {
            "" | "auto" => Ok(Self::Auto),
            "off" => Ok(Self::Off),
            list => {
                let addresses: Option<Vec<_>> = list.split(',').map(parse_address).collect();
                addresses.map(Self::Addresses).ok_or_else(|| {
                    let message =
                        format!("redo_log is `auto`, `off`, or a list of `[HOST:]PORT`, not {text:?}");
                    Failure::new(codes::api::INVALID_ARGUMENT, message)
                })
            }
        }
    }
}

fn parse_address(text: &str) -> Option<(Option<String>, u16)> {
    let text = text.trim();
    let (host, port) = text.rsplit_once(':').unwrap_or(("", text));
    let port = port.parse().ok().filter(|port| *port > 0)?;

    let host = host.trim_start_matches('[').trim_end_matches(']');
    if host.contains(char::is_whitespace) {
        return None;
    }
    Some(((!host.is_empty()).then(|| host.to_owned()), port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_setting_is_a_word_or_a_list_of_addresses() {
        assert_eq!("".parse::<RedoLogAccess>().unwrap(), RedoLogAccess::Auto);
        assert_eq!("off".parse::<RedoLogAccess>().unwrap(), RedoLogAccess::Off);
        assert_eq!(
            "12882, ob2:2882,[::1]:9".parse::<RedoLogAccess>().unwrap(),
            RedoLogAccess::Addresses(vec![
                (None, 12882),
                (Some("ob2".into()), 2882),
                (Some("::1".into()), 9)
            ])
        );

        for wrong in ["on", "ob2", "ob2:0", "ob2:70000", "2882,", "a b:1"] {
            let refused = wrong.parse::<RedoLogAccess>().unwrap_err();
            assert_eq!(refused.code(), codes::api::INVALID_ARGUMENT, "{wrong}");
        }
    }
}
