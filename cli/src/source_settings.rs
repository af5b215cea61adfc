//! Options that only OceanBase, TiDB and HBase take.

use clap::Args;
use oms_proto::v1::{CaptureMethod, Connection, UpdateDataSourceRequest};

use crate::named::one_of;

/// OceanBase's way to capture, TiDB's changefeed and HBase's path in ZooKeeper. In an update an empty text removes a setting.
#[derive(Args, Debug, Default)]
pub(crate) struct SourceSettingArgs {
    /// How changes are captured. A new data source takes binlog where a Binlog Service answers and the account may write to
    /// omsnode_meta, else polling
    #[arg(long, value_parser = one_of(CaptureMethod::NAMES, CaptureMethod::from_name), help_heading = "OceanBase")]
    capture: Option<CaptureMethod>,
    /// The kafka data source to which TiCDC writes; needed for incremental synchronization
    #[arg(long, value_name = "NAME", help_heading = "TiDB")]
    changefeed_kafka: Option<String>,
    /// The changefeed's topic
    #[arg(long, value_name = "TOPIC", help_heading = "TiDB")]
    changefeed_topic: Option<String>,
    /// TiCDC's time zone (its --tz), for example UTC, +08:00 or Asia/Shanghai
    #[arg(long, value_name = "ZONE", allow_hyphen_values = true, help_heading = "TiDB")]
    changefeed_time_zone: Option<String>,
    /// HBase's parent znode (zookeeper.znode.parent) [default: /hbase]
    #[arg(long, value_name = "PATH", help_heading = "HBase")]
    zookeeper_path: Option<String>,
}

impl SourceSettingArgs {
    /// Puts them into a new connection.
    pub(crate) fn complete(self, connection: &mut Connection) {
        connection.set_capture(self.capture.unwrap_or_default());
        connection.changefeed_kafka = self.changefeed_kafka.unwrap_or_default();
        connection.changefeed_topic = self.changefeed_topic.unwrap_or_default();
        connection.changefeed_time_zone = self.changefeed_time_zone.unwrap_or_default();
        connection.zookeeper_path = self.zookeeper_path.unwrap_or_default();
    }

    /// The update with what these options name.
    pub(crate) fn update(self, request: UpdateDataSourceRequest) -> UpdateDataSourceRequest {
        UpdateDataSourceRequest {
            capture: self.capture.map(Into::into),
            changefeed_kafka: self.changefeed_kafka,
            changefeed_topic: self.changefeed_topic,
            changefeed_time_zone: self.changefeed_time_zone,
            zookeeper_path: self.zookeeper_path,
            ..request
        }
    }
}
