//! The gRPC OCP service: associations with OceanBase Cloud Platform, and data sources created from them.

use oms_core::{Failure, Secret, codes};
use oms_meta::operation;
use oms_proto::{
    did_you_mean,
    meta::{OcpRecord, PutOcp, change_operations::Change},
    v1::{
        AssociateOcpRequest, CreateDataSourceRequest, CreateOcpDataSourceRequest, DataSource,
        DissociateOcpRequest, DissociateOcpResponse, ListOcpClustersRequest, ListOcpClustersResponse,
        ListOcpTenantsRequest, ListOcpTenantsResponse, ListOcpsRequest, ListOcpsResponse, Ocp,
        data_source_service_server::DataSourceService as _, ocp_service_server::OcpService,
    },
};
use tonic::{Request, Response, Status};

use super::{Backend, answer, data_source::DataSourceApi, status};
use crate::{
    CONNECTORS,
    ocp::{OcpClient, account, base_url, find_cluster},
};

/// The OCP service.
pub(crate) struct OcpApi(pub(crate) Backend);

/// The id to which an encrypted password is bound.
fn seal_id(name: &str) -> String {
    format!("ocp/{name}")
}

impl OcpApi {
    async fn stored(&self, name: &str) -> Result<OcpRecord, Failure> {
        let state = self.0.metadata.latest().await?;
        state.ocp(name).cloned().ok_or_else(|| {
            let names = state
                .ocps()
                .filter_map(|r| Some(r.public.as_ref()?.name.as_str()));
            let message = format!("OCP {name:?} is not associated{}", did_you_mean(name, names));
            Failure::new(codes::api::NOT_FOUND, message)
        })
    }

    async fn client(&self, name: &str) -> Result<OcpClient, Failure> {
        let record = self.stored(name).await?;
        let password = self.0.vault.unseal(&seal_id(name), &record.sealed_password)?;
        OcpClient::new(record.public.unwrap_or_default(), password)
    }

    async fn associate(&self, r: AssociateOcpRequest) -> Result<Ocp, Failure> {
        let mut ocp = Ocp {
            name: r.name.clone(),
            url: base_url(&r.url)?,
            user: r.user,
            tls_ca_pem: r.tls_ca_pem,
            ..Ocp::default()
        };
        let password = Secret::new(r.password);
        let client = OcpClient::new(ocp.clone(), password.clone())?;
        ocp.version = client.version().await?.chars().take(100).collect();
        // OCP may report its version without authentication.
        client.clusters().await?;
        let record = OcpRecord {
            public: Some(ocp),
            sealed_password: self.0.vault.seal(&seal_id(&r.name), &password)?,
        };
        let put = Change::PutOcp(PutOcp {
            record: Some(record),
            replace: r.replace,
        });
        self.0.metadata.propose(operation(put)).await?;
        Ok(self.stored(&r.name).await?.public.unwrap_or_default())
    }

    async fn tenants(&self, r: ListOcpTenantsRequest) -> Result<ListOcpTenantsResponse, Failure> {
        let client = self.client(&r.ocp).await?;
        let clusters = client.clusters().await?;
        let tenants = client.tenants(find_cluster(&clusters, &r.cluster)?).await?;
        Ok(ListOcpTenantsResponse { tenants })
    }

    /// The request for the data source, with what OCP knows.
    async fn completed(&self, r: CreateOcpDataSourceRequest) -> Result<CreateDataSourceRequest, Failure> {
        let mut request = r.data_source.unwrap_or_default();
        let connection = request.connection.get_or_insert_default();
        let invalid = |message: &str| Err(Failure::new(codes::api::INVALID_ARGUMENT, message));
        if connection.kind != 0 || !connection.host.is_empty() || connection.port != 0 {
            return invalid("OCP tells kind, host and port; leave them out");
        }
        if connection.user.is_empty() || connection.user.contains(['@', '#', ':']) {
            return invalid("give the name of the tenant's user alone, without tenant and cluster");
        }
        let client = self.client(&r.ocp).await?;
        let clusters = client.clusters().await?;
        let cluster = find_cluster(&clusters, &r.cluster)?;
        let tenants = client.tenants(cluster).await?;
        connection.user = account(&connection.user, &r.tenant, &tenants, cluster)?;
        connection.set_kind(CONNECTORS.kind_listed_by_ocp());
        (connection.host, connection.port) = (cluster.host.clone(), cluster.port);
        Ok(request)
    }
}

#[tonic::async_trait]
impl OcpService for OcpApi {
    async fn associate_ocp(&self, request: Request<AssociateOcpRequest>) -> Result<Response<Ocp>, Status> {
        answer(self.associate(request.into_inner()).await)
    }

    async fn list_ocps(&self, _: Request<ListOcpsRequest>) -> Result<Response<ListOcpsResponse>, Status> {
        let state = self.0.metadata.latest().await.map_err(status)?;
        let ocps = state.ocps().filter_map(|record| record.public.clone()).collect();
        Ok(Response::new(ListOcpsResponse { ocps }))
    }

    async fn dissociate_ocp(
        &self,
        request: Request<DissociateOcpRequest>,
    ) -> Result<Response<DissociateOcpResponse>, Status> {
        let delete = operation(Change::DeleteOcp(request.into_inner().name));
        answer(
            self.0
                .metadata
                .propose(delete)
                .await
                .map(|_| DissociateOcpResponse {}),
        )
    }

    async fn list_ocp_clusters(
        &self,
        request: Request<ListOcpClustersRequest>,
    ) -> Result<Response<ListOcpClustersResponse>, Status> {
        let client = self.client(&request.into_inner().ocp).await.map_err(status)?;
        answer(
            client
                .clusters()
                .await
                .map(|clusters| ListOcpClustersResponse { clusters }),
        )
    }

    async fn list_ocp_tenants(
        &self,
        request: Request<ListOcpTenantsRequest>,
    ) -> Result<Response<ListOcpTenantsResponse>, Status> {
        answer(self.tenants(request.into_inner()).await)
    }

    async fn create_ocp_data_source(
        &self,
        request: Request<CreateOcpDataSourceRequest>,
    ) -> Result<Response<DataSource>, Status> {
        let request = self.completed(request.into_inner()).await.map_err(status)?;
        DataSourceApi(self.0.clone())
            .create_data_source(Request::new(request))
            .await
    }
}
