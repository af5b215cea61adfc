//! Clusters of real `omsnode` processes on a network that can be cut.

mod deployment;
mod lan;
mod links;
mod members;
mod netns;
mod proxy;
mod slow_link;
mod small_disk;
mod sockets;
mod subnet;

pub use deployment::{Deployment, DeploymentOptions};
pub use lan::{Lan, NodeAddresses};
pub use links::{LinkDirection, LinkEnd, Links};
pub use members::{NodeCluster, NodeLocation};
pub use slow_link::SlowLink;
pub use small_disk::SmallDisk;
