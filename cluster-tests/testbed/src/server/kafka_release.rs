//! The releases of Kafka that tests run against.

use std::{path::PathBuf, process::Command};

use super::servers_folder;
use crate::error::{Result, TestbedError};

/// A release of Kafka. `deploy/servers kafka` installs 3.9, `deploy/servers kafkas` the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum KafkaRelease {
    /// 0.9.0.1.
    V0_9,
    /// 0.10.2.2.
    V0_10,
    /// 1.0.2.
    V1_0,
    /// 2.8.2.
    V2_8,
    /// 3.9.1.
    V3_9,
    /// 4.4.0.
    V4_4,
}

impl KafkaRelease {
    /// The broker version in a data source for this release.
    pub fn broker_version(self) -> &'static str {
        match self {
            Self::V0_9 => "0.9",
            Self::V0_10 => "0.10",
            _ => "",
        }
    }

    pub(super) fn needs_zookeeper(self) -> bool {
        self < Self::V3_9
    }

    /// Java with this release's jars, and a small heap unless the settings say otherwise.
    pub(super) fn java(self, settings: &[&str]) -> Result<Command> {
        let jars = self.installed(match self {
            Self::V0_9 => "kafka-0.9.0.1/libs",
            Self::V0_10 => "kafka-0.10.2.2/libs",
            Self::V1_0 => "kafka-1.0.2/libs",
            Self::V2_8 => "kafka-2.8.2/libs",
            Self::V3_9 => "kafka-3.9.1/libs",
            Self::V4_4 => "kafka-4.4.0/libs",
        })?;
        let mut command = match self < Self::V2_8 {
            true => Command::new(self.installed("openjdk-8/bin/java")?),
            false => Command::new("java"),
        };
        command
            .arg("-Xmx256m")
            .args(settings)
            .arg("-cp")
            .arg(jars.join("*"));
        Ok(command)
    }

    fn installed(self, path: &str) -> Result<PathBuf> {
        let path = servers_folder().join(path);
        if path.exists() {
            return Ok(path);
        }
        Err(TestbedError::NotInstalled {
            kind: "kafka",
            path: path.display().to_string(),
            argument: if self == Self::V3_9 { "kafka" } else { "kafkas" },
        })
    }
}
