//! The context that every command receives, and its gRPC connections to a daemon.

use std::time::Duration;

use oms_proto::v1::{
    GetProjectRequest, Project, access_service_client::AccessServiceClient,
    admin_service_client::AdminServiceClient, component_service_client::ComponentServiceClient,
    data_source_service_client::DataSourceServiceClient, group_service_client::GroupServiceClient,
    monitoring_service_client::MonitoringServiceClient, node_service_client::NodeServiceClient,
    ocp_service_client::OcpServiceClient, operations_service_client::OperationsServiceClient,
    project_service_client::ProjectServiceClient, token_service_client::TokenServiceClient,
};
use tonic::{
    Status,
    service::interceptor::InterceptedService,
    transport::{Channel, Endpoint},
};

use crate::{
    credentials::Credentials,
    error::{CliError, root_cause},
    login::ApiToken,
    output::Output,
};

/// How long a node may take to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// A node that does not answer for this long is gone, even if the network does not say so.
const KEEP_ALIVE: Duration = Duration::from_secs(20);
/// Largest message: definitions and statements of many objects.
const MAX_MESSAGE: usize = 64 << 20;

/// The context of a command: the daemon's address, the output, and whether to ask for confirmation.
#[derive(Debug)]
pub(crate) struct Context {
    /// One `HOST:PORT`, or those of several nodes of one cluster, separated by commas.
    pub(crate) server: String,
    /// Without them connections are in plain text, which nodes on other machines refuse unless they are set otherwise.
    pub(crate) credentials: Option<Credentials>,
    pub(crate) token: ApiToken,
    pub(crate) out: Output,
    pub(crate) yes: bool,
}

macro_rules! clients {
    ($($(#[$doc:meta])* $name:ident: $client:ident;)+) => {
        $($(#[$doc])*
        pub(crate) async fn $name(&self) -> Result<$client<InterceptedService<Channel, ApiToken>>, CliError> {
            let client = $client::with_interceptor(self.connect().await?, self.token.clone());
            Ok(client.max_decoding_message_size(MAX_MESSAGE).max_encoding_message_size(MAX_MESSAGE))
        })+
    };
}

impl Context {
    clients! {
        /// A connection to the data-source service.
        data_sources: DataSourceServiceClient;
        /// A connection to the project service.
        projects: ProjectServiceClient;
        /// A connection to the group service.
        groups: GroupServiceClient;
        /// A connection to the component service.
        components: ComponentServiceClient;
        /// A connection to the node service.
        nodes: NodeServiceClient;
        /// A connection to the administration service.
        admin: AdminServiceClient;
        /// A connection to the token service.
        tokens: TokenServiceClient;
        /// A connection to the access service.
        access: AccessServiceClient;
        /// A connection to the monitoring service.
        monitoring: MonitoringServiceClient;
        /// A connection to the operations service.
        operations: OperationsServiceClient;
        /// A connection to the OCP service.
        ocps: OcpServiceClient;
    }

    /// A copy of this context that connects to another node.
    pub(crate) fn at(&self, server: &str) -> Self {
        Self {
            server: server.to_owned(),
            credentials: self.credentials.clone(),
            token: self.token.clone(),
            out: self.out.clone(),
            yes: self.yes,
        }
    }

    /// Fetches a project by name or id.
    pub(crate) async fn project(&self, name: &str) -> Result<Project, CliError> {
        let request = GetProjectRequest {
            project: name.to_owned(),
        };
        let found = self.projects().await?.get_project(request).await;

        Ok(found.map_err(self.failed())?.into_inner())
    }

    /// Connects to the first address that accepts a connection.
    async fn connect(&self) -> Result<Channel, CliError> {
        let mut causes = Vec::new();
        for address in self.server.split(',') {
            match self.endpoint(address)?.connect().await {
                Ok(channel) => return Ok(channel),
                Err(error) => causes.push(root_cause(&error)),
            }
        }

        causes.dedup();
        Err(self.unreachable(causes.join("; ")))
    }

    fn endpoint(&self, address: &str) -> Result<Endpoint, CliError> {
        let scheme = if self.credentials.is_some() {
            "https"
        } else {
            "http"
        };
        let mut endpoint = Endpoint::from_shared(format!("{scheme}://{address}"))
            .map_err(|e| self.unreachable(root_cause(&e)))?;
        if let Some(credentials) = &self.credentials {
            let tls = endpoint.tls_config(credentials.tls());
            endpoint = tls.map_err(|e| CliError::Usage(format!("--credentials: {}", root_cause(&e))))?;
        }

        Ok(endpoint
            .connect_timeout(CONNECT_TIMEOUT)
            .http2_keep_alive_interval(KEEP_ALIVE)
            .keep_alive_timeout(KEEP_ALIVE))
    }

    fn unreachable(&self, cause: String) -> CliError {
        CliError::Unreachable {
            server: self.server.clone(),
            cause,
        }
    }

    /// Converts a gRPC status of this daemon into an error; for `map_err`.
    pub(crate) fn failed(&self) -> impl Fn(Status) -> CliError + '_ {
        |status| CliError::from_status(&self.server, &status)
    }
}
